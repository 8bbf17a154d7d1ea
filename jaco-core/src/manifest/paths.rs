//! Paths as text: joined and cleaned, never looked up.

/// The directory of a path; empty for a bare name.
pub(crate) fn parent(path: &str) -> &str {
    match path.rfind('/') {
        Some(0) => "/",
        Some(slash) => &path[..slash],
        None => "",
    }
}

/// Checks if a path starts at the user's home directory.
pub(crate) fn is_in_home(path: &str) -> bool {
    path == "~" || path.starts_with("~/")
}

/// A path without its directory.
pub(crate) fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

/// `path` as seen from where `directory` counts from.
pub(crate) fn join(directory: &str, path: &str) -> String {
    if path.starts_with('/') || is_in_home(path) || directory.is_empty() {
        return clean(path);
    }
    clean(&format!("{directory}/{path}"))
}

/// Like [`join`], and still recognisable as a path where a bare word would be a volume's name.
pub(crate) fn join_explicit(directory: &str, path: &str) -> String {
    let joined = join(directory, path);
    if joined.starts_with(['/', '.']) || is_in_home(path) {
        joined
    } else {
        format!("./{joined}")
    }
}

/// A relative path as part of a name that the engine accepts: `./data/db` is `data_db`.
pub(crate) fn as_name(path: &str) -> String {
    let path = path.strip_prefix("./").unwrap_or(path);
    let fits = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-');
    path.chars()
        .map(|c| if fits(c) { c } else { '_' })
        .collect()
}

/// Whether two relative paths lead to the same place: `./db` and `db`.
pub fn is_same_path(one: &str, other: &str) -> bool {
    join("", one) == join("", other)
}

/// An absolute path without a slash at its end.
pub(crate) fn without_slash(path: &str) -> String {
    let trimmed = path.trim_end_matches('/');
    if trimmed.is_empty() { "/" } else { trimmed }.to_owned()
}

/// Without `.` and with `..` taken back where that is possible.
fn clean(path: &str) -> String {
    let mut names: Vec<&str> = Vec::new();
    for name in path.split('/') {
        match name {
            "" | "." => {}
            ".." if names.last().is_some_and(|last| *last != "..") && names != ["~"] => {
                names.pop();
            }
            ".." if path.starts_with('/') => {}
            name => names.push(name),
        }
    }
    let joined = names.join("/");
    match (path.starts_with('/'), joined.is_empty()) {
        (true, _) => format!("/{joined}"),
        (false, true) => ".".to_owned(),
        (false, false) => joined,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_join_and_clean() {
        assert_eq!(join("", "./a/../b"), "b");
        assert_eq!(join("x/y", "../a"), "x/a");
        assert_eq!(join("x", "/a/./b"), "/a/b");
        assert_eq!(join("x", "../../a"), "../a");
        assert_eq!(join("/", "../a"), "/a");
        assert_eq!(join("x", ".."), ".");
        assert_eq!(join_explicit("x", "./a"), "./x/a");
        assert_eq!(join_explicit("x", "../../a"), "../a");
        assert_eq!(as_name("./data/my db"), "data_my_db");
        assert_eq!(as_name("../x"), ".._x");
        assert_eq!(parent("a/b"), "a");
        assert_eq!(parent("/b"), "/");
        assert_eq!(parent("b"), "");
    }
}
