//! The volumes of a preview: their names, the backups that fill them, and their removal.

use std::collections::BTreeMap;

use crate::cluster::engine::{LocalVolume, VolumeCheck};
use crate::cluster::volume_copies::{CopyKind, Transfer, TransferStage, VolumeSnapshot};
use crate::cluster::{self, ClusterState};
use crate::error::Error;
use crate::id::{DeploymentKind, DeploymentName};
use crate::manifest::data_volumes::split_unnamed;
use crate::manifest::extras::PreviewPolicy;
use crate::manifest::spec::{DeploymentSpec, MountSource, VolumeSpec};
use crate::notice::Notice;
use crate::volumes::tasks::check_in;
use crate::volumes::transfers::plan_restore;

/// Separates the instance at the end of a volume's name.
const INSTANCE_MARK: &str = ".preview-";

/// Replaces every volume with a new, local one, whatever name or driver the files ask for.
pub(super) fn rename_volumes(spec: &mut DeploymentSpec, instance: u64) {
    for (key, volume) in &mut spec.volumes {
        let own = VolumeSpec::of(spec.name.as_str(), key);

        // A node derives the name of such a volume from its deployment and its key.
        if split_unnamed(key).is_some() {
            volume.engine_name = own.engine_name;
            continue;
        }

        *volume = VolumeSpec {
            is_file: volume.is_file,
            ..own
        };
        volume.engine_name += &format!("{INSTANCE_MARK}{instance}");
    }
}

/// Plans the restores of a new preview. Without a policy, each volume that has a backup gets it.
pub(super) fn transfers(
    state: &ClusterState,
    parent: &DeploymentSpec,
    policy: Option<&PreviewPolicy>,
    spec: &DeploymentSpec,
    notices: &mut Vec<Notice>,
) -> Result<Vec<Transfer>, Error> {
    let no_backup = |what: &str| {
        let name = &parent.name;
        let message = format!("{what} has no good backup; run `jaco backup create {name}` first");
        Error::invalid("data", message)
    };

    let mut snapshots = BTreeMap::new();
    // A bind with files gets those of the new commit.
    for (key, volume) in spec
        .volumes
        .iter()
        .filter(|(key, _)| !spec.has_project_files(key))
    {
        if let Some(data) = policy.and_then(|policy| policy.data.get(key)) {
            data.check_scrub(parent, key)?;
        }

        let is_wanted = policy.is_none_or(|policy| policy.data.contains_key(key));
        match newest_backup(state, parent, key).filter(|_| is_wanted) {
            Some(snapshot) => {
                notices.push(Notice::PreviewVolumeFilled {
                    key: key.to_string(),
                    at: snapshot.at,
                });
                snapshots.insert(volume.engine_name.clone(), snapshot.clone());
            }
            None if is_wanted && policy.is_some() => {
                return Err(no_backup(&format!("volume {key}")));
            }
            None if policy.is_none() && holds_data(parent, key) => {
                let message = format!(
                    "volume {key} has no good backup, so the rehearsal would miss its data; run \
                     `jaco backup create {}` first, or list its path under `disposable`",
                    parent.name
                );
                return Err(Error::invalid("data", message));
            }
            None => notices.push(Notice::PreviewVolumeEmpty {
                key: key.to_string(),
            }),
        }
    }
    if policy.is_none() && snapshots.is_empty() {
        return Err(no_backup(parent.name.as_str()));
    }

    restores(state, parent, spec, &snapshots)
}

/// Plans the restores of the parent's snapshots, which are listed by the volumes of `spec`.
pub(super) fn restores(
    state: &ClusterState,
    parent: &DeploymentSpec,
    spec: &DeploymentSpec,
    snapshots: &BTreeMap<String, VolumeSnapshot>,
) -> Result<Vec<Transfer>, Error> {
    let mut transfers = plan_restore(state, spec, snapshots, None)?;
    for transfer in &mut transfers {
        let sources = transfer.volumes.iter().filter_map(|(key, volume)| {
            Some((
                volume.engine_name.clone(),
                parent.volumes.get(key)?.engine_name.clone(),
            ))
        });
        transfer.sources = sources.collect();
    }
    Ok(transfers)
}

/// Returns true if a service mounts the volume at a path that is not `disposable`.
fn holds_data(spec: &DeploymentSpec, key: &str) -> bool {
    spec.mounting(key).any(|(_, service)| {
        service.container.mounts.iter().any(|mount| {
            matches!(&mount.source, MountSource::Volume { key: own, .. } if own == key)
                && service.keeps(&mount.target)
        })
    })
}

