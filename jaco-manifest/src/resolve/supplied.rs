//! Looks up the values that the client has collected from the cluster and from commands.

use crate::dotenv::Variables;
use crate::findings::Findings;
use crate::inputs::{ProjectInputs, ValueCommand};
use crate::size::Size;
use crate::values::notice::Notice;
use crate::variable_sources::parse_variables;
use crate::yaml::At;

/// A key that needs such a value. Each lookup reports why it returns `None`.
pub(super) struct SuppliedKey<'a> {
    pub(super) inputs: Option<&'a ProjectInputs>,
    pub(super) findings: &'a Findings,
    pub(super) at: At,
    pub(super) path: &'a str,
}

impl SuppliedKey<'_> {
    pub(super) fn cluster_variables(&self) -> Option<Variables> {
        let Some(values) = self.inputs.and_then(|inputs| inputs.cluster.clone()) else {
            self.report_missing("the cluster was not contacted");
            return None;
        };

        Some(values.into_iter().collect())
    }

    pub(super) fn shell_variables(&self, is_strict: bool) -> Option<Variables> {
        if is_strict {
            let message = "--strict and previews do not read the variables of your shell";
            self.findings.invalid(self.at, self.path, message);
            return None;
        }
        let Some(values) = self.inputs.and_then(|inputs| inputs.shell.clone()) else {
            self.report_missing("there is no shell");
            return None;
        };

        Some(values.into_iter().collect())
    }

    pub(super) fn output(&self, command: &ValueCommand) -> Option<&str> {
        let Some(output) = self.inputs.and_then(|inputs| inputs.outputs.get(command)) else {
            self.report_missing(&format!("`{command}` was not run"));
            return None;
        };

        self.findings
            .charge_budget(Size::bytes(output.len()), self.at)?;
        Some(output)
    }

    pub(super) fn printed_variables(&self, command: &ValueCommand) -> Option<Variables> {
        let parsed = parse_variables(self.output(command)?);
        if let Err(error) = &parsed {
            let message = format!("output of `{command}`: {error}");
            self.findings.invalid(self.at, self.path, message);
        }

        parsed.ok()
    }

    fn report_missing(&self, reason: &str) {
        if self.inputs.is_some_and(|inputs| inputs.is_offline) {
            let message = Notice::UncheckedValues {
                reason: reason.to_string(),
            };
            self.findings.notice(self.at, self.path, &message);
        } else {
            let message = format!("{reason}; use `jaco deploy` for these files");
            self.findings.invalid(self.at, self.path, message);
        }
    }
}
