//! Finds the nodes on which clients from outside reach each published port.

use std::collections::{BTreeMap, BTreeSet};

use crate::cluster::node::Node;
use crate::cluster::state::ClusterState;
use crate::id::NodeName;

/// The nodes on which a port number is open, with each protocol that it is published for.
pub(crate) struct PortReach {
    pub(crate) is_host_mode: bool,
    /// True unless the port uses the PROXY protocol.
    pub(crate) hides_ipv6_clients: bool,
    pub(crate) nodes: BTreeSet<NodeName>,
}

impl PortReach {
    /// Returns the published ports, except those on the loopback address.
    pub(crate) fn all(state: &ClusterState) -> BTreeMap<u16, Self> {
        let mut ports: BTreeMap<u16, Self> = BTreeMap::new();

        for deployment in state.deployments.values() {
            for (name, service) in &deployment.spec().services {
                if deployment.deleting || service.ports.is_empty() {
                    continue;
                }
                let host_ports = &service.host_ports;

                for port in service.ports.iter().filter(|port| !port.is_local) {
                    let reach = ports
                        .entry(port.host)
                        .or_insert_with(|| Self::on_every_node(state, port.host));
                    reach.hides_ipv6_clients |= !port.proxy_protocol;

                    if host_ports.contains(&(port.host, port.protocol)) {
                        reach.is_host_mode = true;
                        reach.nodes.retain(|node| {
                            deployment
                                .replicas_of(name)
                                .any(|replica| replica.node == *node && replica.is_serving())
                        });
                    }
                }
            }
        }
        ports
    }

    /// Returns the nodes of one port, or `None` if neither a service nor the ingress has it.
    pub(crate) fn nodes_of(state: &ClusterState, port: u16) -> Option<BTreeSet<NodeName>> {
        Self::all(state)
            .remove(&port)
            .or_else(|| matches!(port, 80 | 443).then(|| Self::on_every_node(state, port)))
            .map(|reach| reach.nodes)
    }

    fn on_every_node(state: &ClusterState, port: u16) -> Self {
        let open = state.nodes.values().filter(|node| can_open(node, port));

        Self {
            is_host_mode: false,
            hides_ipv6_clients: false,
            nodes: open.map(|node| node.name.clone()).collect(),
        }
    }
}

fn can_open(node: &Node, port: u16) -> bool {
    let suffix = format!(":{port}");
    let mut closed = node.report.iter().flat_map(|report| report.closed.keys());

    node.is_live() && node.engine().is_some() && !closed.any(|listener| listener.ends_with(&suffix))
}
