//! Compares the cluster's epoch with others, and begins a new one.

use crate::cluster::epoch::EpochRecord;
use crate::cluster::state::ClusterState;
use crate::cluster::volume_copies::VolumeSnapshot;
use crate::time::Timestamp;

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
