//! Finds the containers that `jaco stop` and `jaco restart` have kept.

use super::volume_users::mounts_volume;
use crate::cluster::deployment::{Deployment, KeptContainer, Replica};
use crate::id::{NodeName, ServiceName};

impl Deployment {
    /// Returns the kept containers of a service that have no replica.
    pub(crate) fn stopped_containers<'a>(
        &'a self,
        service: &'a ServiceName,
    ) -> impl Iterator<Item = &'a KeptContainer> {
        self.kept_containers.values().filter(move |kept| {
            kept.replica.service == *service && !self.replicas.contains_key(&kept.replica.id)
        })
    }

    /// Drops the kept containers that mount a volume on the chosen nodes. Docker cannot remove the
    /// volume while they exist.
    pub(crate) fn drop_kept_users(&mut self, volume: &str, is_chosen: impl Fn(&NodeName) -> bool) {
        for (id, kept) in self.kept_containers.clone() {
            // Its own revision may have been pruned, and the current one has the same container.
            let replica = Replica {
                revision: self.current,
                ..Replica::clone(&kept.replica)
            };
            if is_chosen(&replica.node) && mounts_volume(self, &replica, volume) {
                self.kept_containers.remove(&id);
            }
        }
    }
}
