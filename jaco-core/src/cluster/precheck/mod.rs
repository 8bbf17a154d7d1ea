//! Checks on a caller's command before it is written to the log.
//!
//! These rules cannot be added to `apply`, because an entry that one version accepted must have the
//! same effect in the next.

mod data;
mod deployments;
mod domains;
mod host;
mod images;
mod kept;
mod migrations;
mod open_routes;
mod reach;
mod reserved;
mod shared_names;
mod sharing;
mod size;
mod variables;

use std::time::Duration;

use super::audit::EventType;
use super::command::Command;
use super::exposure::ApiExposure;
use super::host_data::HostDataRecord;
use super::kept_variables::RollbackTarget;
use super::operation::Operation;
use super::sources::{SourceAction, SourceRecord};
use super::state::ClusterState;
use super::update_action::UpdateAction;
use super::volumes::VolumeId;
use super::{public_addresses, version_skew, voter_label};
use crate::access::entry::EntryRequirement;
use crate::access::{Author, Caller, Role};
use crate::cluster::volume_users::volume_users;
use crate::error::{Error, ErrorCode};
use crate::id::{DeploymentName, Identity, IdentityKind, NodeName, ServiceName};

pub use deployments::{MAX_CLUSTER_PORTS, check_inputs, check_revision, may_publish_ports};
pub(crate) use host::check_shared_network;
pub use open_routes::keep_open_routes;
pub use size::check_entry_size;

/// Failed logins can fill at most one in this many entries of the audit log.
const LOGIN_SHARE_DIVISOR: usize = 10;
/// The time between two `login_failed` events once that share is used up.
const LOGIN_INTERVAL_BEYOND_SHARE: Duration = Duration::from_secs(86_400);

/// Checks a command against the state on the caller's node.
///
/// # Errors
///
/// `node_hosts_pinned_replicas` when removing a node that holds the latest copy of a volume;
/// `validation_failed` when removing something that does not exist, or when failed logins exceed
/// their share of the audit log; and the errors of [`check_revision`].
pub fn check(state: &ClusterState, caller: &Caller, command: &Command) -> Result<(), Error> {
    if is_repeated(state, command) {
        return Ok(());
    }
    if matches!(command, Command::LoginFailed { .. }) {
        return check_login_share(state);
    }

    let operation = Operation::proposed(command)?;
    check_operation(state, caller, &operation)?;

    // Leave unauthorized callers for `apply` to reject, so that these errors leak nothing.
    if !caller.rights.has(Role::Admin, None) {
        return Ok(());
    }

    match operation {
        Operation::Basic(command) => check_for_admin(state, command),
        Operation::Expose(Some(new)) => {
            check_allow_is_kept(state, &new)?;
            check_groups(&new)
        }
        _ => Ok(()),
    }
}

/// Checks the rules for a restart that can reject one service of a deployment, and accept another.
pub(crate) fn check_restart(
    state: &ClusterState,
    name: &DeploymentName,
    service: &ServiceName,
) -> Result<(), Error> {
    let restart = Command::restart(name, Some(service.clone()))?;
    let operation = Operation::Basic(&restart);

    version_skew::check_members(state, &operation)?;
    deployments::check_restartable(state.deployment(name)?, Some(service))?;
    migrations::check(state, name, &operation)
}

/// Checks the rules that both the caller's node and the leader enforce.
fn check_operation(
    state: &ClusterState,
    caller: &Caller,
    operation: &Operation<'_>,
) -> Result<(), Error> {
    if let Operation::Basic(Command::Apply { bundle, spec, .. }) = operation
        && let Some(RollbackTarget::Data(to, risks)) = bundle.rollback_target()
    {
        let action = UpdateAction::RollBackData(to, risks);
        check_operation(state, caller, &Operation::SteerUpdate(&spec.name, action))?;
    }

    let mut named = None;
    if let EntryRequirement::Role(role, deployment) = operation.need()
        && caller.rights.has(role, deployment)
    {
        version_skew::check_members(state, operation)?;
        named = deployment;
    }
    if let Some(name) = named {
        reserved::check(name, operation)?;
        check_readable(state, name, operation)?;
    }

    check_arguments(state, caller, operation)?;
    reach::check(state, caller, operation)?;
    named.map_or(Ok(()), |name| migrations::check(state, name, operation))
}

