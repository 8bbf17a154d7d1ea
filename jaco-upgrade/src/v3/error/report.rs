use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use super::ErrorCode;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{code}: {message}")]
pub struct Error {
    pub code: ErrorCode,
    pub message: String,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub details: BTreeMap<String, String>,
}

impl Error {
    pub fn invalid(field: &str, message: impl Into<String>) -> Self {
        Self::new(ErrorCode::ValidationFailed, message).with("field", field)
    }

    pub(crate) fn unless_all_hold(field: &str, rules: &[(bool, &str)]) -> Result<(), Self> {
        let broken = rules.iter().filter(|(holds, _)| !holds);
        let messages: Vec<&str> = broken.map(|(_, message)| *message).collect();

        if messages.is_empty() {
            return Ok(());
        }
        Err(Self::invalid(field, messages.join("; ")))
    }

    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self {
            code,
            message: message.into(),
            details: BTreeMap::new(),
        }
    }

    pub fn with(mut self, key: &str, value: impl fmt::Display) -> Self {
        self.details.insert(key.to_owned(), value.to_string());
        self
    }

    pub fn internal(reason: impl fmt::Display) -> Self {
        Self::new(ErrorCode::Internal, "an internal error occurred").with("reason", reason)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Span {
    pub line: u32,
    pub column: u32,
    pub start: u32,
    pub end: u32,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Violation {
    pub code: ErrorCode,
    pub message: String,
    pub file: String,
    pub path: String,
    #[serde(default, flatten, skip_serializing_if = "Option::is_none")]
    pub span: Option<Span>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub details: BTreeMap<String, String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    pub violations: Vec<Violation>,
}

impl Report {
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
