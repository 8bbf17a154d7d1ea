use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use serde::{Deserialize, Serialize};

use super::deployment::{Deployment, Replica};
use super::kept_data::keeps_data;
use super::state::ClusterState;
use super::volumes::unnamed;
use crate::v3::id::{DeploymentName, NetworkName, NodeName, ReplicaId, ServiceName};
use crate::v3::manifest::bind_facts::ComposeOrigin;
use crate::v3::manifest::spec::{Placement, ServiceKind};

const MAX_VACANT: usize = 256;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LineageRecord {
    pub(crate) origins: BTreeMap<ReplicaId, u64>,
    pub(crate) vacant: Vec<VacantIdentity>,
    pub(crate) compose: ComposeOrigin,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct VacantIdentity {
    pub(crate) service: ServiceName,
    pub(crate) origin: u64,
    pub(crate) node: NodeName,
    pub(crate) addresses: BTreeMap<NetworkName, Ipv4Addr>,
}

impl LineageRecord {
    pub(crate) fn of(state: &ClusterState, name: &DeploymentName) -> Self {
        state.record(name.as_str()).unwrap_or_default()
    }

    pub(crate) fn add_vacant(&mut self, identity: VacantIdentity) {
        self.vacant.push(identity);
        self.vacant
            .drain(..self.vacant.len().saturating_sub(MAX_VACANT));
    }

    pub(crate) fn origin(&self, replica: &Replica) -> u64 {
        self.origins
            .get(&replica.id)
            .copied()
            .unwrap_or(replica.number)
    }
}

pub(crate) fn has_distinct_replicas(
    state: &ClusterState,
    deployment: &Deployment,
    name: &ServiceName,
) -> bool {
    let spec = deployment.spec();

    spec.services.get(name).is_some_and(|service| {
        let has_unnamed = state
            .volumes
            .get(&deployment.name)
            .is_some_and(|volumes| unnamed(volumes, name, service).next().is_some());

        service.replicas > 1
            && service.placement != Placement::Global
            && service
                .stop_first_reason(service.update.order, has_unnamed)
                .is_some()
            && (has_unnamed || spec.has_data_per_replica(service))
    })
}

pub(crate) fn has_identity(
    state: &ClusterState,
    deployment: &Deployment,
    replica: &Replica,
) -> bool {
    !replica.service.is_one_off()
        && deployment.service_of(replica).is_some_and(|service| {
            service.kind == ServiceKind::Service
                && keeps_data(state, &deployment.name, &replica.service, service)
        })
}
