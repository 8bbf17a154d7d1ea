//! Requests the snapshot before an update, and follows it or the restore that undoes the update.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::copy_records::change;
use super::migrations;
use crate::access::decide::events;
use crate::cluster::audit::EventType;
use crate::cluster::deployment::{Deployment, Replica, RevisionCause};
use crate::cluster::state::ClusterState;
use crate::cluster::update::{DataStage, HookRun};
use crate::cluster::volume_copies::{CopyKind, Transfer, TransferStage, VolumeSnapshot};
use crate::cluster::volumes::InstanceState;
use crate::error::{Error, ErrorCode, ErrorKind};
use crate::id::{DeploymentName, HookKind, Identity, ServiceName};
use crate::manifest::spec::{DeploymentSpec, ServiceKind};
use crate::placement::volume_group::VolumeGroup;

/// Number of snapshots of updates that retention distinguishes from scheduled backups.
const KNOWN_SNAPSHOTS: usize = 512;

/// Returns the data stage of a new revision, and requests its snapshots.
pub(crate) fn begin(
    state: &mut ClusterState,
    deployment: &Deployment,
    previous: &Deployment,
    hooks: &[HookRun],
) -> Result<Option<DataStage>, Error> {
    let spec = deployment.spec();
    let is_restore = deployment.revision().cause == RevisionCause::Restore;
    let is_replacement =
        deployment.revision().is_update() || deployment.is_rolled_back() || is_restore;
    if is_replacement && let Some(partial) = previous.partial_restore() {
        return Err(partial.refusal(&spec.name));
    }

    let base = match previous
        .update()
        .data
        .clone()
        .filter(|data| data.open_stage().is_some())
    {
        Some(data) if data.is_restore && data.is_running() && is_replacement => {
            let message = "data is still being restored; see `jaco volume status`";
            return Err(Error::new(ErrorCode::ValidationFailed, message)
                .of_kind(ErrorKind::TransferRunning)
                .with("field", "data"));
        }
        Some(mut data) if !is_replacement => {
            data.held.extend(changed_services(spec, previous.spec()));
            return Ok(Some(data));
        }
        // The previous revision never started, so the data is still that of its base.
        Some(data) if !data.is_restore => previous.revisions.get(&data.base),
        _ => None,
    };
    let base = base.unwrap_or(previous.revision());

    let has_new_step = hooks
        .iter()
        .any(|run| run.kind == HookKind::PreStart && run.number > previous.last_one_off);
    let is_midway = !is_replacement && !previous.update().has_passed();
    let pending = saved_volumes(state, spec);
    let is_going_back = deployment.is_rolled_back()
        && deployment.release().release <= previous.release().release
        && spec
            .migration_jobs()
            .all(|job| deployment.has_migration(job));
    let is_risky = has_new_step || !is_going_back && may_convert_data(state, spec, &base.spec);
    // A restore saves the data that it replaces.
    if pending.is_empty() || is_midway || is_restore || !is_risky {
        return Ok(None);
    }

    Ok(Some(DataStage {
        base: base.number,
        held: changed_services(spec, &base.spec),
        ..request(state, deployment, pending)
    }))
}

/// Returns the data stage of a first revision whose volumes have outlived a deletion.
pub(crate) fn begin_after_deletion(
    state: &mut ClusterState,
    deployment: &Deployment,
    hooks: &[HookRun],
) -> Option<DataStage> {
    let spec = deployment.spec();
    let base = deployment
        .previous()
        .filter(|_| deployment.has_ever_served());

    let mut pending = saved_volumes(state, spec);
    pending.retain(|volume| {
        let record = state.volume_copies.record(&spec.name, volume);

        (base.is_some() || record.is_some_and(|record| record.backup.is_some()))
            && state.loss(&spec.name, volume).is_none()
            && state.volume_copies.transfer(&spec.name, volume).is_none()
    });
    let is_risky = hooks.iter().any(|run| run.kind == HookKind::PreStart)
        || base.is_none_or(|base| may_convert_data(state, spec, &deployment.revisions[&base].spec));

    (is_risky && deployment.revision().is_update() && !pending.is_empty()).then(|| DataStage {
        base: base.unwrap_or_default(),
        held: spec.services.keys().cloned().collect(),
        ..request(state, deployment, pending)
    })
}

