//! The inputs of a resolution that are not project files. The resolver runs no command and calls no
//! cluster, so the client collects them first.

use std::collections::BTreeMap;
use std::fmt;

/// The name and text of a manifest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Source {
    /// The path as the user specified it. Relative paths in the file are resolved against its
    /// directory.
    pub name: String,
    pub text: String,
}

/// The inputs that a client has collected.
#[derive(Clone, Default)]
pub struct ProjectInputs {
    /// The file to merge over `jaco.yaml`, such as `jaco.staging.yaml`.
    pub overlay: Option<Source>,
    /// The name of the preview to describe instead of the deployment, such as `pr-12`.
    pub preview: Option<String>,
    /// The value of `${JACO_PREVIEW_URL}`.
    pub preview_url: Option<String>,
    /// The value of `${JACO_COMMIT}`.
    pub commit: Option<String>,
    /// The variables of `jaco env set`, or their placeholders.
    pub cluster: Option<BTreeMap<String, String>>,
    /// The variables of the client's process, if it has a shell that the files may read.
    pub shell: Option<BTreeMap<String, String>>,
    /// Set if `cluster` has placeholders: the redacted compose document of the current revision,
    /// or null if there is none.
    pub current_compose: Option<serde_json::Value>,
    /// The standard output of each command, without its final newline.
    pub outputs: BTreeMap<ValueCommand, String>,
    /// If true, a missing input is a notice instead of an error, and no bundle results.
    pub is_offline: bool,
    /// If true, no stage of the resolution gets the contents of a file outside the project.
    pub is_strict: bool,
}

/// The inputs that the `environment:` of a `jaco.yaml` asks for.
#[derive(Clone, Debug)]
pub struct RequiredInputs {
    /// The deployment whose variables are needed, if `cluster` is listed.
    pub variables_of: Option<String>,
    pub commands: Vec<ValueCommand>,
}

/// A program that prints variables or a secret, with its arguments.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ValueCommand {
    pub program: String,
    pub arguments: Vec<String>,
}

/// Quotes and escapes unusual words, so that a prompt shows exactly what would run.
impl fmt::Display for ValueCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_./:=@".contains(&byte);
        let shown = |word: &String| {
            if !word.is_empty() && word.bytes().all(is_plain) {
                word.clone()
            } else {
                format!("{word:?}")
            }
        };

        let words = std::iter::once(&self.program).chain(&self.arguments);
        f.write_str(&words.map(shown).collect::<Vec<_>>().join(" "))
    }
}
