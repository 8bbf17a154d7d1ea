//! Records the ports on which the hosts' own programs listen, including services with
//! `network_mode: host`.
//!
//! A node retries a published port until it is free. A token that published the port of a running
//! database would therefore get its clients at the database's next restart.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::node_findings::NodeFinding;
use super::state::ClusterState;
use crate::id::NodeName;
use crate::manifest::spec::Protocol;
use crate::time::Timestamp;

/// The time for which a closed port stays occupied, so that its program can restart.
const RESTART_GRACE: Duration = Duration::from_secs(600);
/// The first port that Linux assigns to clients. With UDP, their sockets look like listeners.
const FIRST_CLIENT_PORT: u16 = 32_768;

/// The occupied ports of each node, in ascending order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct OccupiedPorts(BTreeMap<NodeName, Vec<OccupiedPort>>);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct OccupiedPort {
    port: (u16, Protocol),
    closed_at: Option<Timestamp>,
}

impl OccupiedPorts {
    pub(super) fn of(state: &ClusterState) -> Self {
        let mut record = state.occupied_ports.clone();
        record.0.retain(|node, _| state.nodes.contains_key(node));
        record
    }

    /// Returns the ports of all nodes, possibly with duplicates.
    pub(super) fn ports(&self) -> impl Iterator<Item = (u16, Protocol)> {
        self.0.values().flatten().map(|entry| entry.port)
    }

    /// Records the ports that are open on a node. Returns true if that changes the record.
    pub(super) fn update(
        &mut self,
        node: &NodeName,
        open: &BTreeSet<(u16, Protocol)>,
        now: Timestamp,
    ) -> bool {
        let known = self.0.entry(node.clone()).or_default();

        let mut ports = BTreeMap::new();
        for entry in &*known {
            let closed_at = entry.closed_at.unwrap_or(now);
            if now.since(closed_at) < RESTART_GRACE {
                ports.insert(entry.port, Some(closed_at));
            }
        }
        for port in open {
            ports.insert(*port, None);
        }

        let next: Vec<OccupiedPort> = ports
            .into_iter()
            .map(|(port, closed_at)| OccupiedPort { port, closed_at })
            .collect();
        let has_changed = next != *known;
        *known = next;
        has_changed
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
