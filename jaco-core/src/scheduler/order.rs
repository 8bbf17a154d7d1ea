//! Decides whether an old replica stops before its replacement starts. See
//! `docs/concepts/rollouts.md`.

use crate::cluster::deployment::{Deployment, Phase};
use crate::cluster::kept_data::keeps_data;
use crate::cluster::state::ClusterState;
use crate::id::ServiceName;
use crate::manifest::spec::{
    DeploymentSpec, MountSource, Placement, ServiceKind, ServiceSpec, UpdateOrder,
};

/// The data that the replicas of a service have on their nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ReplicaData {
    None,
    /// Named volumes and binds, which two containers on one node can mount.
    Shareable,
    /// At least one volume without a name, which passes from one container to the next.
    Exclusive,
}

impl ReplicaData {
    /// Classifies a service by its spec, and by the volumes that its containers were seen to have.
    pub(super) fn of(deployment: &Deployment, name: &ServiceName, spec: &ServiceSpec) -> Self {
        let declares_unnamed = spec
            .container
            .mounts
            .iter()
            .any(|mount| mount.source == MountSource::Anonymous && spec.keeps(&mount.target));
        let mut replicas = deployment.replicas_of(name);

        if !spec.is_stateful() {
            Self::None
        } else if declares_unnamed || replicas.any(|replica| !replica.observed.volumes.is_empty()) {
            Self::Exclusive
        } else {
            Self::Shareable
        }
    }

    /// Accounts for volumes that only the image declares.
    pub(super) fn or_unnamed(self, keeps_data: bool) -> Self {
        if self == Self::None && keeps_data {
            Self::Exclusive
        } else {
            self
        }
    }
}

/// Returns the reason why old replicas stop first, or `None` if their replacements start first.
pub(super) fn stop_first_reason(
    spec: &ServiceSpec,
    order: Option<UpdateOrder>,
    data: ReplicaData,
) -> Option<&'static str> {
    let is_pinned = matches!(spec.placement, Placement::Hosts(_) | Placement::Global);

    match (order, data) {
        _ if spec.kind == ServiceKind::Job => Some("it is a job"),
        (Some(UpdateOrder::StopFirst), _) => Some("it sets `order: stop-first`"),
        _ if is_pinned => Some("its placement allows one replica on each node"),
        (_, ReplicaData::Exclusive) => Some("it has a volume without a name"),
        (None, ReplicaData::Shareable) => Some(
            "it has a volume; set `deploy.update_config.order: start-first` if two containers \
             can use it at once",
        ),
        (Some(UpdateOrder::StartFirst), _) | (None, ReplicaData::None) => None,
    }
}

/// Returns a notice for each running service that `spec` replaces with a gap, or with two
/// containers on one volume.
pub fn update_notices(state: &ClusterState, spec: &DeploymentSpec) -> Vec<String> {
    let Some(deployment) = state.deployments.get(&spec.name) else {
        return Vec::new();
    };

    let replaced = spec.services.iter().filter(|(name, service)| {
        let mut replicas = deployment.replicas_of(name);
        service.kind == ServiceKind::Service
            && replicas.any(|old| old.phase == Phase::Active && old.spec_hash != service.spec_hash)
    });

    let notices = replaced.filter_map(|(name, service)| {
        let data = ReplicaData::of(deployment, name, service)
            .or_unnamed(keeps_data(state, &spec.name, name, service));

        match stop_first_reason(service, service.update.order, data) {
            Some(reason) => Some(format!(
                "{name} stops before its replacement starts, because {reason}"
            )),
            None if data == ReplicaData::Shareable => Some(format!(
                "the old and the new container of {name} use its volumes at the same time, \
                 because it sets `order: start-first`"
            )),
            None => None,
        }
    });
    notices.collect()
}
