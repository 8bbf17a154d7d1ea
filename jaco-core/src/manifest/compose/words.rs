//! Decodes commands: a list of words, or a string that is split into words.
//!
//! docker compose reads backslashes unlike a shell. The client therefore resolves a compose file's
//! string with a backslash to a list, and the strings of stored bundles keep their meaning.

use crate::manifest::read::{View, list, string};
use crate::manifest::size::Size;
use crate::manifest::yaml::Value;

/// The meaning of a backslash outside single quotes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Backslashes {
    /// It quotes the next character. In double quotes, it is literal before most characters.
    Shell,
    /// It quotes the next character, except that `\n` is a newline and `\t` a tab.
    Compose,
}

impl Backslashes {
    fn unescape(self, character: char) -> char {
        match (self, character) {
            (Self::Compose, 'n') => '\n',
            (Self::Compose, 't') => '\t',
            _ => character,
        }
    }
}

/// Decodes `command`, `entrypoint` or the command of a hook.
pub(crate) fn command(view: View<'_>) -> Option<Vec<String>> {
    match &view.node.value {
        Value::Scalar(_) => {
            let words = split(&string(view)?, Backslashes::Shell)
                .or_else(|| view.invalid(format!("{} has an unclosed quote", view.name())))?;
            view.findings
                .charge_budget(Size::items(words.len()), view.at())?;
            Some(words)
        }
        _ => list(string)(view),
    }
}

/// Splits at whitespace outside quotes. Returns `None` for an unclosed quote or trailing backslash.
pub(crate) fn split(text: &str, backslashes: Backslashes) -> Option<Vec<String>> {
    let mut words = Vec::new();
    let mut word: Option<String> = None;
    let mut characters = text.chars();
    while let Some(character) = characters.next() {
        match character {
            ' ' | '\t' | '\n' | '\r' => words.extend(word.take()),
            '\'' => {
                let word = word.get_or_insert_default();
                loop {
                    match characters.next()? {
                        '\'' => break,
                        inner => word.push(inner),
                    }
                }
            }
            '"' => {
                let word = word.get_or_insert_default();
                loop {
                    match characters.next()? {
                        '"' => break,
                        '\\' => {
                            let next = characters.next()?;
                            if backslashes == Backslashes::Shell && !"\"\\$`".contains(next) {
                                word.push('\\');
                            }
                            word.push(backslashes.unescape(next));
                        }
                        inner => word.push(inner),
                    }
                }
            }
            '\\' => word
                .get_or_insert_default()
                .push(backslashes.unescape(characters.next()?)),
            other => word.get_or_insert_default().push(other),
        }
    }
    words.extend(word);
    Some(words)
}

#[cfg(test)]
mod tests {
    use super::Backslashes;

    fn split(text: &str) -> Option<Vec<String>> {
        super::split(text, Backslashes::Shell)
    }

    #[test]
    fn words_are_split_like_a_shell() {
        let check = |text: &str, expect: &[&str]| {
            assert_eq!(split(text).unwrap(), expect, "{text}");
        };
        check("", &[]);
        check("  a  b\n", &["a", "b"]);
        check(r#"sh -c 'echo "$A"  b'"#, &["sh", "-c", "echo \"$A\"  b"]);
        check(r#"a"b c"'d e' """#, &["ab cd e", ""]);
        check(r#""a\"b\n" \ c"#, &["a\"b\\n", " c"]);
        assert_eq!(split("'open"), None);
        assert_eq!(split("\"open"), None);
        assert_eq!(split("end\\"), None);
    }
}
