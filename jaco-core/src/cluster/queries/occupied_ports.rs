//! Records the ports on which the hosts' own programs listen, including services with
//! `network_mode: host`.
//!
//! A node retries a published port until it is free. A token that published the port of a running
//! database would therefore get its clients at the database's next restart.

use std::collections::BTreeSet;

use crate::cluster::node_findings::NodeFinding;
use crate::cluster::occupied_ports::OccupiedPorts;
use crate::cluster::state::ClusterState;
use crate::id::NodeName;
use crate::manifest::spec::Protocol;
use crate::time::Timestamp;

/// The first port that Linux assigns to clients. With UDP, their sockets look like listeners.
const FIRST_CLIENT_PORT: u16 = 32_768;

impl OccupiedPorts {
    pub(crate) fn of(state: &ClusterState) -> Self {
        let mut record = state.occupied_ports.clone();
        record.0.retain(|node, _| state.nodes.contains_key(node));
        record
    }
}

/// Returns the report for a node whose host listens on `open`, or `None` if nothing has changed.
pub fn finding(
    state: &ClusterState,
    node: &NodeName,
    mut open: BTreeSet<(u16, Protocol)>,
    now: Timestamp,
) -> Option<NodeFinding> {
    let of_daemon = state.nodes.get(node)?.ports();
    open.retain(|(port, protocol)| {
        !of_daemon.contains(port) && (*protocol == Protocol::Tcp || *port < FIRST_CLIENT_PORT)
    });

    let published = state
        .deployments
        .values()
        .flat_map(|deployment| deployment.active_revisions())
        .flat_map(|revision| revision.spec.services.values())
        .flat_map(|service| &service.ports);
    for port in published {
        open.remove(&(port.host, port.protocol));
    }

    let has_changed = OccupiedPorts::of(state).update(node, &open, now);
    has_changed.then_some(NodeFinding::Listens(open))
}
