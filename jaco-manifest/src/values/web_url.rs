//! Splits `http://` and `https://` URLs that are stored as written. Other code uses `http::Uri`.

/// The parts of an HTTP or HTTPS URL, neither validated nor normalized.
///
/// Each caller applies its own rules. Some of them run when the log is replayed, so the way in
/// which a URL is split must not change.
pub struct WebUrl<'a> {
    /// The text between the scheme and the first `/`. A `?` or `#` does not end it.
    pub authority: &'a str,
    /// The rest, including any query and fragment. It is empty or starts with `/`.
    pub path: &'a str,
}

impl<'a> WebUrl<'a> {
    /// Splits `text`, or returns `None` unless it starts with `http://` or `https://`.
    pub fn split(text: &'a str) -> Option<Self> {
        let (scheme, rest) = text.split_once("://")?;
        let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));

        matches!(scheme, "http" | "https").then_some(Self { authority, path })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn url_is_split_at_the_first_slash() {
        for (text, parts) in [
            ("https://a.test", ("a.test", "")),
            ("http://[::1]:80/b?c#d", ("[::1]:80", "/b?c#d")),
            ("http://user@a?b/c", ("user@a?b", "/c")),
            ("http:///https://a", ("", "/https://a")),
        ] {
            let url = WebUrl::split(text).unwrap();
            assert_eq!((url.authority, url.path), parts, "{text}");
        }
    }

    #[test]
    fn other_schemes_are_rejected() {
        for text in ["", "a.test", "http:/a", "HTTP://a", "s3://a/http://b"] {
            assert!(WebUrl::split(text).is_none(), "{text}");
        }
    }
}
