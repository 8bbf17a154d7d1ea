//! The commands with which an operator steers an update.
//!
//! [`Command`] gets no new variants, so an action travels as the restart of a service whose name
//! no manifest can have. That needs the same right, and an older version rejects it.

use serde::{Deserialize, Serialize};

use super::command::Command;
use crate::id::{DeploymentName, ServiceName};

/// The start of a service name that holds an action.
const PREFIX: &str = "@update:";

/// An operator's decision about an update.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum UpdateAction {
    /// Continues all rollouts beyond their canaries.
    Promote,
    /// Stops the hooks, and returns to the last healthy revision. Accepts half-restored data.
    Abort,
    /// Restores this revision, and the data that was saved when it was replaced.
    RollBackData(u64, RollbackRisks),
}

/// The safeguards that a rollback with data does without.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct RollbackRisks {
    /// If true, the data of the newer version is not saved.
    pub skips_save: bool,
    /// If true, that data is deleted before the snapshots are unpacked.
    pub overwrites: bool,
}

impl UpdateAction {
    /// Returns the command that performs the action on a deployment.
    pub fn command(self, deployment: &DeploymentName) -> Command {
        let json = serde_json::to_string(&self).expect("plain data can be serialized");

        Command::Restart {
            deployment: deployment.clone(),
            service: Some(ServiceName::new(format!("{PREFIX}{json}"))),
        }
    }

    /// Returns the action that a command carries, with its deployment.
    pub(crate) fn of(command: &Command) -> Option<(&DeploymentName, Self)> {
        let Command::Restart {
            deployment,
            service,
        } = command.plain()
        else {
            return None;
        };
        let json = service.as_ref()?.as_str().strip_prefix(PREFIX)?;

        Some((deployment, serde_json::from_str(json).ok()?))
    }
}
