//! The commands that change [extension records](super::extension_record). [`Command`] cannot grow,
//! so each travels as the service name of a `Restart`.
//!
//! Any caller of `jaco restart` can write such a name. The right that a command needs is therefore
//! in `access::entry`, and its arguments are checked when it is applied.

use serde::{Deserialize, Serialize};

use super::command::Command;
use super::console_logins::{ConsoleSession, LoginProof};
use super::exposure::ApiExposure;
use super::sources::{GitSource, SourceAction, SourceFailure};
use crate::access::Role;
use crate::id::{DeploymentName, ServiceName};

const PREFIX: &str = "@extension:";

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ExtensionCommand {
    /// Deletes the previews that are due, and drops the records of closed ones.
    ExpirePreviews,
    AddSource {
        source: Box<GitSource>,
        /// The hash and the size of the blob with the key or password.
        credential: Option<(String, u64)>,
    },
    SteerSource(SourceAction),
    /// Records a poll that led to no apply: the commit that needs none, or the failure.
    SourcePolled {
        step: u64,
        outcome: Result<String, SourceFailure>,
    },
    Expose(Option<ApiExposure>),
    IssueLink {
        hash: String,
        person: Option<String>,
        role: Role,
    },
    LogIn {
        proof: LoginProof,
        cookie_hash: String,
        session: ConsoleSession,
    },
    LogOut {
        cookie_hash: String,
    },
    KeepHistory(bool),
}

impl ExtensionCommand {
    /// Encodes a command about a deployment.
    pub(crate) fn about(&self, deployment: &DeploymentName) -> Command {
        let json = serde_json::to_string(self).expect("plain data can be serialized");

        Command::Restart {
            deployment: deployment.clone(),
            service: Some(ServiceName::new(format!("{PREFIX}{json}"))),
        }
    }

    /// Encodes a command about the cluster.
    pub(crate) fn encode(&self) -> Command {
        self.about(&DeploymentName::new(""))
    }

    pub(crate) fn of(command: &Command) -> Option<(&DeploymentName, Self)> {
        let Command::Restart {
            deployment,
            service: Some(service),
        } = command.plain()
        else {
            return None;
        };
        let json = service.as_str().strip_prefix(PREFIX)?;

        Some((deployment, serde_json::from_str(json).ok()?))
    }
}
