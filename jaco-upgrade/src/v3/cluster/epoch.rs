use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use super::state::ClusterState;
use super::volume_copies::VolumeSnapshot;
use crate::v3::time::Timestamp;

pub(crate) const OF_CLUSTER: &str = "";
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct EpochRecord {
    pub(crate) began_at: Option<Timestamp>,
    pub(crate) ancestors: BTreeMap<String, Timestamp>,
    former_hosts: BTreeSet<IpAddr>,
    pub(crate) restored_from: Option<(String, Timestamp)>,
    pub(crate) returned_to: Option<Timestamp>,
    pub(crate) has_dropped_tokens: bool,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct DrillRecord {
    pub(crate) began_at: Timestamp,
}

impl EpochRecord {
    pub(crate) fn of(state: &ClusterState) -> Self {
        state.record(OF_CLUSTER).unwrap_or_default()
    }

    pub(crate) fn after(state: &ClusterState, ended: String, at: Timestamp) -> Self {
        let at = at.max(state.clock);
        let mut ancestors = Self::of(state).ancestors;
        ancestors.insert(ended, at);

        Self {
            began_at: Some(at),
            ancestors,
            ..Self::default()
        }
    }
}

impl ClusterState {
    pub fn epoch(&self) -> String {
        let id = self
            .cluster
            .as_ref()
            .map_or("", |cluster| cluster.id.as_str());

        match EpochRecord::of(self).began_at.max(self.restored_at) {
            Some(at) => format!("{id}-{}", at.0),
            None => id.to_owned(),
        }
    }

    pub fn begin_epoch(&mut self, at: Timestamp) {
        let record = EpochRecord {
            former_hosts: self
                .nodes
                .values()
                .flat_map(|node| node.addresses())
                .collect(),
            ..EpochRecord::after(self, self.epoch(), at)
        };
        self.store_record(OF_CLUSTER, &record);
    }

    pub fn is_drill(&self) -> bool {
        self.has_record::<DrillRecord>(OF_CLUSTER)
    }

    pub(crate) fn own_history(&self) -> impl Fn(&VolumeSnapshot) -> bool + use<> {
        let current = self.epoch();
        let ancestors = EpochRecord::of(self).ancestors;

        move |snapshot| {
            snapshot.origin == current || ancestors.get(&snapshot.origin) >= Some(&snapshot.at)
        }
    }
}
