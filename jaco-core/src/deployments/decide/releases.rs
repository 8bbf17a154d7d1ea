//! Keeps the [record of each revision's release](crate::cluster::releases).

use std::sync::Arc;

use crate::access::Rights;
use crate::cluster::deployment::{Deployment, Replica, RevisionCause};
use crate::cluster::files::bind_secrets;
use crate::cluster::queries::kept_data::keeps_data;
use crate::cluster::releases::{ReleaseEntry, ReleaseOutcome, ReleaseOverrides};
use crate::cluster::rollout::RolloutStatus;
use crate::cluster::state::ClusterState;
use crate::deployments::postgres;
use crate::deployments::rollouts::lifecycle;
use crate::id::{DeploymentName, Identity, ServiceName};
use crate::manifest::Bundle;
use crate::manifest::annotations::ReleaseEdit;
use crate::manifest::spec::{DeploymentSpec, MountSource, VolumeSpec};
use crate::time::Timestamp;
use crate::volumes::decide::migrations;

/// Records the revisions that have run for their `monitor` time by now.
///
/// A quiet deployment causes no entry, and any entry may stop its replicas. So this precedes every
/// command, for the deployments that the command may affect.
pub(crate) fn record_served(state: &mut ClusterState, rights: &Rights) {
    let now = state.clock;

    let deployments = state.deployments.clone();
    for (name, deployment) in deployments.iter().filter(|(name, _)| rights.covers(name)) {
        if lifecycle::becomes_healthy(deployment, Some(now)) {
            Arc::make_mut(&mut state.deployments[name]).ran_whole = Some(deployment.current);
        }
        if !deployment.release().has_served() && has_served_by(&state.deployments[name], now) {
            Arc::make_mut(&mut state.deployments[name]).change_release(
                deployment.current,
                |record| {
                    record.outcome = ReleaseOutcome::Served;
                },
            );
        }
    }
}

/// Returns true if the current revision serves, and not just between two crashes.
fn has_served_by(deployment: &Deployment, now: Timestamp) -> bool {
    let has_lasted = |name: &ServiceName| {
        deployment.replicas_of(name).any(|replica| {
            let monitor = deployment.service_of(replica).map(|own| own.update.monitor);
            replica.is_serving() && monitor.is_some_and(|monitor| replica.seen_at + monitor <= now)
        })
    };
    let mut routes = deployment.spec().routes.iter();

    !deployment.deleting
        && deployment.is_serving_release()
        && routes.all(|route| has_lasted(&route.service))
}

/// Judges the current revision for the last time, before another takes its place. That may be
/// before the end of its `monitor` time.
pub(super) fn conclude(deployment: &mut Deployment) {
    let current = deployment.current;

    // A service that was down before an update must not take the others further back.
    let has_arrived = deployment
        .rollouts
        .values()
        .any(|rollout| rollout.status == RolloutStatus::Completed)
        || deployment.ran_whole.is_some() && !deployment.is_between_releases();

    // After `rollback --data`, no other release fits the data, even if this one is still starting.
    let is_restored = deployment.restores().contains(&current)
        && deployment.revision().was_accepted()
        && deployment.release().has_served();
    if (is_restored || has_arrived && deployment.is_settled()) && !deployment.deleting {
        deployment.ran_whole = Some(current);
    }

    let is_healthy = deployment.ran_whole == Some(current);
    let has_served = deployment.is_serving_release();

    deployment.change_release(current, |record| {
        if has_served {
            record.outcome = ReleaseOutcome::Served;
        }
        if is_healthy {
            record.upgraded.clear();
        }
    });
}

/// Records the release of a new revision.
pub(super) fn begin(
    state: &ClusterState,
    deployment: &mut Deployment,
    overrides: ReleaseOverrides,
) {
    let revision = Arc::clone(deployment.revision());
    let mut earlier = deployment.releases();
    earlier.remove(&revision.number);

    let mut record = deployment.next_release(&earlier, &revision);
    record.sizes = overrides.sizes.unwrap_or(record.sizes);
    record.migrations.extend(overrides.migrations);
    migrations::add_versions(deployment, &mut record);
    if revision.cause == RevisionCause::Apply && applies_files(&revision.bundle) {
        record.applied_with = update_token(state, &revision.spec, &revision.identity);
    }
    deployment.change_release(revision.number, |stored| stored.clone_from(&record));

    match revision.cause {
        RevisionCause::Rollback(to) if record.entry == ReleaseEntry::Reverted => {
            for (number, _) in earlier
                .range(to + 1..)
                .filter(|(_, failed)| !failed.has_served())
            {
                deployment
                    .change_release(*number, |failed| failed.outcome = ReleaseOutcome::Failed);
            }
        }
        // The old version can serve for days next to a canary, and needs the new secret too. An
        // update may have interrupted the rollout of one.
        RevisionCause::NewFile { .. } | RevisionCause::Apply | RevisionCause::ImageUpdate
            if deployment.is_between_releases() =>
        {
            let healthy = deployment.ran_whole.unwrap_or_default();
            if let Some(healthy) = deployment.revisions.get_mut(&healthy).map(Arc::make_mut) {
                healthy.spec = bind_secrets(&state.files, &healthy.spec);
            }
        }
        _ => {}
    }
}

