//! Lexical path operations that never access the file system.

/// Returns the directory of a path, or an empty string for a bare name.
pub fn parent(path: &str) -> &str {
    match path.rfind('/') {
        Some(0) => "/",
        Some(slash) => &path[..slash],
        None => "",
    }
}

/// Returns true for a build context that the builder fetches itself.
pub fn is_url(context: &str) -> bool {
    context.contains("://") || context.starts_with("git@")
}

/// Returns true if a path starts at the user's home directory.
pub(crate) fn is_in_home(path: &str) -> bool {
    path == "~" || path.starts_with("~/")
}

/// Returns the last component of a path.
pub fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

/// Returns true if a path has the name of an env file, and is not a template or a library's.
pub(crate) fn is_env_file(path: &str) -> bool {
    let name = file_name(path);
    let extension = name.rsplit_once('.').map(|(_, extension)| extension);
    let is_template = matches!(extension, Some("dist" | "example" | "sample" | "template"));

    (extension == Some("env") || name.starts_with(".env.") && !is_template)
        && !path
            .split('/')
            .any(|part| matches!(part, "node_modules" | "vendor"))
}

/// Resolves `path` against `directory` and normalizes the result.
pub fn join(directory: &str, path: &str) -> String {
    if path.starts_with('/') || is_in_home(path) || directory.is_empty() {
        return clean(path);
    }
    clean(&format!("{directory}/{path}"))
}

/// Joins like [`join`], but adds `./` where the result could be mistaken for a volume name.
pub fn join_explicit(directory: &str, path: &str) -> String {
    let joined = join(directory, path);
    if joined.starts_with(['/', '.']) || is_in_home(path) {
        joined
    } else {
        format!("./{joined}")
    }
}

/// Converts a relative path to part of a valid Docker name: `./data/db` becomes `data_db`.
pub fn as_name(path: &str) -> String {
    let path = path.strip_prefix("./").unwrap_or(path);
    let fits = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-');
    path.chars()
        .map(|c| if fits(c) { c } else { '_' })
        .collect()
}

/// Returns true if two relative paths are equivalent, such as `./db` and `db`.
pub fn is_same_path(one: &str, other: &str) -> bool {
    join("", one) == join("", other)
}

/// Removes trailing slashes from an absolute path.
pub fn without_slash(path: &str) -> String {
    let trimmed = path.trim_end_matches('/');
    if trimmed.is_empty() { "/" } else { trimmed }.to_owned()
}

/// Removes `.` components, and resolves `..` where possible.
pub fn clean(path: &str) -> String {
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

/// Returns the folders above a relative path, from the top.
pub fn parents(path: &str) -> impl Iterator<Item = &str> {
    path.match_indices('/').map(|(slash, _)| &path[..slash])
}

/// Returns true if `path` cannot escape its directory. Bundles are untrusted input.
pub(crate) fn stays_inside(path: &str) -> bool {
    path.is_empty() || path.split('/').all(|name| !matches!(name, "" | "." | ".."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_joined_and_normalized() {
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