/// Returns a notice for each volume of `previews.data` that a later commit adds.
pub(super) fn late_volumes(
    state: &ClusterState,
    policy: &PreviewPolicy,
    spec: &DeploymentSpec,
) -> Vec<Notice> {
    let old = state.deployments.get(&spec.name);

    spec.volumes
        .keys()
        .filter(|key| policy.data.contains_key(*key))
        .filter(|key| old.is_some_and(|old| !old.spec().volumes.contains_key(*key)))
        .map(|key| Notice::PreviewVolumeNotReset {
            key: key.to_string(),
        })
        .collect()
}

fn newest_backup<'a>(
    state: &'a ClusterState,
    parent: &DeploymentSpec,
    key: &str,
) -> Option<&'a VolumeSnapshot> {
    let volume = &parent.volumes.get(key)?.engine_name;
    let record = state.volume_copies.record(&parent.name, volume)?;

    if record.failures.contains_key(&CopyKind::Test) {
        record.tested.as_ref()
    } else {
        record.backup.as_ref()
    }
}

/// Returns the commands that must succeed before a transfer ends, each with the Docker name of its
/// volume. They come from the parent, as do their images, and must run on an empty volume.
///
/// # Errors
///
/// `validation_failed` if the parent no longer lists one of the volumes, or scrubs only a part.
pub fn scrubs(
    state: &ClusterState,
    transfer: &Transfer,
) -> Result<Vec<(String, VolumeCheck)>, Error> {
    let Some(source) = scrubbing_source(transfer) else {
        return Ok(Vec::new());
    };

    let withdrawn = || Error::invalid("data", "`previews.data` no longer lists the volume");
    let parent = state
        .deployments
        .get(&source)
        .filter(|source| !source.deleting);
    let parent = parent.ok_or_else(withdrawn)?.spec();
    let policy = parent.previews.as_ref().ok_or_else(withdrawn)?;

    let mut scrubs = Vec::new();
    for (key, volume) in &transfer.volumes {
        if !transfer.snapshots.contains_key(&volume.engine_name) {
            continue;
        }

        let data = policy.data.get(key).ok_or_else(withdrawn)?;
        data.check_scrub(parent, key)?;
        if !data.scrub.is_empty() {
            let service = data.scrub_service(parent, key).ok_or_else(withdrawn)?;
            let mut scrub = check_in(service, key, &data.scrub);
            // Docker cannot mount a subpath of an empty volume.
            scrub.mounts.retain(|(_, subpath)| subpath.is_none());
            scrubs.push((volume.engine_name.clone(), scrub));
        }
    }
    Ok(scrubs)
}

/// Returns the `scrub_from` paths of a transfer, by the Docker name of the volume. These volumes
/// must not get their snapshot: it goes to a scratch volume, which only the scrub mounts.
pub fn scrub_sources(state: &ClusterState, transfer: &Transfer) -> BTreeMap<String, String> {
    let Some(policy) = scrubbing_source(transfer)
        .and_then(|source| state.deployments.get(&source))
        .and_then(|parent| parent.spec().previews.as_ref())
    else {
        return BTreeMap::new();
    };

    transfer
        .volumes
        .iter()
        .filter(|(_, volume)| transfer.snapshots.contains_key(&volume.engine_name))
        .filter_map(|(key, volume)| {
            let path = policy.data.get(key)?.scrub_from.clone()?;
            Some((volume.engine_name.clone(), path))
        })
        .collect()
}

/// Returns the deployment whose rules apply to the data that the current stage of a transfer reads.
fn scrubbing_source(transfer: &Transfer) -> Option<DeploymentName> {
    let name = &transfer.deployment;

    match &transfer.origin {
        Some(origin) => (transfer.stage == TransferStage::Sending).then(|| origin.clone()),
        None => name
            .parent()
            .filter(|_| name.kind() == DeploymentKind::Preview),
    }
}

/// Returns true for a volume of a preview that has ended. `state` must have been read after the
/// volume was listed.
pub fn is_orphan(state: &ClusterState, volume: &LocalVolume) -> bool {
    let name = &volume.deployment;
    let own = volume.name.rsplit_once(INSTANCE_MARK);
    let own: Option<u64> = own.and_then(|(_, instance)| instance.parse().ok());
    let is_of_earlier = own
        .zip(cluster::queries::previews::instance(state, name))
        .is_some_and(|(own, current)| own != current);

    name.is_preview() && (is_of_earlier || !state.deployments.contains_key(name))
}