fn request(
    state: &mut ClusterState,
    deployment: &Deployment,
    pending: BTreeSet<String>,
) -> DataStage {
    let index = state.index;
    for volume in &pending {
        change(state, &deployment.name, volume, |record| {
            record.requested = Some(index);
            record.failures.remove(&CopyKind::Backup);
        });
    }

    DataStage {
        revision: deployment.current,
        index,
        pending,
        ..DataStage::default()
    }
}

/// Lets the current revision continue without the snapshot that it waits for. The backup stays
/// requested, and counts as a scheduled one.
pub(crate) fn skip_snapshot(state: &mut ClusterState, by: &Identity, name: &DeploymentName) {
    let data = state.deployments[name].update().data.as_ref();
    let Some(data) = data.filter(|data| !data.is_restore && data.is_running()) else {
        return;
    };

    let volumes = Vec::from_iter(data.pending.clone()).join(", ");
    let payload: &[(&str, &dyn std::fmt::Display)] = &[
        ("deployment", name),
        ("volumes", &volumes),
        ("outcome", &"skipped"),
    ];
    events::record(state, by, EventType::VolumeBackup, payload);

    let deployment = Arc::make_mut(&mut state.deployments[name]);
    deployment.ground = state.index;
    deployment.change_update(deployment.current, |record| {
        record.data = None;
        record.passed_at = state.clock;
    });
}

pub(crate) fn changed_services(
    new: &DeploymentSpec,
    old: &DeploymentSpec,
) -> BTreeSet<ServiceName> {
    let services = new.services.keys();

    services
        .filter(|name| new.changes_service(old, name))
        .cloned()
        .collect()
}

/// Returns true if a job runs again, or a service with data gets another image.
fn may_convert_data(state: &ClusterState, new: &DeploymentSpec, old: &DeploymentSpec) -> bool {
    new.services.iter().any(|(name, service)| {
        let old_image = old.services.get(name).map(|old| old.container.reference());

        match service.kind {
            ServiceKind::Job => service.replicas > 0 && new.changes_service(old, name),
            ServiceKind::Service => {
                service
                    .volume_keys()
                    .any(|key| state.saves_before_update(new, key))
                    && old_image != Some(service.container.reference())
            }
        }
    })
}

/// Returns the Docker names of the existing volumes that `on_update` covers.
pub(crate) fn saved_volumes(state: &ClusterState, spec: &DeploymentSpec) -> BTreeSet<String> {
    VolumeGroup::all(spec)
        .iter()
        .flat_map(|group| &group.volumes)
        .filter(|(key, _)| state.saves_before_update(spec, key))
        .map(|(_, volume)| volume.engine_name.clone())
        .filter(|volume| {
            state.holders(&spec.name, volume).any(|node| {
                // After a mistyped image, no container has had the volume yet.
                state.instance(&spec.name, volume, node) != Some(InstanceState::Planned)
            })
        })
        .collect()
}

/// Records a backup that began at `index`, if the current revision waits for it.
pub(super) fn after_backup(
    state: &mut ClusterState,
    name: &DeploymentName,
    snapshots: &BTreeMap<String, VolumeSnapshot>,
    index: u64,
) {
    advance(state, name, |data| {
        for (volume, snapshot) in snapshots {
            if !data.is_restore && index >= data.index && data.pending.remove(volume) {
                data.snapshots.insert(volume.clone(), snapshot.clone());
            }
        }
    });
}

pub(super) fn after_failed_backup(
    state: &mut ClusterState,
    name: &DeploymentName,
    volumes: &BTreeSet<String>,
    reason: &str,
) {
    advance(state, name, |data| {
        let awaited = Vec::from_iter(data.pending.intersection(volumes).cloned());
        if !data.is_restore && !awaited.is_empty() {
            data.failure = Some(format!("{}: {reason:.1000}", awaited.join(", ")));
        }
    });
}

