services:
  wordpress:
    command: [apache2, -DFOREGROUND, -c, NoSuchDirective on]
