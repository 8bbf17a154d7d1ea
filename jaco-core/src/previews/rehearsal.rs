//! Finds the parts of an update that a rehearsal does not reproduce.

use super::confine::is_unchanged;
use crate::manifest::spec::{DeploymentSpec, ServiceKind};

/// Returns a mistake for each volume that would have other data in production than in the copy,
/// which matches volumes by their keys. Call this before the volumes get the names of the copy.
pub(super) fn renamed_volumes(spec: &DeploymentSpec, parent: &DeploymentSpec) -> Vec<String> {
    let renamed = spec
        .volumes
        .iter()
        .filter(|(key, new)| match parent.volumes.get(*key) {
            Some(old) => old.engine_name != new.engine_name,
            None => parent
                .volumes
                .values()
                .any(|old| old.engine_name == new.engine_name),
        });

    renamed
        .map(|(key, _)| {
            format!("volume {key} changes its key or `name`, which cannot be rehearsed")
        })
        .collect()
}

/// Returns notices about new volumes, and about services that the rehearsal may stop too early.
pub(super) fn notices(spec: &DeploymentSpec, parent: &DeploymentSpec) -> Vec<String> {
    let new_volumes = spec
        .volumes
        .keys()
        .filter(|key| !parent.volumes.contains_key(*key))
        .map(|key| format!("volume {key} is new, and starts empty"));

    let not_awaited = spec
        .services
        .iter()
        .filter(|(_, service)| service.kind != ServiceKind::Job && service.may_complete())
        .filter(|(name, service)| !is_unchanged(parent, name, service))
        .map(|(name, _)| {
            format!(
                "the end of {name} is not awaited; if it is a migration, give it \
                 `deploy.mode: replicated-job`"
            )
        });

    new_volumes.chain(not_awaited).collect()
}
