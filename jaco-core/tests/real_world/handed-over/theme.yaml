x-theme: &theme
  colours: [teal, sand]
  dark: *theme
