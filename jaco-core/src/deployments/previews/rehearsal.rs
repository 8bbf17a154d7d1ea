//! Finds the parts of an update that a rehearsal does not reproduce.

use std::collections::BTreeSet;

use super::confine::is_unchanged;
use crate::manifest::data_volumes::split_unnamed;
use crate::manifest::spec::{DeploymentSpec, MountSource, RestartCondition, ServiceKind};
use crate::notice::Notice;

/// Returns a mistake for each volume that takes the place of another: production or the copy would
/// start without its data. Call this before the volumes get the names of the copy.
pub(super) fn renamed_volumes(spec: &DeploymentSpec, parent: &DeploymentSpec) -> Vec<String> {
    let successors = successors(spec, parent);
    let renamed = spec
        .volumes
        .iter()
        .filter(|(key, _)| !spec.has_project_files(key) && split_unnamed(key).is_none())
        .filter(|(key, new)| match parent.volumes.get(*key) {
            Some(old) => old.engine_name != new.engine_name,
            None if successors.contains(key.as_str()) => true,
            None => parent
                .volumes
                .values()
                .any(|old| old.engine_name == new.engine_name),
        });

    renamed
        .map(|(key, _)| {
            format!(
                "volume {key} changes its key or `name`, which cannot be rehearsed; \
                 keep both as they are in production"
            )
        })
        .collect()
}

/// Returns the volumes that are mounted at the path of a volume that the update no longer mounts.
fn successors<'a>(spec: &'a DeploymentSpec, parent: &DeploymentSpec) -> BTreeSet<&'a str> {
    let mounted: BTreeSet<&str> = volume_mounts(spec).map(|(key, _)| key).collect();
    let vacated: BTreeSet<&str> = volume_mounts(parent)
        .filter(|(key, _)| !mounted.contains(key))
        .map(|(_, path)| path)
        .collect();

    volume_mounts(spec)
        .filter(|(_, path)| vacated.contains(path))
        .map(|(key, _)| key)
        .collect()
}

/// Returns the key and the path in the container of each mounted volume.
fn volume_mounts(spec: &DeploymentSpec) -> impl Iterator<Item = (&str, &str)> {
    spec.services
        .values()
        .flat_map(|service| &service.container.mounts)
        .filter_map(|mount| match &mount.source {
            MountSource::Volume { key, .. } => Some((key.as_str(), mount.target.as_str())),
            _ => None,
        })
}

/// Returns notices about new volumes, and about services that the rehearsal may stop too early.
pub(super) fn notices(spec: &DeploymentSpec, parent: &DeploymentSpec) -> Vec<Notice> {
    let new_volumes = spec
        .volumes
        .keys()
        .filter(|key| !parent.volumes.contains_key(*key) && !spec.has_project_files(key))
        .map(|key| Notice::RehearsalVolumeEmpty {
            key: key.to_string(),
        });

    let not_awaited = spec
        .services
        .iter()
        .filter(|(_, service)| {
            service.kind != ServiceKind::Job && service.restart.condition == RestartCondition::Never
        })
        .filter(|(name, service)| !is_unchanged(parent, name, service))
        .map(|(name, _)| Notice::RehearsalNotAwaited { name: name.clone() });

    new_volumes.chain(not_awaited).collect()
}
