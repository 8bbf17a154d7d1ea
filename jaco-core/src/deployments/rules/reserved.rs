//! Rejects the commands that do not apply to a kind of deployment, and names that are reserved.

use crate::cluster::command::Command;
use crate::cluster::way_back::RollbackTarget;
use crate::error::Error;
use crate::id::{DeploymentKind, DeploymentName};

const FIXED_VOLUMES: &str = "is a preview, whose volumes cannot be copied or replaced; `jaco \
                             preview up --reset` gives it new ones";

pub(super) fn check(name: &DeploymentName, command: &Command) -> Result<(), Error> {
    let reason = match name.kind() {
        DeploymentKind::Ordinary => None,
        DeploymentKind::Preview | DeploymentKind::Rehearsal => refusal_for_preview(command),
        DeploymentKind::Api => Some("is not a deployment, and changes only with `jaco api`"),
    };

    match reason {
        Some(reason) => Err(Error::invalid("deployment", format!("{name:.80} {reason}"))),
        None => Ok(()),
    }
}

fn refusal_for_preview(command: &Command) -> Option<&'static str> {
    match command {
        Command::Scale { replicas: 2.., .. } => {
            Some("is a preview, with one replica of each service")
        }
        Command::GoBack(order) if order.target == RollbackTarget::Deleted => {
            Some("is a preview; run `jaco preview up` again")
        }
        // A download could return the data before it is scrubbed.
        Command::Volume { .. } | Command::VolumeCopies(_) => Some(FIXED_VOLUMES),
        Command::GoBack(order) if matches!(order.target, RollbackTarget::Backup { .. }) => {
            Some(FIXED_VOLUMES)
        }
        _ => None,
    }
}
