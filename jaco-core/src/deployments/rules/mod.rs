//! The rules that span several commands or several deployments. `decide` checks them after it has
//! authorized the caller. Automatic rollbacks and the scheduler are exempt.

mod deployments;
mod domains;
mod images;
mod kept;
mod open_routes;
mod reach;
mod reserved;
mod shared_names;
mod size;
mod variables;

pub use deployments::{MAX_CLUSTER_PORTS, check_inputs, check_revision};
pub use open_routes::keep_open_routes;
pub use size::MAX_REVISION_BYTES;

use crate::access::entry::{EntryCaller, EntryRequirement, need};
use crate::cluster::command::Command;
use crate::cluster::state::ClusterState;
use crate::error::Error;
use crate::id::{DeploymentName, ServiceName};
use crate::volumes::rules::migrations;

/// Checks a command. A missing deployment or replica is left for its handler to report.
pub(crate) fn check(
    state: &ClusterState,
    caller: &EntryCaller,
    command: &Command,
) -> Result<(), Error> {
    if let Command::ScaleTogether(deployment, sizes) = command {
        return sizes.iter().try_for_each(|(service, replicas)| {
            let scale = Command::Scale {
                deployment: deployment.clone(),
                service: service.clone(),
                replicas: *replicas,
            };
            check(state, caller, &scale)
        });
    }

    let named = match need(command) {
        EntryRequirement::Role(_, name) if !matches!(command, Command::SetVariables { .. }) => name,
        _ => None,
    };
    named.map_or(Ok(()), |name| reserved::check(name, command))?;
    deployments::check(state, &caller.rights, command)?;
    reach::check(state, caller, named, command)?;
    named.map_or(Ok(()), |name| migrations::check(state, name, command))
}

/// Checks the rules for a restart that can reject one service of a deployment, and accept another.
pub(crate) fn check_restart(
    state: &ClusterState,
    name: &DeploymentName,
    service: &ServiceName,
) -> Result<(), Error> {
    let restart = Command::Restart {
        deployment: name.clone(),
        service: Some(service.clone()),
        recreate: false,
    };

    deployments::check_restartable(state.deployment(name)?, Some(service))?;
    migrations::check(state, name, &restart)
}
