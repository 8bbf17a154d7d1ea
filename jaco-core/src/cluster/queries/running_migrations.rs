//! Finds the migrations that are running, and the services that they hold.
//!
//! A migration is a step of `pre_start`, or a job whose completion another service awaits.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::cluster::deployment::{Deployment, Phase, Replica};
use crate::cluster::state::ClusterState;
use crate::id::ServiceName;
use crate::manifest::managed_volumes::of_service;

impl Deployment {
    /// Returns the running migrations of all revisions. One on a lost node holds nothing, since the
    /// recovery may need its volumes.
    pub(crate) fn running_migrations<'a>(&'a self, state: &ClusterState) -> Vec<&'a Arc<Replica>> {
        let jobs = self
            .replicas
            .values()
            .filter(|replica| self.is_migrating(replica));

        self.running_steps()
            .chain(jobs)
            .filter(|replica| !state.is_lost(&replica.node))
            .collect()
    }

    /// Returns true for a migration job that runs. Before any release has served, it may be waiting
    /// for a mistyped host, and the correction must be able to replace it.
    pub(crate) fn is_migrating(&self, replica: &Replica) -> bool {
        replica.is_started()
            && self.spec_of(replica).is_migration_job(&replica.service)
            && self.has_ever_served()
    }

    /// Returns a replica that counts as the completed run of a job's current version.
    pub(crate) fn completed_job<'a>(&'a self, name: &'a ServiceName) -> Option<&'a Arc<Replica>> {
        self.replicas_of(name)
            .find(|job| job.has_completed() && self.is_up_to_date(job))
    }

    /// Returns a service that the migration of `owner` uses, and that is between two versions.
    pub(crate) fn unready_for_migration(&self, owner: &ServiceName) -> Option<&ServiceName> {
        let is_being_replaced = |name: &ServiceName| {
            self.is_rolling_out(name) && !self.replicas_of(name).any(|any| any.is_serving())
        };

        self.spec()
            .used_by_migration(owner)
            .into_iter()
            .find(|name| self.is_on_old_volumes(name) || is_being_replaced(name))
    }

    /// Returns true while a service runs on volumes that it is leaving, even if its rollout is
    /// paused. A migration would pass on the old data, and then count for the new.
    pub(crate) fn is_on_old_volumes(&self, name: &ServiceName) -> bool {
        self.replicas_of(name)
            .any(|replica| replica.phase == Phase::Active && self.lacks_volume(replica))
    }

    /// Returns true if the current version of a service mounts a volume that `replica` does not.
    pub(crate) fn lacks_volume(&self, replica: &Replica) -> bool {
        let [own, wanted] = [self.spec_of(replica), self.spec()].map(|spec| {
            let service = spec.services.get(&replica.service).into_iter();
            Vec::from_iter(service.flat_map(|service| of_service(spec, service)))
        });

        wanted.iter().any(|volume| !own.contains(volume))
    }

    pub(crate) fn has_ever_served(&self) -> bool {
        self.ran_whole.is_some() || !self.served_releases().is_empty()
    }

    /// Returns the services whose containers must keep running, each with its migration.
    pub(crate) fn held_by_migrations<'a>(
        &'a self,
        state: &ClusterState,
    ) -> BTreeMap<&'a ServiceName, &'a Arc<Replica>> {
        let mut held = BTreeMap::new();

        for migration in self.running_migrations(state) {
            let used = self
                .spec_of(migration)
                .used_by_migration(&migration.service.base());
            held.extend(used.into_iter().map(|name| (name, migration)));
        }
        held
    }
}
