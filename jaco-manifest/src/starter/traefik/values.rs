//! Parses the values of Traefik's labels.

pub(super) fn names(list: Option<&str>) -> impl DoubleEndedIterator<Item = &str> {
    let names = list.unwrap_or_default().split(',').map(str::trim);
    names.filter(|name| !name.is_empty())
}

/// Removes the provider suffix from a name that is defined by labels.
pub(super) fn local_name(name: &str) -> &str {
    name.trim_end_matches("@docker").trim_end_matches("@swarm")
}

pub(super) fn is_true(text: &str) -> bool {
    matches!(&*text.trim().to_ascii_lowercase(), "true" | "t" | "1")
}
