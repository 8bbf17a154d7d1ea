//! Explains which services stop before their replacement starts. See `docs/concepts/rollouts.md`.

use std::sync::Arc;

use crate::cluster::deployment::{Deployment, Phase};
use crate::cluster::files::bind;
use crate::cluster::queries::kept_data::keeps_data;
use crate::cluster::state::ClusterState;
use crate::cluster::written_binds;
use crate::id::ServiceName;
use crate::manifest::spec::{DeploymentSpec, ServiceKind, ServiceSpec};
use crate::notice::Notice;

/// Returns true if a service keeps an anonymous volume, by its spec or by its containers.
pub(super) fn has_unnamed_volume(
    deployment: &Deployment,
    name: &ServiceName,
    spec: &ServiceSpec,
) -> bool {
    let replicas = deployment.replicas_of(name);
    let mut seen = replicas.flat_map(|replica| &replica.observed.volumes);

    spec.declares_unnamed_volume() || seen.any(|path| spec.keeps(path))
}

/// Returns the path of a copy that must not get a second writer, even before its first write.
///
/// Many programs read their state at the start and save it when they stop. A replacement that
/// started earlier would later overwrite that state with the old one. Files that ask for several
/// replicas, a canary or an order have settled the question.
pub(super) fn exclusive_copy(
    deployment: &Deployment,
    name: &ServiceName,
    spec: &ServiceSpec,
) -> Option<String> {
    if spec.replicas > 1 || spec.update.order.is_some() {
        return None;
    }

    let mut copies = written_binds::lasting(&deployment.revision().bundle, name, spec);
    spec.container
        .mounts
        .iter()
        .filter(|mount| !mount.read_only && written_binds::is_copy(mount))
        .find_map(|mount| copies.remove(&mount.target))
        .filter(|_| spec.rollout.canary.is_none())
}

/// Returns a notice for each running service that `spec` replaces with a gap, or with two
/// containers on one volume.
pub fn update_notices(state: &ClusterState, spec: &DeploymentSpec) -> Vec<Notice> {
    let Some(deployment) = state.deployments.get(&spec.name) else {
        return Vec::new();
    };

    let replaced = spec.services.iter().filter(|(name, service)| {
        let mut replicas = deployment.replicas_of(name);
        service.kind == ServiceKind::Service
            && replicas.any(|old| old.phase == Phase::Active && old.spec_hash != service.spec_hash)
    });

    let notices = replaced.filter_map(|(name, service)| {
        let volumes = state.volumes.get(&spec.name);
        let written = written_binds::of_service(volumes, deployment, (name, service));
        if let Some(bind) = written.first().filter(|_| !service.is_stateful()) {
            return Some(Notice::StopsFirst {
                name: name.clone(),
                reason: format!("{} has been written", bind.path),
            });
        }

        let is_unnamed = has_unnamed_volume(deployment, name, service)
            || !service.is_stateful() && keeps_data(state, &spec.name, name, service);

        match service.stop_first_reason(service.update.order, is_unnamed) {
            Some(reason) => Some(Notice::StopsFirst {
                name: name.clone(),
                reason: reason.to_string(),
            }),
            None if service.is_stateful() => {
                Some(Notice::StartsFirstOnVolume { name: name.clone() })
            }
            None => {
                exclusive_copy(deployment, name, service).map(|path| Notice::StopsFirstForBind {
                    name: name.clone(),
                    path: path.to_string(),
                })
            }
        }
    });
    notices.chain(stage_notices(state, spec)).collect()
}

/// Returns a notice for each `pre_start` that `spec` runs for an existing service.
pub(crate) fn stage_notices(state: &ClusterState, spec: &DeploymentSpec) -> Vec<Notice> {
    let (Some(deployment), Ok(spec)) = (
        state.deployments.get(&spec.name),
        bind(&state.files, &Arc::new(spec.clone())),
    ) else {
        return Vec::new();
    };

    let changed = spec.services.iter().filter(|(name, service)| {
        let old = deployment.spec().services.get(*name);
        let may_be_skipped = deployment.release().overtaken.contains(*name)
            && old.is_some_and(|old| old.container.image == service.container.image);

        !service.pre_start.is_empty()
            && !may_be_skipped
            && deployment.replicas_of(name).any(|old| old.is_serving())
            && spec.changes_service(deployment.spec(), name)
    });
    let notices = changed.map(|(name, service)| {
        if spec.stops_for_pre_start(service) {
            Notice::DownForPreStart { name: name.clone() }
        } else {
            Notice::PreStartWhileServing { name: name.clone() }
        }
    });

    notices.collect()
}