fn applies_files(bundle: &Bundle) -> bool {
    matches!(bundle.facts.edit, None | Some(ReleaseEdit::Commit))
}

/// Returns the token on which the image updates of a spec depend. A unix socket has none.
fn update_token(
    state: &ClusterState,
    spec: &DeploymentSpec,
    by: &Identity,
) -> Option<(Identity, Timestamp)> {
    spec.watched_tags().next()?;
    let (_, token) = state.active_token(by)?;

    Some((by.clone(), token.issued_at))
}

/// Records that a service with data serves on a new image, which may have converted its files.
pub(crate) fn record_upgrade(
    state: &mut ClusterState,
    deployment: &mut Deployment,
    replica: &Replica,
) {
    let name = &replica.service;
    let (Some((old, healthy)), Some(new)) = (
        deployment.previous_version(name),
        deployment.service_of(replica),
    ) else {
        return;
    };
    let image = new.container.reference();

    // Its first start switches to the converted data.
    let is_converted = replica.is_started() && postgres::changes_major(old, new);

    if (replica.is_serving() || is_converted)
        && image != old.container.reference()
        && keeps_data(state, &deployment.name, new)
        && !has_only_new_volumes(deployment, replica, &healthy.spec)
        && deployment.release().entry == ReleaseEntry::Applied
    {
        deployment.change_release(deployment.current, |record| {
            record.upgraded.insert(name.clone(), image);
        });
    }
}

/// Returns true if a replica cannot have written to the data of an earlier revision.
fn has_only_new_volumes(
    deployment: &Deployment,
    replica: &Replica,
    earlier: &DeploymentSpec,
) -> bool {
    let spec = deployment.spec_of(replica);
    let is_new = |volume: &VolumeSpec| {
        volume.is_plain()
            && earlier
                .volumes
                .values()
                .all(|old| old.engine_name != volume.engine_name)
    };

    replica.observed.volumes.is_empty()
        && deployment
            .service_of(replica)
            .into_iter()
            .flat_map(|service| &service.container.mounts)
            .all(|mount| match &mount.source {
                MountSource::Volume { key, .. } if spec.volumes.get(key).is_some_and(is_new) => {
                    true
                }
                MountSource::Tmpfs { .. } => true,
                _ => mount.read_only,
            })
}

/// Sets whether an operator's rollback holds automatic updates back.
pub(crate) fn hold_updates(state: &mut ClusterState, name: &DeploymentName, holds: bool) {
    if state
        .deployments
        .get(name)
        .is_some_and(|deployment| deployment.release().holds_updates != holds)
    {
        let deployment = Arc::make_mut(&mut state.deployments[name]);
        deployment.change_release(deployment.current, |record| record.holds_updates = holds);
    }
}

/// Records an apply that changes nothing: the stored variables are then those that run.
pub(super) fn confirm(
    state: &mut ClusterState,
    by: &Identity,
    name: &DeploymentName,
    bundle: &Bundle,
) {
    let current = &state.deployments[name];
    if applies_files(bundle) && current.ended_update_token(state).is_some() {
        let token = update_token(state, current.spec(), by);
        let deployment = Arc::make_mut(&mut state.deployments[name]);
        deployment.change_release(deployment.current, |record| record.applied_with = token);
    }

    if bundle.facts.edit.is_none() {
        hold_updates(state, name, false);
    }

    let uses = bundle.facts.variable_uses.clone();
    let running = &state.deployments[name].revision().bundle;
    if running.facts.variable_uses.clone() != uses {
        let deployment = Arc::make_mut(&mut state.deployments[name]);
        let revision = Arc::make_mut(&mut deployment.revisions[&deployment.current]);
        Arc::make_mut(&mut revision.bundle).take_files_of(bundle);
    }
}
