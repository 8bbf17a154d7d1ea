//! Splits `http://` and `https://` URLs.

/// The parts of an HTTP or HTTPS URL, neither validated nor normalized.
///
/// Each caller applies its own rules. Some of them run when the log is replayed, so the way in
/// which a URL is split must not change.
pub(crate) struct WebUrl<'a> {
    pub(crate) is_https: bool,
    /// The text between the scheme and the first `/`. A `?` or `#` does not end it.
    pub(crate) authority: &'a str,
    /// The rest, including any query and fragment. It is empty or starts with `/`.
    pub(crate) path: &'a str,
}

impl<'a> WebUrl<'a> {
    /// Splits `text`, or returns `None` unless it starts with `http://` or `https://`.
    pub(crate) fn split(text: &'a str) -> Option<Self> {
        let (scheme, rest) = text.split_once("://")?;
        let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));

        matches!(scheme, "http" | "https").then_some(Self {
            is_https: scheme == "https",
            authority,
            path,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn url_is_split_at_the_first_slash() {
        for (text, parts) in [
            ("https://a.test", (true, "a.test", "")),
            ("http://[::1]:80/b?c#d", (false, "[::1]:80", "/b?c#d")),
            ("http://user@a?b/c", (false, "user@a?b", "/c")),
            ("http:///https://a", (false, "", "/https://a")),
        ] {
            let url = WebUrl::split(text).unwrap();
            assert_eq!((url.is_https, url.authority, url.path), parts, "{text}");
        }
    }

    #[test]
    fn other_schemes_are_rejected() {
        for text in ["", "a.test", "http:/a", "HTTP://a", "s3://a/http://b"] {
            assert!(WebUrl::split(text).is_none(), "{text}");
        }
    }
}
