//! Rejects the commands that do not apply to previews, or to the deployment of the exposed API.

use crate::cluster::command::Command;
use crate::cluster::exposure::API_DEPLOYMENT;
use crate::error::Error;
use crate::id::DeploymentName;

pub(super) fn check(name: &DeploymentName, command: &Command) -> Result<(), Error> {
    let reason = match command {
        _ if name.as_str() == API_DEPLOYMENT => "changes only with `jaco api`",
        _ if !name.is_preview() => return Ok(()),
        Command::Scale { replicas: 2.., .. } => "is a preview, with one replica of each service",
        // A download could return the data before it is scrubbed.
        Command::Volume { .. } | Command::VolumeCopies(_) => {
            "is a preview, whose volumes cannot be copied or replaced; `jaco preview up --reset` \
             gives it new ones"
        }
        _ => return Ok(()),
    };

    Err(Error::invalid("deployment", format!("{name} {reason}")))
}