/// Records that a transfer has written to its volumes, or can no longer be kept from it.
fn record_overwrite(state: &mut ClusterState, transfer: &Transfer) {
    advance(state, &transfer.deployment, |data| {
        data.overwritten.extend(transfer.names().map(str::to_owned));
    });
    migrations::take_marks(state, transfer);

    // No later version fits this data, so a failed rollout has nothing to return to.
    if let Some(deployment) = state
        .deployments
        .get_mut(&transfer.deployment)
        .map(Arc::make_mut)
    {
        deployment.ran_whole = None;
        for rollout in deployment.rollouts.values_mut() {
            rollout.from = 0;
        }
    }
}

/// Records that a transfer has completed.
pub(super) fn after_transfer(state: &mut ClusterState, transfer: &Transfer) {
    if restore_of(state, transfer).is_none() {
        return;
    }

    record_overwrite(state, transfer);
    advance(state, &transfer.deployment, |data| {
        data.pending
            .retain(|volume| transfer.names().all(|name| name != volume));
    });
}

/// Records that a transfer was abandoned. Returns the other transfers of its rollback that must be
/// abandoned too, since the newer version may now return.
pub(super) fn after_failed_transfer(
    state: &mut ClusterState,
    failed: &Transfer,
    reason: &str,
) -> Vec<u64> {
    if restore_of(state, failed).is_none() {
        return Vec::new();
    }

    let (others, writing): (Vec<_>, Vec<_>) = state
        .volume_copies
        .transfers
        .clone()
        .into_iter()
        .filter(|(_, other)| {
            other.deployment == failed.deployment && restore_of(state, other).is_some()
        })
        .partition(|(_, other)| other.stage < TransferStage::Finishing);
    for (_, other) in &writing {
        record_overwrite(state, other);
    }

    advance(state, &failed.deployment, |data| {
        let mut failure = reason.to_owned();
        if !data.overwritten.is_empty() {
            let replaced = Vec::from_iter(data.overwritten.clone()).join(", ");
            failure += &format!("; only {replaced} went back");
        }
        data.failure = Some(failure);
    });
    others.into_iter().map(|(id, _)| id).collect()
}

/// Returns the replicas of the version that a transfer undoes. They must not see the old data.
pub(super) fn undone_replicas(state: &ClusterState, transfer: &Transfer) -> Vec<Arc<Replica>> {
    if restore_of(state, transfer).is_none() {
        return Vec::new();
    }

    let deployment = &state.deployments[&transfer.deployment];
    let replicas = deployment.replicas.values();
    replicas
        .filter(|replica| !deployment.is_up_to_date(replica))
        .cloned()
        .collect()
}

/// Returns the stage that a transfer is part of.
pub(super) fn restore_of(state: &ClusterState, transfer: &Transfer) -> Option<DataStage> {
    let data = state
        .deployments
        .get(&transfer.deployment)?
        .update()
        .data
        .clone()?;
    let is_awaited = transfer.names().any(|name| data.pending.contains(name));

    (data.is_restore && data.is_running() && is_awaited).then_some(data)
}

/// Changes the data stage of the current revision, if it is running.
fn advance(state: &mut ClusterState, name: &DeploymentName, change: impl FnOnce(&mut DataStage)) {
    let Some(deployment) = state.deployments.get_mut(name) else {
        return;
    };
    let Some(mut data) = deployment
        .update()
        .data
        .clone()
        .filter(DataStage::is_running)
    else {
        return;
    };
    change(&mut data);

    let deployment = Arc::make_mut(deployment);
    deployment.ground = state.index;
    deployment.change_update(deployment.current, |record| {
        let ids = &mut record.snapshot_ids;
        // Without a revision to belong to, a snapshot counts as a scheduled one.
        for snapshot in data.snapshots.values().filter(|_| data.base > 0) {
            let id = format!("{:.12}", snapshot.id);
            if !ids.contains(&id) {
                ids.push(id);
            }
        }
        ids.drain(..ids.len().saturating_sub(KNOWN_SNAPSHOTS));

        record.data = Some(data);
        record.passed_at = state.clock;
    });
}
