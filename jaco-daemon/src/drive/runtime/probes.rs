//! Probes the ports of replicas that have no health check, and the ports of all routes.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::net::SocketAddrV4;
use std::time::Duration;

use jaco_core::cluster::ClusterState;
use jaco_core::id::ReplicaId;
use jaco_core::network::mesh;
use jaco_core::node::containers::{DesiredReplica, early_check, readiness};
use jaco_core::ports::container_runtime::ObservedContainer;

use super::tasks::ReplicaTasks;

/// A port that does not accept a connection within this time is considered closed.
const PROBE_TIMEOUT: Duration = Duration::from_millis(150);

/// Probes the replicas that have not yet accepted a connection on every port. With
/// `is_recheck`, also probes the routed ports that were open.
pub(super) async fn run(
    tasks: &ReplicaTasks,
    state: &ClusterState,
    desired: &BTreeMap<ReplicaId, DesiredReplica>,
    observed: &[ObservedContainer],
    is_recheck: bool,
) {
    let mut probes = Vec::new();
    for container in observed {
        let Some(wanted) = desired.get(&container.replica) else {
            continue;
        };
        let deployment = &wanted.deployment;
        let replica = &wanted.replica;
        let Some(address) = mesh::dial_address(state, deployment, replica) else {
            continue;
        };

        let attempts = readiness::attempts(replica, container);
        let ports = if !readiness::needs_probe(replica, container) {
            let local = tasks.shared.local.lock();
            let known = local.probes.get(&container.id).filter(|_| !is_recheck);
            readiness::unproven_ports(deployment, replica, container, known)
        } else if early_check::needs_exposed_ports(wanted) {
            unsettled_exposed_ports(tasks, &container.id).await
        } else {
            readiness::probed_ports(deployment.spec_of(replica), replica)
        };
        let addresses = ports
            .into_iter()
            .map(|port| SocketAddrV4::new(address, port));
        probes.extend(addresses.map(|address| probe(tasks, &container.id, address, attempts)));
    }
    futures::future::join_all(probes).await;

    let exists = |id: &String| observed.iter().any(|container| container.id == *id);
    tasks.shared.local.lock().probes.retain(|id, _| exists(id));
}

async fn probe(tasks: &ReplicaTasks, container: &str, address: SocketAddrV4, attempts: u32) {
    let target = address.to_string();

    for _ in 0..attempts {
        let dial = tokio::time::timeout(PROBE_TIMEOUT, tasks.facts.connect(&target));
        let outcome = dial.await;

        let mut local = tasks.shared.local.lock();
        let probes = local.probes.entry(container.to_owned()).or_default();
        let history = probes.entry(address.port()).or_default();
        match outcome {
            Ok(Ok(())) => return history.note(true),
            Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => history.note(false),
            _ => history.note_no_response(),
        }
    }
}

/// Returns the exposed ports of a container that must still be probed. Asks the engine only once.
async fn unsettled_exposed_ports(tasks: &ReplicaTasks, container: &str) -> BTreeSet<u16> {
    let is_known = tasks.shared.local.lock().probes.contains_key(container);
    if !is_known {
        match tasks.runtime.exposed_ports(container).await {
            Ok(exposed) => {
                let probes = early_check::exposed_probes(&exposed);
                tasks
                    .shared
                    .local
                    .lock()
                    .probes
                    .insert(container.to_owned(), probes);
            }
            Err(error) => {
                tracing::debug!(subsystem = "runtime", container, %error, "failed to read ports");
            }
        }
    }

    let local = tasks.shared.local.lock();
    let probes = local.probes.get(container).into_iter().flatten();
    let unsettled = probes.filter(|(_, history)| !history.is_settled());
    unsettled.map(|(port, _)| *port).collect()
}
