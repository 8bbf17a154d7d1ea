use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::epoch::OF_CLUSTER;
use super::state::ClusterState;
use crate::v3::id::NodeName;
use crate::v3::manifest::spec::Protocol;
use crate::v3::time::Timestamp;

const RESTART_GRACE: Duration = Duration::from_secs(600);
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct OccupiedPorts(BTreeMap<NodeName, Vec<OccupiedPort>>);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct OccupiedPort {
    port: (u16, Protocol),
    closed_at: Option<Timestamp>,
}

impl OccupiedPorts {
    pub(super) fn of(state: &ClusterState) -> Self {
        let mut record: Self = state.record(OF_CLUSTER).unwrap_or_default();
        record.0.retain(|node, _| state.nodes.contains_key(node));
        record
    }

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
