//! Locks a deployment, so that no other identity changes its release or its data, or deletes it.
//!
//! Scales, restarts and the return from a failed rollout continue, since an incident needs them.

use std::sync::Arc;

use super::deploy::live;
use super::source_drift;
use crate::access::Role;
use crate::access::decide::events::record;
use crate::access::entry::{EntryRequirement, need};
use crate::cluster::audit::EventType;
use crate::cluster::command::{Applied, Command, Outcome};
use crate::cluster::deployment::DeployLock;
use crate::cluster::queries::file_users;
use crate::cluster::sources::SourceAction;
use crate::cluster::state::ClusterState;
use crate::cluster::volume_copies::CopyStep;
use crate::cluster::volumes::VolumeAccess;
use crate::error::{Error, ErrorKind};
use crate::id::{DeploymentName, Identity};

/// Maximum length of the message, in bytes.
const MAX_MESSAGE: usize = 200;

/// Refuses a command that a lock stops. A lock stops everything that needs the role `deploy`, with
/// listed exceptions, so that a new command cannot pass it by mistake.
pub(crate) fn check(state: &ClusterState, by: &Identity, command: &Command) -> Result<(), Error> {
    let changed = match (command, need(command)) {
        (Command::FileSet { kind, name, .. }, _) => file_users::users(state, *kind, name),
        (Command::GoBack(order), _) => vec![order.deployment.clone()],
        (_, EntryRequirement::Role(Role::Deploy, Some(name))) if !passes_lock(command) => {
            vec![name.clone()]
        }
        _ => Vec::new(),
    };
    // A source deploys with its own identity, also for the holder.
    let is_by_source = matches!(
        command,
        Command::SteerSource(..) | Command::ApproveCommit(..)
    );

    changed
        .iter()
        .try_for_each(|name| match lock_of(state, name) {
            Some(lock) if is_by_source => Err(refusal(name, lock, by)),
            Some(lock) => lock.check_deploy(name, by),
            None => Ok(()),
        })
}

/// Returns true for a command that changes neither the release nor the data by itself.
fn passes_lock(command: &Command) -> bool {
    matches!(
        command,
        Command::Lock(..)
            | Command::Unlock { .. }
            | Command::ShowSecrets { .. }
            | Command::SteerSource(_, SourceAction::Pause | SourceAction::Resume)
            | Command::Exec { .. }
            | Command::OneOff { .. }
            | Command::RunNow { .. }
            | Command::VolumeCopies(CopyStep::Request { .. })
            | Command::VolumeHeld { .. }
            | Command::Volume {
                access: VolumeAccess::Backup,
                ..
            }
    )
}

impl DeployLock {
    /// Checks that the lock of the deployment `name` lets an identity deploy.
    ///
    /// # Errors
    ///
    /// `validation_failed`, with the holder and the message.
    pub fn check_deploy(&self, name: &DeploymentName, by: &Identity) -> Result<(), Error> {
        // All users of the unix socket are one identity, so their lock must stop them too.
        if self.holder != *by || by.is_local() {
            return Err(refusal(name, self, by));
        }
        Ok(())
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

fn lock_of<'s>(state: &'s ClusterState, name: &DeploymentName) -> Option<&'s DeployLock> {
    state.deployments.get(name)?.lock.as_ref()
}

fn refusal(name: &DeploymentName, lock: &DeployLock, by: &Identity) -> Error {
    let flag = if lock.holder == *by { "" } else { " --force" };
    let message = format!("{name} is {lock}; `jaco unlock {name}{flag}` ends that");

    Error::invalid("deployment", message).of_kind(ErrorKind::Locked)
}
