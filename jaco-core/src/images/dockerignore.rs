//! The patterns of `.dockerignore`. Unlike those of git, they always start at the root, and an
//! exception can bring back a file of an excluded directory.

use regex_lite::{Regex, escape};

use crate::error::Error;
use crate::manifest::{decode_text_lossy, paths};

pub(super) const ANY_TEXT: &str = ".*";
const ANY_DIRECTORIES: &str = "(.*/)?";

/// The patterns of one file, in order.
#[derive(Default)]
pub struct DockerIgnore(Vec<IgnorePattern>);

struct IgnorePattern {
    /// Matches the paths that the pattern names, and everything below them.
    regex: Regex,
    /// The text before the first wildcard.
    literal_start: String,
    is_exception: bool,
}

impl DockerIgnore {
    /// Reads the file `name`.
    ///
    /// # Errors
    ///
    /// `validation_failed`, with each malformed line.
    pub fn read(name: &str, bytes: &[u8]) -> Result<Self, Error> {
        let invalid = |message: String| Error::invalid("build.context", message);
        if bytes.contains(&0) {
            // No pattern of a UTF-16 file would match, so the ignored files would be uploaded.
            return Err(invalid(format!("{name} has NUL bytes; save it as UTF-8")));
        }

        // Like Docker, accept other encodings, which are common in comments.
        Self::parse(&decode_text_lossy(bytes)).map_err(|mistakes| {
            let lines = mistakes.iter().map(|mistake| format!("{name}:{mistake}"));
            invalid(Vec::from_iter(lines).join("\n"))
        })
    }

    /// Parses a file, or returns each malformed line as `<line>:<column>: <reason>`.
    fn parse(text: &str) -> Result<Self, Vec<String>> {
        let mut patterns = Vec::new();
        let mut mistakes = Vec::new();
        for (number, line) in (1..).zip(text.lines()) {
            if line.starts_with('#') || line.trim().is_empty() {
                continue;
            }

            match IgnorePattern::parse(line.trim()) {
                Some(pattern) => patterns.push(pattern),
                None => mistakes.push(format!("{number}:1: malformed pattern {line:?}")),
            }
        }

        if mistakes.is_empty() {
            Ok(Self(patterns))
        } else {
            Err(mistakes)
        }
    }

    /// Returns true if a path, relative to the context and with slashes, is left out.
    pub fn excludes(&self, path: &str) -> bool {
        let last = self.0.iter().rfind(|pattern| pattern.regex.is_match(path));
        last.is_some_and(|pattern| !pattern.is_exception)
    }

    /// Returns true if an exception could apply to something in a directory.
    pub fn has_exception_below(&self, directory: &str) -> bool {
        let directory = format!("{directory}/");
        self.0
            .iter()
            .filter(|pattern| pattern.is_exception)
            .any(|pattern| {
                let start = &pattern.literal_start;
                start.starts_with(&directory) || directory.starts_with(start)
            })
    }
}

impl IgnorePattern {
    fn parse(line: &str) -> Option<Self> {
        let exception = line.strip_prefix('!').map(str::trim);
        if exception == Some("") {
            return None;
        }

        let pattern = normalize(exception.unwrap_or(line));

        // Docker reads `src/**.js` as `src/**/.js`. Only before plain text at the start, as in
        // `**.js`, do the stars match the beginning of a name.
        let is_suffix = pattern
            .strip_prefix("**")
            .is_some_and(|rest| !rest.contains(['*', '?', '[', ']', '\\']));
        let regex = to_regex(&pattern, if is_suffix { ANY_TEXT } else { ANY_DIRECTORIES })?;

        Some(Self {
            regex: Regex::new(&format!("(?s)^{regex}(/|$)")).ok()?,
            literal_start: pattern.split(['*', '?', '[', '\\']).next()?.to_owned(),
            is_exception: exception.is_some(),
        })
    }
}

/// Returns a pattern or a path relative to the root, without `.` and `..`. The root is empty.
pub(super) fn normalize(pattern: &str) -> String {
    let with_slashes = pattern.replace(std::path::is_separator, "/");

    match paths::clean(with_slashes.trim_start_matches('/')) {
        root if root == "." => String::new(),
        path => path,
    }
}

/// Converts a pattern. `inner_stars` is the expression for a `**` that part of a name follows.
pub(super) fn to_regex(pattern: &str, inner_stars: &str) -> Option<String> {
    let mut regex = String::new();
    let mut letters = pattern.chars().peekable();
    let mut is_in_class = false;
    while let Some(letter) = letters.next() {
        match letter {
            '\\' => regex.push_str(&escape(&letters.next()?.to_string())),
            '[' if !is_in_class => {
                is_in_class = true;
                regex.push(letter);
            }
            ']' | '^' | '-' if is_in_class => {
                is_in_class = letter != ']';
                regex.push(letter);
            }
            '?' if !is_in_class => regex.push_str("[^/]"),
            '*' if !is_in_class => regex.push_str(if letters.next_if_eq(&'*').is_none() {
                "[^/]*"
            } else if letters.next_if_eq(&'/').is_some() {
                ANY_DIRECTORIES
            } else if letters.peek().is_some() {
                inner_stars
            } else {
                ANY_TEXT
            }),
            _ => regex.push_str(&escape(&letter.to_string())),
        }
    }
    (!is_in_class).then_some(regex)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn last_matching_pattern_decides() {
        for (text, excluded, kept) in [
            (".env", ".env", "app/.env"),
            ("\u{feff} /./logs/ \r\n# logs2", "logs/a/b", "logs2"),
            ("*/tmp?", "a/tmp1/file", "a/b/tmp1"),
            ("**/*.key", "a.key", "a.keys"),
            ("**.key", "a/b/c.key", "a/key"),
            ("**test**", "a/tests/b", "a/latest.txt"),
            ("src/**.js", "src/a/.js", "src/a.js"),
            ("a/**/z", "a/z", "a/xz"),
            ("a/**", "a/b/c", "a"),
            ("a/../b\n../c", "b", "c"),
            ("[^a-c]{x}", "d{x}", "b{x}"),
            ("*\n!src\nsrc/*.o", "src/a.o", "src/a.c"),
            ("docs\n!docs/keep", "docs/other", "docs/keep/file"),
        ] {
            let ignore = DockerIgnore::read(".dockerignore", text.as_bytes()).unwrap();
            assert!(ignore.excludes(excluded), "{text}");
            assert!(!ignore.excludes(kept), "{text}");
        }
    }

    #[test]
    fn all_malformed_lines_are_reported() {
        let mistakes = DockerIgnore::parse("[a\nfine\n!").err().unwrap();
        assert_eq!(
            mistakes,
            [
                "1:1: malformed pattern \"[a\"",
                "3:1: malformed pattern \"!\""
            ]
        );
    }
}
