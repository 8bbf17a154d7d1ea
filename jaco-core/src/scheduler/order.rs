//! Explains which services stop before their replacement starts. See `docs/concepts/rollouts.md`.

use std::sync::Arc;

use crate::cluster::deployment::Phase;
use crate::cluster::files::bind;
use crate::cluster::state::ClusterState;
use crate::manifest::spec::{DeploymentSpec, ServiceKind};
use crate::notice::Notice;

/// Returns a notice for each running service that `spec` replaces with a gap, or with two
/// containers on one volume.
pub fn update_notices(state: &ClusterState, spec: &DeploymentSpec) -> Vec<Notice> {
    let Some(deployment) = state.deployments.get(&spec.name) else {
        return Vec::new();
    };

    let replaced = spec.services.iter().filter(|(name, service)| {
        let mut replicas = deployment.replicas_of(name);
        service.kind == ServiceKind::Service
            && service.conversion_steps().is_empty()
            && replicas.any(|old| old.phase == Phase::Active && old.spec_hash != service.spec_hash)
    });

    let notices = replaced.filter_map(|(name, service)| {
        match service.stop_first_reason(service.update.order, service.has_unnamed_volume()) {
            Some(reason) => Some(Notice::StopsFirst {
                name: name.clone(),
                reason: reason.to_string(),
            }),
            None => service
                .is_stateful()
                .then(|| Notice::StartsFirstOnVolume { name: name.clone() }),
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
        let may_be_skipped = deployment.is_overtaken(name)
            && old.is_some_and(|old| old.container.image == service.container.image);

        !service.pre_start.is_empty()
            && !may_be_skipped
            && deployment.replicas_of(name).any(|old| old.is_serving())
            && spec.changes_service(deployment.spec(), name)
    });
    let notices = changed.map(|(name, service)| {
        if !service.conversion_steps().is_empty() {
            Notice::DownForConversion { name: name.clone() }
        } else if spec.stops_for_pre_start(service) {
            Notice::DownForPreStart { name: name.clone() }
        } else {
            Notice::PreStartWhileServing { name: name.clone() }
        }
    });

    notices.collect()
}
