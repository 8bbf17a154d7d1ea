use std::collections::BTreeSet;
use std::sync::Arc;

use super::deployment::{Deployment, Replica};
use super::state::ClusterState;
use super::volume_copies::{Transfer, TransferKind, TransferStage};
use super::volumes::of_service;
use crate::v3::id::ServiceName;
use crate::v3::manifest::spec::{Condition, DeploymentSpec, ServiceKind};

impl DeploymentSpec {
    pub(crate) fn migration_jobs(&self) -> impl Iterator<Item = &ServiceName> {
        self.services
            .keys()
            .filter(|name| self.is_migration_job(name))
    }

    pub(crate) fn is_migration_job(&self, name: &ServiceName) -> bool {
        self.services
            .get(name)
            .is_some_and(|job| job.kind == ServiceKind::Job)
            && self
                .services
                .values()
                .filter_map(|service| service.depends_on.get(name))
                .any(|dependency| dependency.condition == Condition::ServiceCompletedSuccessfully)
    }

    pub(crate) fn used_by_migration(&self, owner: &ServiceName) -> BTreeSet<&ServiceName> {
        let declared = self.needed_by(owner);
        let image = self
            .services
            .get(owner)
            .map(|service| &service.container.image);

        let used = self.services.iter().filter(|(name, service)| {
            let is_presumed = declared.is_empty()
                && service.is_stateful()
                && Some(&service.container.image) != image
                && service.extras().pre_start.is_empty()
                && !self.needed_by(name).contains(owner);

            service.kind == ServiceKind::Service && (is_presumed || declared.contains(name))
        });
        used.map(|(name, _)| name).collect()
    }

    pub(crate) fn migrated_volumes<'a>(
        &'a self,
        owner: &'a ServiceName,
    ) -> impl Iterator<Item = &'a str> {
        self.used_by_migration(owner)
            .into_iter()
            .chain([owner])
            .filter_map(|name| self.services.get(name))
            .flat_map(|service| of_service(self, service))
    }

    pub(crate) fn followers(&self, owners: &BTreeSet<ServiceName>) -> BTreeSet<ServiceName> {
        let needed = BTreeSet::from_iter(owners.iter().flat_map(|owner| self.needed_by(owner)));

        // The members of a group take turns, and such a service may have the first.
        owners
            .iter()
            .flat_map(|owner| self.services_with_image(&self.services[owner].container.image))
            .filter(|(name, service)| !needed.contains(name) && service.extras().group.is_none())
            .map(|(name, _)| name.clone())
            .collect()
    }
}

impl Transfer {
    pub(crate) fn awaits_migration(&self, state: &ClusterState) -> bool {
        self.stage == TransferStage::Loading
            && (self.kind == TransferKind::Move || self.is_in_place())
            && state
                .deployments
                .get(&self.deployment)
                .is_some_and(|deployment| !deployment.running_migrations(state).is_empty())
    }
}

impl Deployment {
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

    pub(crate) fn is_migrating(&self, replica: &Replica) -> bool {
        replica.is_started()
            && self.spec_of(replica).is_migration_job(&replica.service)
            && self.has_ever_served()
    }

    pub(super) fn completed_job<'a>(&'a self, name: &'a ServiceName) -> Option<&'a Arc<Replica>> {
        self.replicas_of(name)
            .find(|job| job.has_completed() && self.is_up_to_date(job))
    }

    pub(crate) fn has_ever_served(&self) -> bool {
        self.ran_whole.is_some() || !self.served_releases().is_empty()
    }
}
