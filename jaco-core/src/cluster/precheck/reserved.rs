//! Rejects the commands that do not apply to a kind of deployment, and names that are reserved.

use crate::access::TokenScope;
use crate::cluster::command::Command;
use crate::cluster::operation::Operation;
use crate::error::Error;
use crate::id::{DeploymentKind, DeploymentName};

pub(super) fn check(name: &DeploymentName, operation: &Operation<'_>) -> Result<(), Error> {
    let reason = match name.kind() {
        _ if TokenScope::of(name) != TokenScope::Deployment(name.as_str()) => {
            Some("is not the name of a deployment; see `jaco status`")
        }
        DeploymentKind::Ordinary => None,
        DeploymentKind::Preview | DeploymentKind::Rehearsal => refusal_for_preview(operation),
        DeploymentKind::Api => Some("is not a deployment, and changes only with `jaco api`"),
    };

    match reason {
        Some(reason) => Err(Error::invalid("deployment", format!("{name:.80} {reason}"))),
        None => Ok(()),
    }
}

fn refusal_for_preview(operation: &Operation<'_>) -> Option<&'static str> {
    match operation {
        Operation::Basic(Command::Scale { replicas: 2.., .. }) => {
            Some("is a preview, with one replica of each service")
        }
        Operation::Undelete(_) => Some("is a preview; run `jaco preview up` again"),
        // A download could return the data before it is scrubbed.
        Operation::Basic(Command::Volume { .. } | Command::VolumeCopies(_)) => Some(
            "is a preview, whose volumes cannot be copied or replaced; `jaco preview up --reset` \
             gives it new ones",
        ),
        _ => None,
    }
}
