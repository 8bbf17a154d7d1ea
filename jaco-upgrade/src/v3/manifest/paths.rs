pub(crate) fn as_name(path: &str) -> String {
    let path = path.strip_prefix("./").unwrap_or(path);
    let fits = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-');
    path.chars()
        .map(|c| if fits(c) { c } else { '_' })
        .collect()
}
