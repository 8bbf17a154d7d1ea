//! Finds the ports with `mode: host` that answer on a node.

use std::collections::BTreeSet;

use crate::cluster::deployment::{Phase, Replica};
use crate::cluster::state::ClusterState;
use crate::id::NodeName;
use crate::manifest::spec::{Placement, Protocol, ServiceSpec};

/// A port with `mode: host` on which a replica listens.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct AnsweringPort {
    number: u16,
    protocol: Protocol,
    /// True if the kernel cannot forward its clients.
    pub(super) needs_daemon: bool,
}

/// Returns the ports that answer on a node.
pub(super) fn answering_on(state: &ClusterState, node: &NodeName) -> BTreeSet<AnsweringPort> {
    let mut ports = BTreeSet::new();
    for (service, mut replicas) in services(state) {
        replicas.retain(|replica| replica.node == *node);
        ports.extend(answering(service, &replicas));
    }
    ports
}

/// Returns true if a port answers only on this node, while a replacement starts on another.
pub(super) fn awaits_replacement(state: &ClusterState, node: &NodeName) -> bool {
    services(state).into_iter().any(|(service, replicas)| {
        let has_replacement =
            service.placement != Placement::Global && replicas.len() > service.replicas as usize;
        let (here, elsewhere): (Vec<&Replica>, Vec<&Replica>) = replicas
            .into_iter()
            .partition(|replica| replica.node == *node);

        has_replacement && !answering(service, &here).is_subset(&answering(service, &elsewhere))
    })
}

/// Returns each service that has such ports, with its active replicas.
fn services(state: &ClusterState) -> Vec<(&ServiceSpec, Vec<&Replica>)> {
    let mut found = Vec::new();
    for deployment in state.deployments.values() {
        let services = deployment.spec().services.iter();
        for (name, service) in services.filter(|(_, service)| service.has_host_ports()) {
            let active: Vec<&Replica> = deployment
                .replicas_of(name)
                .filter(|replica| replica.phase == Phase::Active)
                .map(|replica| &**replica)
                .collect();
            found.push((service, active));
        }
    }
    found
}

fn answering(service: &ServiceSpec, replicas: &[&Replica]) -> BTreeSet<AnsweringPort> {
    let host_ports = &service.host_ports;
    // UDP is not probed, so a closed TCP port of the same number stands for it.
    let has_listener = |port: u16| {
        replicas
            .iter()
            .any(|replica| replica.is_serving() && !replica.observed.silent_ports().contains(&port))
    };

    service
        .ports
        .iter()
        .filter(|port| !port.is_local && host_ports.contains(&(port.host, port.protocol)))
        .filter(|port| has_listener(port.container))
        .map(|port| AnsweringPort {
            number: port.host,
            protocol: port.protocol,
            needs_daemon: port.proxy_protocol,
        })
        .collect()
}
