pub(crate) struct WebUrl<'a> {
    pub(crate) is_https: bool,
    pub(crate) authority: &'a str,
    pub(crate) path: &'a str,
}

impl<'a> WebUrl<'a> {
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
