//! Decodes commands: a list of words, or a string that is split into words.
//!
//! docker compose reads backslashes unlike a shell. The client therefore resolves a compose file's
//! string with a backslash to a list, and the strings of stored bundles keep their meaning.

use crate::read::{View, list, string};
use crate::size::Size;
use crate::yaml::Value;

/// The rules by which a string becomes words.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum WordGrammar {
    /// A backslash quotes the next character. In double quotes, it is literal before most.
    Shell,
    /// A backslash quotes the next character, except that `\n` is a newline and `\t` a tab. An
    /// operator of the shell ends the command.
    Compose,
}

/// The reason why a string cannot be split into words.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum SplitError {
    /// A quote is open, or the text ends with a backslash.
    Unclosed,
    Operator(char),
}

impl WordGrammar {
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
            let words = split(&string(view)?, WordGrammar::Shell)
                .ok()
                .or_else(|| view.invalid(format!("{} has an unclosed quote", view.name())))?;
            view.findings
                .charge_budget(Size::items(words.len()), view.at())?;
            Some(words)
        }
        _ => list(string)(view),
    }
}

/// Splits at whitespace outside quotes.
pub(crate) fn split(text: &str, grammar: WordGrammar) -> Result<Vec<String>, SplitError> {
    let mut words = Vec::new();
    let mut word: Option<String> = None;
    let mut characters = text.chars();
    while let Some(character) = characters.next() {
        match character {
            ' ' | '\t' | '\n' | '\r' => words.extend(word.take()),
            '\'' => {
                let word = word.get_or_insert_default();
                loop {
                    match characters.next().ok_or(SplitError::Unclosed)? {
                        '\'' => break,
                        inner => word.push(inner),
                    }
                }
            }
            '"' => {
                let word = word.get_or_insert_default();
                loop {
                    match characters.next().ok_or(SplitError::Unclosed)? {
                        '"' => break,
                        '\\' => {
                            let next = characters.next().ok_or(SplitError::Unclosed)?;
                            if grammar == WordGrammar::Shell && !"\"\\$`".contains(next) {
                                word.push('\\');
                            }
                            word.push(grammar.unescape(next));
                        }
                        inner => word.push(inner),
                    }
                }
            }
            '\\' => word
                .get_or_insert_default()
                .push(grammar.unescape(characters.next().ok_or(SplitError::Unclosed)?)),
            ';' | '&' | '|' | '<' | '>' if grammar == WordGrammar::Compose => {
                return Err(SplitError::Operator(character));
            }
            other => word.get_or_insert_default().push(other),
        }
    }
    words.extend(word);
    Ok(words)
}

#[cfg(test)]
mod tests {
    use super::WordGrammar;

    fn split(text: &str) -> Option<Vec<String>> {
        super::split(text, WordGrammar::Shell).ok()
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
