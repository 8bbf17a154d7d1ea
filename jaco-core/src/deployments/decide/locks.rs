//! Locks a deployment, so that no other identity changes its release or its data, or deletes it.
//!
//! Scales, restarts and the return from a failed rollout continue, since an incident needs them.

use std::sync::Arc;

use super::deploy::live;
use super::source_drift;
use crate::access::decide::events::record;
use crate::cluster::audit::EventType;
use crate::cluster::command::{Applied, Command, Outcome};
use crate::cluster::deployment::DeployLock;
use crate::cluster::sources::SourceAction;
use crate::cluster::state::ClusterState;
use crate::cluster::volume_copies::CopyStep;
use crate::cluster::volumes::VolumeAccess;
use crate::error::{Error, ErrorKind};
use crate::id::{DeploymentName, Identity};

/// Maximum length of the message, in bytes.
const MAX_MESSAGE: usize = 200;

/// Refuses a command that another identity's lock stops.
pub(crate) fn check(state: &ClusterState, by: &Identity, command: &Command) -> Result<(), Error> {
    let (name, is_by_source) = match command {
        Command::Apply { spec, .. } => (&spec.name, false),
        Command::GoBack(order) => (&order.deployment, false),
        Command::Delete { deployment }
        | Command::SteerUpdate(deployment, _)
        | Command::ForgetHostData(deployment, _)
        | Command::VolumeCopies(
            CopyStep::Begin { deployment, .. } | CopyStep::Cancel { deployment, .. },
        ) => (deployment, false),
        Command::AdoptVolume(id)
        | Command::Volume {
            id,
            access: VolumeAccess::Restore | VolumeAccess::Remove,
        } => (&id.deployment, false),
        // A source deploys with its own identity, also for the holder.
        Command::SteerSource(deployment, SourceAction::Sync)
        | Command::ApproveCommit(deployment, _) => (deployment, true),
        _ => return Ok(()),
    };

    // All users of the unix socket are one identity, so their lock must stop them too.
    let stops_holder = is_by_source || by.as_str() == "local";
    match lock_of(state, name) {
        Some(lock) if lock.holder != *by || stops_holder => Err(refusal(name, lock, by)),
        _ => Ok(()),
    }
}

pub(crate) fn lock(
    state: &mut ClusterState,
    by: &Identity,
    name: &DeploymentName,
    message: &str,
) -> Applied {
    live(state, name)?;
    let rules = [
        (name.is_ordinary(), "a preview cannot be locked"),
        (!message.trim().is_empty(), "a lock needs a message"),
        (
            message.len() <= MAX_MESSAGE,
            "the message must have at most 200 bytes",
        ),
        (
            !message.contains(char::is_control),
            "the message must be one line of text",
        ),
    ];
    Error::unless_all_hold("message", &rules)?;
    if let Some(lock) = lock_of(state, name).filter(|lock| lock.holder != *by) {
        return Err(refusal(name, lock, by));
    }

    let lock = DeployLock {
        holder: by.clone(),
        message: message.to_owned(),
        since: state.clock,
    };
    Arc::make_mut(&mut state.deployments[name]).lock = Some(lock);
    source_drift::cancel_poll(state, name);

    record(
        state,
        by,
        EventType::Lock,
        &[("deployment", name), ("message", &message)],
    );
    Ok(Outcome::Done)
}

pub(crate) fn unlock(
    state: &mut ClusterState,
    by: &Identity,
    name: &DeploymentName,
    force: bool,
) -> Applied {
    let Some(lock) = live(state, name)?.lock.clone() else {
        return Ok(Outcome::Done);
    };
    if lock.holder != *by && !force {
        return Err(refusal(name, &lock, by));
    }

    Arc::make_mut(&mut state.deployments[name]).lock = None;
    record(
        state,
        by,
        EventType::Unlock,
        &[("deployment", name), ("holder", &lock.holder)],
    );
    Ok(Outcome::Done)
}

/// Returns a state on which a prediction can run, whichever identity it is for.
pub(crate) fn without_locks(state: &ClusterState) -> ClusterState {
    let mut unlocked = state.clone();

    for (name, deployment) in &state.deployments {
        if deployment.lock.is_some() {
            Arc::make_mut(&mut unlocked.deployments[name]).lock = None;
        }
    }
    unlocked
}

fn lock_of<'s>(state: &'s ClusterState, name: &DeploymentName) -> Option<&'s DeployLock> {
    state.deployments.get(name)?.lock.as_ref()
}

fn refusal(name: &DeploymentName, lock: &DeployLock, by: &Identity) -> Error {
    let flag = if lock.holder == *by { "" } else { " --force" };
    let message = format!("{name} is {lock}; `jaco unlock {name}{flag}` ends that");

    Error::invalid("deployment", message).of_kind(ErrorKind::Locked)
}