/// Checks the rules that are particular to each operation.
fn check_arguments(
    state: &ClusterState,
    caller: &Caller,
    operation: &Operation<'_>,
) -> Result<(), Error> {
    match operation {
        Operation::Basic(command) => deployments::check(state, &caller.rights, command),
        Operation::SteerUpdate(
            deployment,
            UpdateAction::RollBackData(to, _) | UpdateAction::RollBackRelease { to, .. },
        ) => {
            let rollback = Command::Rollback {
                deployment: (*deployment).clone(),
                to: Some(*to),
            };
            deployments::check(state, &caller.rights, &rollback)
        }
        Operation::RestartInPlace(deployment, service) => {
            let restart = Command::restart(deployment, service.clone())?;
            deployments::check(state, &caller.rights, &restart)
        }
        Operation::ScaleTogether(deployment, sizes) => {
            sizes.iter().try_for_each(|(service, replicas)| {
                let scale = Command::Scale {
                    deployment: (*deployment).clone(),
                    service: service.clone(),
                    replicas: *replicas,
                };
                check_operation(state, caller, &Operation::Basic(&scale))
            })
        }
        Operation::Undelete(name) if caller.rights.has(Role::Deploy, Some(name)) => check_revision(
            state,
            &state.deleted(name)?.revision_to_undelete().spec,
            &caller.rights,
        ),
        Operation::AdoptVolume(name, volume, node)
            if caller.rights.has(Role::Deploy, Some(name)) =>
        {
            data::check_adoption(state, name, volume, node)
        }
        Operation::SetVariables { basis, .. } => {
            variables::check_change(state, &caller.rights, &basis.deployment)
        }
        Operation::AddSource {
            deployment, source, ..
        } if caller.rights.has(Role::Admin, None) => {
            variables::check_source(state, deployment, source)
        }
        Operation::SteerSource(name, SourceAction::Resume) if caller.rights.covers(name) => {
            check_source_token(state, name)
        }
        Operation::IssueLink { .. } if caller.identity.kind() != IdentityKind::Direct => {
            let message = "a session cannot issue links; run `jaco console --link` with a token";
            Err(Error::new(ErrorCode::PermissionDenied, message))
        }
        Operation::SteerUpdate(..)
        | Operation::DoubtCanaries { .. }
        | Operation::FollowTags(..)
        | Operation::ReportFinding { .. }
        | Operation::ExpirePreviews
        | Operation::AddSource { .. }
        | Operation::SteerSource(..)
        | Operation::SourcePolled { .. }
        | Operation::ReportCommit(..)
        | Operation::ApproveCommit(..)
        | Operation::SubscribeToDeploys(_)
        | Operation::DeploysNotified(..)
        | Operation::Expose(_)
        | Operation::IssueLink { .. }
        | Operation::LogIn { .. }
        | Operation::LogOut { .. }
        | Operation::RecordRefusal(_)
        | Operation::ForgetHostData(..)
        | Operation::SteerDns(_)
        | Operation::ReportDns(_)
        | Operation::Undelete(_)
        | Operation::ReportOfNode(..)
        | Operation::UseStore(_)
        | Operation::AdoptVolume(..)
        | Operation::KeepHistory(_) => Ok(()),
    }
}

/// Rejects a change that builds on the current revision while one of its records is unreadable.
fn check_readable(
    state: &ClusterState,
    name: &DeploymentName,
    operation: &Operation<'_>,
) -> Result<(), Error> {
    let needs_records = matches!(
        operation,
        Operation::Basic(Command::Scale { .. } | Command::Restart { .. })
            | Operation::RestartInPlace(..)
            | Operation::SteerUpdate(
                _,
                UpdateAction::Promote
                    | UpdateAction::PromoteRevision(_)
                    | UpdateAction::RollBackData(..)
            )
    );
    let Some(deployment) = state.deployments.get(name).filter(|_| needs_records) else {
        return Ok(());
    };

    deployment
        .revision()
        .check_records()
        .map_err(|error| Error::invalid("deployment", format!("{error}; apply {name} again first")))
}

/// Rejects resuming a source whose token was revoked, since it could apply nothing.
fn check_source_token(state: &ClusterState, name: &DeploymentName) -> Result<(), Error> {
    let token = Identity::of_source(name);
    if state.active_token(&token).is_some() || state.record::<SourceRecord>(name.as_str()).is_none()
    {
        return Ok(());
    }

    let message =
        format!("the token {token} was revoked; an admin can run `jaco source add` again");
    Err(Error::invalid("source", message))
}

/// Rejects a group whose rights would come from a session or a git source.
fn check_groups(exposure: &ApiExposure) -> Result<(), Error> {
    let mut groups = exposure.sign_on.iter().flat_map(|sign_on| &sign_on.groups);
    if groups.all(|(_, token)| token.kind() == IdentityKind::Direct) {
        return Ok(());
    }

    Err(Error::invalid(
        "sso",
        "each --group must name a token from `jaco token issue`",
    ))
}

fn check_for_admin(state: &ClusterState, command: &Command) -> Result<(), Error> {
    let unknown = |field: &str, message: String| {
        Err(Error::new(ErrorCode::ValidationFailed, message).with("field", field))
    };
    match command {
        Command::NodeRemove {
            node,
            force: false,
            is_compromised: false,
        } => check_volumes(state, node),
        Command::NodeLabel { node, set, .. } => {
            public_addresses::check_label(set)?;
            voter_label::check_change(state, node, set)
        }
        // A repeated logout is harmless, but a logout that silently misses the login is not.
        Command::RegistryLogout { registry } if !state.registries.contains_key(registry) => {
            let logins = state.registries.keys();
            let others = logins.filter(|login| login.host() == registry.host());
            let others: Vec<String> = others.map(ToString::to_string).collect();
            if others.is_empty() {
                Ok(())
            } else {
                let others = others.join(", ");
                unknown(
                    "registry",
                    format!("the stored login is for {others}, not for {registry}"),
                )
            }
        }
        Command::ReceiverRemove { name } if !state.notifications.receivers.contains_key(name) => {
            let message = format!("no receiver \"{name}\"; see `jaco notify list`");
            unknown("name", message)
        }
        _ => Ok(()),
    }
}

