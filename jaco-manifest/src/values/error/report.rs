//! The error type, and the report of all violations in a set of manifests.

use std::collections::BTreeMap;
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{ErrorCode, ErrorKind};

/// A rejected request or a failure, serialized as `{code, kind, message, details}`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error, JsonSchema)]
#[error("{code}: {message}")]
pub struct Error {
    pub code: ErrorCode,
    /// The conflict with the state of the cluster, if that is the reason.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kind: Option<ErrorKind>,
    /// A single sentence that never repeats its source error and never contains a secret.
    pub message: String,
    /// Machine-readable details.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub details: BTreeMap<String, String>,
}

impl Error {
    /// Creates a `validation_failed` error about one field of a request.
    pub fn invalid(field: &str, message: impl Into<String>) -> Self {
        Self::new(ErrorCode::ValidationFailed, message).with("field", field)
    }

    /// Fails with the messages of all rules that do not hold.
    pub fn unless_all_hold(field: &str, rules: &[(bool, &str)]) -> Result<(), Self> {
        let broken = rules.iter().filter(|(holds, _)| !holds);
        let messages: Vec<&str> = broken.map(|(_, message)| *message).collect();

        if messages.is_empty() {
            return Ok(());
        }
        Err(Self::invalid(field, messages.join("; ")))
    }

    /// Creates an error without details.
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self {
            code,
            kind: None,
            message: message.into(),
            details: BTreeMap::new(),
        }
    }

    /// Names the conflict that has caused the error.
    #[must_use]
    pub fn of_kind(self, kind: ErrorKind) -> Self {
        Self {
            kind: Some(kind),
            ..self
        }
    }

    /// Adds a key and value to the details.
    #[must_use]
    pub fn with(mut self, key: &str, value: impl fmt::Display) -> Self {
        self.details.insert(key.to_owned(), value.to_string());
        self
    }

    /// Returns the next thing to try.
    pub fn hint(&self) -> &'static str {
        if self.kind == Some(ErrorKind::UpgradeInProgress) {
            return "finish the upgrade, or use a node that still has the previous version";
        }
        self.code.hint()
    }

    /// Returns the error as JSON, including the hint for its code.
    pub fn document(&self) -> serde_json::Value {
        let mut document = serde_json::json!({
            "code": self.code, "message": self.message,
            "details": self.details, "hint": self.hint(),
        });

        if let Some(kind) = self.kind {
            document["kind"] = serde_json::json!(kind);
        }
        document
    }

    /// Creates the error for a violated invariant, which indicates a bug.
    pub fn internal(reason: impl fmt::Display) -> Self {
        Self::new(ErrorCode::Internal, "an internal error occurred").with("reason", reason)
    }
}

/// A location in a file. Lines and columns start at 1, and columns count characters. `start..end`
/// are byte offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Span {
    pub line: u32,
    pub column: u32,
    pub start: u32,
    pub end: u32,
}

/// A validation error in a manifest.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Violation {
    pub code: ErrorCode,
    /// The description, as a single sentence.
    pub message: String,
    /// The file name as the user specified it.
    pub file: String,
    /// The path of the key, such as `services.web.ports[0]`.
    pub path: String,
    /// The location, or `None` if the problem concerns the entire file.
    #[serde(default, flatten, skip_serializing_if = "Option::is_none")]
    pub span: Option<Span>,
    /// Machine-readable details.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub details: BTreeMap<String, String>,
}

/// All violations found, in file order, so that users can fix them in one pass.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    pub violations: Vec<Violation>,
}

impl Report {
    /// Returns true if there are no violations.
    pub fn is_empty(&self) -> bool {
        self.violations.is_empty()
    }

    /// Converts the first violation to an [`Error`], with the number of others in its details.
    pub fn to_error(&self) -> Option<Error> {
        let first = self.violations.first()?;
        let mut error = Error::new(first.code, first.message.clone());
        error.details = first.details.clone();
        error = error.with("field", &first.path).with("file", &first.file);
        if let Some(span) = first.span {
            error = error.with("line", span.line).with("column", span.column);
        }
        if self.violations.len() > 1 {
            error = error.with("more_violations", self.violations.len() - 1);
        }
        Some(error)
    }
}

impl From<Report> for Error {
    fn from(report: Report) -> Self {
        let empty = || Self::internal("an empty report");
        report.to_error().unwrap_or_else(empty)
    }
}
