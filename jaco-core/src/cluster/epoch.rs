//! The epochs of a cluster. See `docs/adr/0052-lineage.md`.
//!
//! Each recovery and each restore begins a new epoch, because the earlier hosts may continue too.
//! Every backup names its epoch. It belongs to this cluster's history if that epoch is the current
//! one, or an ancestor that had not ended yet.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::state::ClusterState;
use super::volume_copies::VolumeSnapshot;
use crate::time::Timestamp;

/// The time for which former members can reach the control plane, and so learn of their removal.
const FORMER_HOSTS_ADMITTED_FOR: Duration = Duration::from_secs(90 * 86_400);

/// The origin of an epoch.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct EpochRecord {
    pub(crate) began_at: Option<Timestamp>,
    /// The earlier epochs, each with the time at which the next one began.
    pub(crate) ancestors: BTreeMap<String, Timestamp>,
    former_hosts: BTreeSet<IpAddr>,
    /// The epoch and the time of the state that was taken from a store.
    pub(crate) restored_from: Option<(String, Timestamp)>,
    /// The time that this restore was to return to, if it was not the latest.
    pub(crate) returned_to: Option<Timestamp>,
    pub(crate) has_dropped_tokens: bool,
}

impl EpochRecord {
    /// Returns the record of the epoch that follows `ended`, whose state this is.
    pub(crate) fn after(state: &ClusterState, ended: String, at: Timestamp) -> Self {
        let at = at.max(state.clock);
        let mut ancestors = state.epoch.ancestors.clone();
        ancestors.insert(ended, at);

        Self {
            began_at: Some(at),
            ancestors,
            ..Self::default()
        }
    }

    pub(crate) fn admitted_hosts(&self, now: Timestamp) -> BTreeSet<IpAddr> {
        match self.began_at {
            Some(at) if now.since(at) < FORMER_HOSTS_ADMITTED_FOR => self.former_hosts.clone(),
            _ => BTreeSet::new(),
        }
    }
}

impl ClusterState {
    /// Returns the name of the current epoch.
    pub fn epoch(&self) -> String {
        let id = self
            .cluster
            .as_ref()
            .map_or("", |cluster| cluster.id.as_str());

        match self.epoch.began_at.max(self.restored_at) {
            Some(at) => format!("{id}-{}", at.0),
            None => id.to_owned(),
        }
    }

    /// Returns the epochs of which the store may know more than this state: the current one, and
    /// the one before it unless an operator has chosen its state from the store.
    pub fn comparable_epochs(&self) -> Vec<String> {
        let record = self.epoch.clone();
        let parent = record
            .ancestors
            .into_iter()
            .max_by_key(|(_, ended_at)| *ended_at)
            .filter(|_| record.restored_from.is_none());

        std::iter::once(self.epoch())
            .chain(parent.map(|(epoch, _)| epoch))
            .collect()
    }

    /// Begins a new epoch. The members of the last one must still be in the state.
    pub fn begin_epoch(&mut self, at: Timestamp) {
        self.epoch = EpochRecord {
            former_hosts: self
                .nodes
                .values()
                .flat_map(|node| node.addresses())
                .collect(),
            ..EpochRecord::after(self, self.epoch(), at)
        };
    }

    /// Returns true in a cluster that `jaco backup restore-cluster --drill` has filled.
    pub fn is_drill(&self) -> bool {
        self.drill_began_at.is_some()
    }

    /// Returns a test for the snapshots that belong to this cluster's history.
    pub(crate) fn own_history(&self) -> impl Fn(&VolumeSnapshot) -> bool + use<> {
        let current = self.epoch();
        let ancestors = self.epoch.ancestors.clone();

        move |snapshot| {
            snapshot.origin == current || ancestors.get(&snapshot.origin) >= Some(&snapshot.at)
        }
    }
}