/// Keeps an operator who changes another setting from opening the API to every address.
fn check_allow_is_kept(state: &ClusterState, new: &ApiExposure) -> Result<(), Error> {
    let current = ApiExposure::of(state).unwrap_or_default().allow;
    if current.is_empty() || !new.allow.is_empty() {
        return Ok(());
    }

    let message = format!(
        "the API admits only some addresses; repeat --allow {}, or admit all with --allow \
         0.0.0.0/0,::/0",
        current.join(",")
    );
    Err(Error::invalid("allow", message))
}

/// Repeats the deployment checks on the leader, since the caller's node may have stale state or an
/// older version.
///
/// # Errors
///
/// The same errors as [`check_revision`].
pub fn check_on_leader(
    state: &ClusterState,
    author: &Author,
    command: &Command,
) -> Result<(), Error> {
    if is_repeated(state, command) {
        return Ok(());
    }

    let operation = Operation::proposed(command)?;
    let caller = match author {
        Author::Local { node, uid, user } => Caller::local(node.clone(), *uid, user.clone()),
        // A new leader may not have applied the entry that issued the token. `apply` decides.
        Author::Token(hash) if !state.tokens.contains_key(hash) => return Ok(()),
        Author::Token(hash) => Caller::of_token(state, hash, state.clock)?,
        Author::Member(_) => return version_skew::check_members(state, &operation),
    };
    check_operation(state, &caller, &operation)
}

fn is_repeated(state: &ClusterState, command: &Command) -> bool {
    matches!(command, Command::Once { id, .. } if state.written.contains_key(id))
}

/// Keeps unauthenticated clients from pushing other events out of the audit log.
fn check_login_share(state: &ClusterState) -> Result<(), Error> {
    let logins = || {
        state
            .audit
            .iter()
            .filter(|event| event.exact_kind() == EventType::LoginFailed.into())
    };
    let age = logins()
        .next_back()
        .map(|newest| state.clock.since(newest.at));
    if age.is_none_or(|age| age >= LOGIN_INTERVAL_BEYOND_SHARE)
        || logins().count() < state.audit_retention / LOGIN_SHARE_DIVISOR
    {
        return Ok(());
    }
    let message = "failed logins have used up their share of the audit log";
    Err(Error::new(ErrorCode::ValidationFailed, message))
}

/// Protects the data of deleted or scaled-down services, and the standby copies of lost volumes.
/// `apply` only checks existing replicas.
fn check_volumes(state: &ClusterState, node: &NodeName) -> Result<(), Error> {
    let all = state.volumes.iter();
    let all = all.flat_map(|(deployment, volumes)| volumes.iter().map(move |it| (deployment, it)));
    let latest_here = all.filter(|(deployment, (volume, nodes))| {
        let latest = nodes.iter().max_by_key(|(_, index)| **index);
        let is_used = |node: &NodeName| {
            let id = VolumeId {
                deployment: (*deployment).clone(),
                volume: (*volume).clone(),
                node: node.clone(),
            };
            !volume_users(state, &id).is_empty()
        };
        latest.is_some_and(|(holder, _)| holder == node) && !nodes.keys().any(is_used)
    });
    let target = |deployment: &DeploymentName, engine_name: &str| {
        let name = engine_name.strip_prefix(&format!("jaco_{deployment}_"));
        format!("{deployment}/{}", name.unwrap_or(engine_name))
    };
    let names = latest_here.map(|(deployment, (volume, _))| target(deployment, volume));
    let mut names: Vec<String> = names.collect();

    for (deployment, records) in &state.volume_copies.records {
        for (volume, record) in records {
            let copy = record.standby.as_ref().filter(|copy| copy.node == *node);
            if copy.is_some_and(|copy| record.lost_with.is_some() || state.is_lost(&copy.from)) {
                names.push(format!("{} (its standby copy)", target(deployment, volume)));
            }
        }
    }

    for (name, deployment) in &state.deployments {
        let spec = deployment.spec();
        let record = HostDataRecord::of(state, name);
        let idle = spec
            .services
            .values()
            .filter(|service| service.replicas == 0);

        let homes = idle.flat_map(|service| record.homes(spec, service));
        names.extend(
            homes
                .filter(|(_, home)| home == node)
                .map(|(path, _)| format!("{name}/{path}")),
        );
    }

    if names.is_empty() {
        return Ok(());
    }
    let message = format!("node \"{node}\" has the latest copy of volumes");
    let error = Error::new(ErrorCode::NodeHostsPinnedReplicas, message);
    Err(error.with("volumes", names.join(", ")))
}
