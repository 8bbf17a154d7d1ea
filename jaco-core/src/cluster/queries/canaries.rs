//! Finds the replicas whose version is still on trial. Each function reads the stages of a revision
//! once, so call it once for a deployment and not for each replica.

use std::collections::{BTreeMap, BTreeSet};

use crate::cluster::deployment::{Deployment, Replica};
use crate::id::{ReplicaId, ServiceName};

impl Deployment {
    /// Returns the replicas whose version has not passed its `pre_start` or its canary.
    pub(crate) fn replicas_on_trial(&self) -> BTreeSet<&ReplicaId> {
        let mut records = BTreeMap::new();
        let mut is_on_trial = |replica: &Replica| {
            let Some(revision) = self.revisions.get(&replica.revision) else {
                return false;
            };
            let record = records
                .entry(revision.number)
                .or_insert_with(|| revision.update.clone());
            let is_waiting = replica.observed.container_id.is_none() && replica.restarts.total == 0;

            record.canaries.contains_key(&replica.service)
                || is_waiting && record.before_start(self, &replica.service).is_some()
        };

        self.replicas
            .values()
            .filter(|replica| self.ran_whole != Some(replica.revision) && is_on_trial(replica))
            .map(|replica| &replica.id)
            .collect()
    }

    /// Returns the replicas that get only their share of the routes, and no other traffic.
    pub(crate) fn canaries(&self) -> BTreeSet<&ReplicaId> {
        if !self.rollouts.keys().any(|name| self.has_open_rollout(name)) {
            return BTreeSet::new();
        }

        let record = self.update();
        let mut on_trial = self.replicas_on_trial();

        // Without a serving replica of the old version, the new one must take all traffic.
        let held: BTreeSet<&ServiceName> = self
            .replicas
            .values()
            .filter(|replica| replica.is_serving() && !on_trial.contains(&replica.id))
            .map(|replica| &replica.service)
            .filter(|service| record.canary_share(self, service).is_some())
            .collect();

        on_trial.retain(|id| held.contains(&self.replicas[*id].service));
        on_trial
    }
}
