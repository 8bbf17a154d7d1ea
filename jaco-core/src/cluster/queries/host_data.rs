//! Finds the nodes to which paths of the host and external volumes tie a replica.

use std::collections::BTreeSet;

use crate::cluster::deployment::{Deployment, Replica};
use crate::cluster::host_data::HostDataRecord;
use crate::cluster::state::ClusterState;
use crate::id::DeploymentName;
use crate::manifest::spec::{DeploymentSpec, ServiceSpec};
use crate::shell::Suggestion;

impl HostDataRecord {
    /// Returns the record, with the containers that an earlier version has started.
    pub(crate) fn of(state: &ClusterState, name: &DeploymentName) -> Self {
        let mut record = state.host_data.get(name).cloned().unwrap_or_default();

        if let Some(deployment) = state.deployments.get(name) {
            // A node reports a replica as starting before it creates the container.
            let users = deployment
                .replicas
                .values()
                .filter(|replica| replica.is_started() && replica.observed.container_id.is_some());
            for replica in users {
                record.add(of_replica(deployment, replica), &replica.node, state.index);
            }
        }
        record
    }
}

/// Returns the host data of a replica. A service on each of several nodes ties no other to them.
pub(crate) fn of_replica(deployment: &Deployment, replica: &Replica) -> BTreeSet<String> {
    deployment
        .service_of(replica)
        .filter(|service| !service.spans_nodes())
        .map(|service| deployment.spec_of(replica).host_data(service))
        .unwrap_or_default()
}

/// Returns the reason why no node can run a service: its host data is on a node that was removed.
pub(crate) fn obstacle(
    state: &ClusterState,
    spec: &DeploymentSpec,
    service: &ServiceSpec,
) -> Option<String> {
    let name = &spec.name;
    let (path, node) = HostDataRecord::of(state, name)
        .homes(spec, service)
        .into_iter()
        .find(|(_, node)| !state.nodes.contains_key(node))?;
    Some(format!(
        "{path} was on {node}, which has left; {}",
        advice(name, &path)
    ))
}

/// Returns the steps that move host data to another node.
pub(crate) fn advice(deployment: &DeploymentName, path: &str) -> String {
    format!(
        "to use it elsewhere, stop its services, copy it, run {forget}, and apply a constraint \
         for that node",
        forget = Suggestion::new("jaco volume forget").arg(format!("{deployment}/{path}"))
    )
}
