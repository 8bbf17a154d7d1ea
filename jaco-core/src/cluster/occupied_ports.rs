//! The record of the ports on which the hosts' own programs listen.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::id::NodeName;
use crate::manifest::spec::Protocol;
use crate::time::Timestamp;

/// The time for which a closed port stays occupied, so that its program can restart.
const RESTART_GRACE: Duration = Duration::from_secs(600);

/// The occupied ports of each node, in ascending order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct OccupiedPorts(pub(super) BTreeMap<NodeName, Vec<OccupiedPort>>);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct OccupiedPort {
    port: (u16, Protocol),
    closed_at: Option<Timestamp>,
}

impl OccupiedPorts {
    /// Returns the ports of all nodes, possibly with duplicates.
    pub(crate) fn ports(&self) -> impl Iterator<Item = (u16, Protocol)> {
        self.0.values().flatten().map(|entry| entry.port)
    }

    /// Records the ports that are open on a node. Returns true if that changes the record.
    pub(crate) fn update(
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
