//! Reads an env file within the size limits, and reports errors at the key that refers to it.

use std::cell::Cell;

use crate::dotenv::OuterVariables;
use crate::findings::Findings;
use crate::project_files::{FileError, ProjectFiles};
use crate::size::Size;
use crate::variable_sources::{VariablesError, is_encrypted};
use crate::yaml::At;
use crate::{decode_text, dotenv};

/// Bytes charged for opening a file, so that a long list of empty files is limited too.
const OPEN_COST: usize = 512;

/// The advice for an env file that does not exist.
pub(super) const STORE_ADVICE: &str = "; to deploy without it, store its variables with `jaco env \
    set`, and write `environment: [cluster]` in jaco.yaml";

/// An env file, and the location that refers to it.
pub(super) struct EnvText {
    /// The path to pass to [`ProjectFiles`].
    pub(super) path: String,
    pub(super) is_required: bool,
    pub(super) is_raw: bool,
    pub(super) at: At,
    pub(super) key: String,
}

impl EnvText {
    pub(super) fn required(path: String, at: At, key: &str) -> Self {
        Self {
            path,
            is_required: true,
            is_raw: false,
            at,
            key: key.to_owned(),
        }
    }

    pub(super) fn charge_opening(&self, findings: &Findings) -> Option<()> {
        findings.charge_budget(Size::bytes(OPEN_COST), self.at)
    }

    /// Returns the variables, or `None` after a violation.
    pub(super) fn load(
        &self,
        files: &dyn ProjectFiles,
        findings: &Findings,
        outer: OuterVariables<'_, '_>,
    ) -> Option<dotenv::Variables> {
        let report = |reason: &dyn std::fmt::Display| {
            let message = format!("load environment file {}: {reason}", self.path);
            findings.invalid(self.at, &self.key, message);
        };
        self.charge_opening(findings)?;
        let bytes = match files.read(&self.path) {
            Err(FileError::NotFound) if !self.is_required => Vec::new(),
            Err(error @ FileError::NotFound) if self.key.starts_with("environment") => {
                report(&format!("{error}{STORE_ADVICE}"));
                return None;
            }
            read => read.inspect_err(|error| report(error)).ok()?,
        };
        let size = Size::bytes(bytes.len());
        let text = decode_text(&bytes).inspect_err(|error| report(error));
        findings.charge_budget(size, self.at)?;
        let text = text.ok()?;
        let copied = Cell::new(0);
        findings.charge_budget(Size::items(text.lines().count()), self.at)?;
        let parsed = if self.is_raw {
            dotenv::parse_raw(&text)
        } else {
            dotenv::parse_with(&text, outer, &copied)
        };
        let variables = parsed.inspect_err(|error| report(error)).ok();
        if variables.as_ref().is_some_and(is_encrypted) {
            report(&VariablesError::Encrypted);
            return None;
        }
        let count = variables.as_ref().map_or(0, dotenv::Variables::len);
        findings.charge_budget(Size::items(count) + Size::bytes(copied.get()), self.at)?;
        variables
    }
}
