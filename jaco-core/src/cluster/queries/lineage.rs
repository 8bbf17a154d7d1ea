//! Finds the replicas that have an identity, and their host names.

use std::collections::BTreeMap;

use super::kept_data::keeps_data;
use crate::cluster::deployment::{Deployment, Replica};
use crate::cluster::lineage::LineageRecord;
use crate::cluster::state::ClusterState;

use crate::id::{DeploymentName, ReplicaId, ServiceName};
use crate::manifest::spec::{Placement, ServiceKind};

impl LineageRecord {
    pub(crate) fn of(state: &ClusterState, name: &DeploymentName) -> Self {
        state.lineage.get(name).cloned().unwrap_or_default()
    }

    /// Returns the lasting name of each service's first replica, also of a stopped one.
    pub(crate) fn hostnames(
        &self,
        state: &ClusterState,
        deployment: &Deployment,
    ) -> BTreeMap<ServiceName, String> {
        let stopped = self.vacant.iter().map(|vacant| {
            let name = self.name_of(&deployment.name, &vacant.service, vacant.origin);
            (vacant.service.clone(), name)
        });
        let placed = deployment
            .replicas
            .values()
            .rev()
            .filter(|replica| has_identity(state, deployment, replica))
            .map(|replica| (replica.service.clone(), self.hostname(replica)));

        stopped.chain(placed).collect()
    }

    /// Returns the lasting name of each replica that has one.
    pub(crate) fn replica_hostnames(
        &self,
        state: &ClusterState,
        deployment: &Deployment,
    ) -> BTreeMap<ReplicaId, String> {
        deployment
            .replicas
            .values()
            .filter(|replica| has_identity(state, deployment, replica))
            .map(|replica| (replica.id.clone(), self.hostname(replica)))
            .collect()
    }
}

/// Returns true for a service with several replicas, of which each has its own data.
pub(crate) fn has_distinct_replicas(deployment: &Deployment, name: &ServiceName) -> bool {
    let spec = deployment.spec();

    spec.services.get(name).is_some_and(|service| {
        let has_unnamed = service.has_unnamed_volume();

        service.replicas > 1
            && service.placement != Placement::Global
            && service
                .stop_first_reason(service.update.order, has_unnamed)
                .is_some()
            && (has_unnamed || spec.has_data_per_replica(service))
    })
}

/// Returns true for a replica whose identity outlives it.
pub(crate) fn has_identity(
    state: &ClusterState,
    deployment: &Deployment,
    replica: &Replica,
) -> bool {
    !replica.service.is_one_off()
        && deployment.service_of(replica).is_some_and(|service| {
            service.kind == ServiceKind::Service && keeps_data(state, &deployment.name, service)
        })
}
