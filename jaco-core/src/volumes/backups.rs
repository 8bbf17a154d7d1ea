//! Rules that keep a backup from displacing good ones, and that bound its commands.

use std::collections::BTreeSet;
use std::time::Duration;

use super::OwnedVolume;
use super::snapshots::Retention;
use super::store::{StoreContents, StoreRequest, StoreSettings};
use super::tasks::CopyTask;
use crate::cluster::ClusterState;
use crate::cluster::queries::lost_volumes::display_key;
use crate::cluster::volume_copies::{CopyKind, CopyStep, TransferKind, VolumeSnapshot};
use crate::error::Error;
use crate::manifest::spec::DeploymentSpec;
use crate::manifest::volume_policy::COMMAND_TIMEOUT;
use crate::notice::Notice;
use crate::shell::Suggestion;

/// The contents that the repository of a volume must have before a backup is written to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExpectedRepository {
    /// It must exist, because the state records a backup in it.
    Existing,
    /// It must have no backups. They would be those of an earlier volume of this name, and backups
    /// of the new one, which is probably empty, would displace them.
    Unused,
    /// An operator has asked for this backup, or has restored the volume from the repository.
    Any,
}

impl ExpectedRepository {
    /// Returns the expectation for a volume.
    pub fn of(state: &ClusterState, (deployment, volume): &OwnedVolume) -> Self {
        let Some(record) = state.volume_copies.record(deployment, volume) else {
            return Self::Unused;
        };
        let arrival = record.arrival.as_ref();
        let was_restored = arrival.is_some_and(|arrival| {
            arrival.kind == TransferKind::Restore && arrival.data_at.is_some()
        });

        if record.backup.is_some() {
            Self::Existing
        } else if record.requested.is_some() || was_restored {
            Self::Any
        } else {
            Self::Unused
        }
    }
}

/// Returns the volumes that the state records a backup of.
pub fn recorded(state: &ClusterState) -> Vec<OwnedVolume> {
    let mut recorded = Vec::new();
    for (deployment, records) in &state.volume_copies.records {
        let backed_up = records.iter().filter(|(_, record)| record.backup.is_some());
        recorded.extend(backed_up.map(|(volume, _)| (deployment.clone(), volume.clone())));
    }
    recorded
}

/// Returns the volumes that have a `backup`, and that the store should have one of.
pub fn relied_on(state: &ClusterState) -> BTreeSet<OwnedVolume> {
    let is_scheduled = |(name, volume): &OwnedVolume| {
        state.deployments.get(name).is_some_and(|deployment| {
            let spec = deployment.spec();
            state
                .backup_policy(spec, display_key(spec, volume))
                .is_some()
        })
    };

    recorded(state).into_iter().filter(is_scheduled).collect()
}

/// Returns the requests that fill a store, if it is empty and replaces the current one.
///
/// # Errors
///
/// `validation_failed` while a restore reads from the current store, or while requested backups
/// write to a store that is to get a new password.
pub fn plan_refill(
    state: &ClusterState,
    request: &StoreRequest,
    contents: StoreContents,
) -> Result<Vec<CopyStep>, Error> {
    let copies = &state.volume_copies;
    let is_replaced = copies.store.is_some() && (request.is_new || !request.is_current(state));
    if !is_replaced || contents != StoreContents::Empty {
        return Ok(Vec::new());
    }

    if copies
        .transfers
        .values()
        .any(|transfer| transfer.kind == TransferKind::Restore)
    {
        let message = "a restore needs the current store; wait for it, or run `jaco volume cancel`";
        return Err(Error::invalid("destination", message));
    }

    // Such a backup would create its repository with the old password.
    let mut records = copies.records.values().flatten();
    if request.is_current(state)
        && records.any(|(_, record)| {
            record.requested > record.answered && !record.failures.contains_key(&CopyKind::Backup)
        })
    {
        let message = "backups to this store are running; to save its password, leave out --new";
        return Err(Error::invalid("destination", message));
    }

    let requests = state.deployments.iter().filter_map(|(name, deployment)| {
        let spec = deployment.spec();
        let volumes: BTreeSet<String> = backed_up(state, spec)
            .filter(|volume| {
                state.holders(name, volume).next().is_some()
                    && state.loss(name, volume).is_none()
                    && copies.record(name, volume).is_some()
            })
            .cloned()
            .collect();

        (!volumes.is_empty() && name.is_ordinary()).then(|| CopyStep::Request {
            deployment: name.clone(),
            volumes,
        })
    });
    Ok(requests.collect())
}

/// Returns the volumes that an apply of `spec` would create empty, and back up.
pub fn starting_empty(state: &ClusterState, spec: &DeploymentSpec) -> Vec<OwnedVolume> {
    backed_up(state, spec)
        .filter(|name| {
            state.holders(&spec.name, name).next().is_none()
                && state.loss(&spec.name, name).is_none()
        })
        .map(|name| (spec.name.clone(), name.clone()))
        .collect()
}

/// Returns the Docker names of the volumes that get backups.
fn backed_up<'a>(
    state: &'a ClusterState,
    spec: &'a DeploymentSpec,
) -> impl Iterator<Item = &'a String> {
    spec.volumes
        .iter()
        .filter(|(key, _)| state.backup_policy(spec, key).is_some())
        .map(|(_, volume)| &volume.engine_name)
}

/// Returns the message for a volume whose repository has the backups of an earlier one.
pub fn earlier_backups(spec: &DeploymentSpec, volume: &str) -> Notice {
    let target = format!("{}/{}", spec.name, display_key(spec, volume));
    Notice::EarlierBackups {
        restore: Suggestion::new("jaco backup restore").arg(&target),
        create: Suggestion::new("jaco backup create").arg(&target),
        target,
    }
}

/// Returns the IDs to remove from the store after `new` was taken.
pub fn expired(
    retention: &Retention,
    settings: &StoreSettings,
    all: &[VolumeSnapshot],
    new: &VolumeSnapshot,
) -> Vec<String> {
    let min_age = Duration::from_secs(settings.min_age_seconds);
    let is_protected = |id: &String| {
        let mut all = all.iter();
        all.any(|snapshot| snapshot.id == *id && new.at.since(snapshot.at) < min_age)
    };

    let mut expired = retention.expired(all, new);
    expired.retain(|id| !is_protected(id));
    expired
}

/// Returns true if the removal of `count` backups belongs in the audit log. A schedule removes one
/// with each backup.
pub fn is_notable_removal(state: &ClusterState, id: &OwnedVolume, count: usize) -> bool {
    let record = state.volume_copies.record(&id.0, &id.1);
    let is_requested = record.is_some_and(|record| record.requested.is_some());

    count > 1 || count == 1 && is_requested
}

/// Returns the maximum run time of each `before`, `after` and `check` command of a task.
pub fn command_timeout(state: &ClusterState, task: &CopyTask) -> Duration {
    let deployment = state.deployments.get(&task.deployment);
    let services = deployment
        .into_iter()
        .flat_map(|deployment| deployment.spec().services.values());

    let timeouts = services.flat_map(|service| &service.backup_timeouts);
    let own = timeouts.filter(|(key, _)| task.volumes.contains_key(*key));
    own.map(|(_, timeout)| *timeout)
        .max()
        .unwrap_or(COMMAND_TIMEOUT)
}
