//! Quotes words for a POSIX shell, and builds the commands that messages suggest.

use std::fmt;

/// A command that a message advises to run. It prints between backticks.
///
/// An operator pastes it into a root shell, and any token that can deploy chooses paths and image
/// names. So only literals are taken as they are, and every other word is quoted.
///
/// ```
/// use jaco_manifest::values::shell::Suggestion;
///
/// let remove = Suggestion::new("jaco volume remove").arg("shop/./my data");
/// assert_eq!(remove.to_string(), "`jaco volume remove 'shop/./my data'`");
/// ```
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[must_use]
pub struct Suggestion(String);

impl Suggestion {
    /// Creates a command from its program and subcommands.
    pub fn new(command: &'static str) -> Self {
        Self(command.to_owned())
    }

    /// Appends an argument, which is quoted when printed.
    pub fn arg(self, value: impl fmt::Display) -> Self {
        Self(format!("{} {}", self.0, quote(&value.to_string())))
    }

    /// Appends flags, or a placeholder such as `<file>`.
    pub fn literal(self, words: &'static str) -> Self {
        Self(format!("{} {words}", self.0))
    }

    /// Appends a flag with its value.
    pub fn option(self, flag: &'static str, value: impl fmt::Display) -> Self {
        self.literal(flag).arg(value)
    }
}

impl fmt::Display for Suggestion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "`{}`", self.0)
    }
}

/// Returns `word` in a form that a shell reads as one literal word. Plain words stay unquoted.
pub fn quote(word: &str) -> String {
    shlex::Quoter::new()
        .allow_nul(true)
        .quote(word)
        .expect("NUL is the only character that can be rejected")
        .into_owned()
}
