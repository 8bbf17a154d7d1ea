//! Evaluates the common forms of Traefik's `redirectRegex` for all URLs of one host.

/// Stands for the path and query after the first slash. A valid target cannot contain it.
const REST: &str = "\0";

/// The effect of a `redirectRegex` on the requests for one host.
pub(super) enum RegexEffect {
    Served,
    ToHttps,
    /// A redirect to this URL.
    To(String),
    /// A redirect to this URL, followed by the request's path and query.
    Below(String),
}

/// Returns the outcome for a host, or `None` if it depends on more than the host.
pub(super) fn evaluate(regex: &str, replacement: &str, host: &str) -> Option<RegexEffect> {
    let regex = regex.replace("\\/", "/").replace("\\.", ".");
    let (scheme, pattern) = regex.trim_start_matches('^').split_once("://")?;
    if !matches!(scheme, "http" | "https" | "https?") || host.starts_with('*') {
        return None;
    }
    let mut groups = Vec::new();
    let url = format!("{host}/{REST}");
    let (mut pattern, mut url) = (pattern, url.as_str());
    let mut optional = ["(www.)?", "(?:www.)?"].into_iter();
    if let Some(www) = optional.find(|www| pattern.starts_with(www)) {
        let matched = if url.starts_with("www.") { "www." } else { "" };
        groups.extend((!www.starts_with("(?:")).then_some(matched));
        (pattern, url) = (&pattern[www.len()..], &url[matched.len()..]);
    }
    let mut tails = ["(.*)$", "(.*)", "(.+)$", "(.+)", ".*$", ".*", ""].into_iter();
    let (literal, tail) = tails.find_map(|tail| Some((pattern.strip_suffix(tail)?, tail)))?;
    let is_host = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-');
    if !literal
        .strip_suffix('/')
        .unwrap_or(literal)
        .chars()
        .all(is_host)
    {
        return None;
    }
    let Some(rest) = url.strip_prefix(literal) else {
        return Some(RegexEffect::Served);
    };
    if rest == REST && tail.contains('+') {
        return None;
    }
    groups.extend(tail.starts_with('(').then_some(rest));
    // Only the matched part of the URL is replaced.
    let mut target = replacement.to_owned() + if tail.is_empty() { rest } else { "" };
    for (number, group) in (1..).zip(groups) {
        target = target.replace(&format!("${{{number}}}"), group);
        target = target.replace(&format!("${number}"), group);
    }
    match (scheme, target == format!("https://{host}/{REST}")) {
        ("https", true) => Some(RegexEffect::Served),
        (_, true) => Some(RegexEffect::ToHttps),
        ("http", false) => None,
        (_, false) => Some(match target.strip_suffix(&format!("/{REST}")) {
            Some(base) => RegexEffect::Below(base.to_owned()),
            None => RegexEffect::To(target),
        }),
    }
}
