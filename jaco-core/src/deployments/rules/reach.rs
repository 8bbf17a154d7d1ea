//! Keeps a token from using access that another caller has given to its deployment.
//!
//! The services of a deployment share volumes and networks. Code in one of them can write a script
//! that another runs, or call its proxy for Docker's socket. Host access therefore belongs to the
//! entire deployment, and supplying code or data to any part of it needs that right.
//!
//! The check follows the effect, not the command: `jaco config set` names no deployment, but makes
//! a revision of each one that uses the config.

use std::collections::BTreeSet;

use crate::access::Rights;
use crate::access::entry::EntryCaller;
use crate::access::host_rights::{missing_right, required_rights};
use crate::cluster::command::Command;
use crate::cluster::deployment::{Deployment, Revision};
use crate::cluster::files;
use crate::cluster::queries::file_users;
use crate::cluster::state::ClusterState;
use crate::cluster::update_action::UpdateAction;
use crate::error::{Error, ErrorCode};
use crate::id::DeploymentName;
use crate::manifest::host_access::Granted;
use crate::manifest::spec::FileKind;

/// Checks the caller's rights against each deployment that a command changes.
pub(super) fn check(
    state: &ClusterState,
    caller: &EntryCaller,
    named: Option<&DeploymentName>,
    command: &Command,
) -> Result<(), Error> {
    let changed = match command {
        Command::FileSet { kind, name, .. } => file_users::users(state, *kind, name),
        _ => Vec::from_iter(named.cloned()),
    };

    changed
        .iter()
        .filter_map(|name| state.deployments.get(name))
        .try_for_each(|deployment| check_deployment(state, caller, deployment, command))
}

fn check_deployment(
    state: &ClusterState,
    caller: &EntryCaller,
    deployment: &Deployment,
    command: &Command,
) -> Result<(), Error> {
    match command {
        // These run only what is there already, or nothing.
        Command::Restart { .. }
        | Command::Maintenance { .. }
        | Command::Lock(..)
        | Command::Unlock { .. }
        | Command::CancelRun(..)
        | Command::ShowSecrets { .. }
        | Command::SteerSource(..) => Ok(()),
        Command::SteerUpdate(_, UpdateAction::Abort) => {
            check_host_access(state, &caller.rights, deployment)?;
            check_withdrawn_files(caller, deployment)
        }
        _ => check_host_access(state, &caller.rights, deployment),
    }
}

/// Adds the host access that the next commit of a deployment's source may have.
pub(super) fn with_source(state: &ClusterState, name: &DeploymentName, access: Granted) -> Granted {
    let record = state.sources.get(name);

    Granted {
        host: access.host || record.is_some_and(|record| record.source.allow_host),
        ..access
    }
}

fn check_host_access(
    state: &ClusterState,
    rights: &Rights,
    deployment: &Deployment,
) -> Result<(), Error> {
    for revision in deployment.active_revisions() {
        // A token must be able to replace what an earlier version accepted from it.
        let access = required_rights(state, &revision.spec).and(revision.granted);

        if let Some(right) = missing_right(rights, access) {
            let message = format!(
                "revision {} of \"{}\" has access to the host, which all its services and volumes \
                 can reach; use a token that was issued with --allow-{right}",
                revision.number, deployment.name
            );
            return Err(Error::new(ErrorCode::PermissionDenied, message).with("right", right));
        }
    }
    Ok(())
}

/// Rejects a limited token's abort of an update in which another caller has removed a secret or
/// a config.
fn check_withdrawn_files(caller: &EntryCaller, deployment: &Deployment) -> Result<(), Error> {
    let targets = deployment.rollouts.values().map(|rollout| rollout.from);
    let Some(restored) = targets
        .max()
        .and_then(|number| deployment.revisions.get(&number))
        .filter(|_| caller.rights.deployments.is_some())
    else {
        return Ok(());
    };

    for file in mounted(restored).difference(&mounted(deployment.revision())) {
        let newest_first = deployment.revisions.values().rev();
        let removal = newest_first
            .take_while(|revision| !mounted(revision).contains(file))
            .last();

        if removal.is_some_and(|revision| revision.identity != caller.identity) {
            let (kind, name) = *file;
            let message = format!(
                "an abort would give \"{}\" the cluster {} \"{name}\" back; granting it requires a \
                 token for all deployments",
                deployment.name,
                files::kind_name(kind)
            );
            return Err(Error::new(ErrorCode::PermissionDenied, message)
                .with("right", "deploy, all deployments"));
        }
    }
    Ok(())
}

fn mounted(revision: &Revision) -> BTreeSet<(FileKind, &str)> {
    files::mounted(&revision.spec).collect()
}
