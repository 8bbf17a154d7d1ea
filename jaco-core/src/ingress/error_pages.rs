//! Decides which clients get an error as an HTML page.

/// The kind of client that an `Accept` header suggests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum HtmlPreference {
    /// The client does not ask for HTML.
    #[default]
    Unwanted,
    /// The client lists HTML, as some HTTP libraries do by default.
    Accepted,
    /// The client lists HTML and XHTML, as browsers do when they load a page.
    Browser,
}

impl HtmlPreference {
    /// Reads one line of an `Accept` header (RFC 9110, 12.5.1).
    pub fn of(accept: &str) -> Self {
        let lists = |media_type: &str| {
            accept.split(',').any(|item| {
                let mut parts = item.split(';').map(str::trim);
                let is_named = parts
                    .next()
                    .is_some_and(|listed| listed.eq_ignore_ascii_case(media_type));
                let weight = parts.find_map(|parameter| parameter.strip_prefix("q="));
                is_named && weight.is_none_or(|weight| weight.parse() != Ok(0.0_f32))
            })
        };

        match (lists("text/html"), lists("application/xhtml+xml")) {
            (false, _) => Self::Unwanted,
            (true, false) => Self::Accepted,
            (true, true) => Self::Browser,
        }
    }

    /// Returns true if a page may replace a body of this type. JSON and XML are replaced only
    /// for a browser.
    pub fn replaces(self, content_type: &str) -> bool {
        let media_type = content_type.split(';').next().unwrap_or_default().trim();
        let is_data = media_type.ends_with("json") || media_type.ends_with("xml");

        self == Self::Browser || self == Self::Accepted && !is_data
    }
}
