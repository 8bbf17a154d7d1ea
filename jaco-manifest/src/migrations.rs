//! Finds the migrations of a deployment, and the services and volumes that they use.
//!
//! A migration is a step of `pre_start`, or a job whose completion another service awaits.

use std::collections::BTreeSet;

use super::managed_volumes::of_service;
use super::spec::{Condition, DeploymentSpec, ServiceKind};
use crate::values::id::ServiceName;

impl DeploymentSpec {
    /// Returns the jobs that are migrations.
    pub fn migration_jobs(&self) -> impl Iterator<Item = &ServiceName> {
        self.services
            .keys()
            .filter(|name| self.is_migration_job(name))
    }

    /// Returns true for a job whose completion another service awaits.
    pub fn is_migration_job(&self, name: &ServiceName) -> bool {
        self.services
            .get(name)
            .is_some_and(|job| job.kind == ServiceKind::Job)
            && self
                .services
                .values()
                .filter_map(|service| service.depends_on.get(name))
                .any(|dependency| dependency.condition == Condition::ServiceCompletedSuccessfully)
    }

    /// Returns the services that the migration of `owner` may use. Without `depends_on`, these are
    /// all that have data and do not wait for it.
    pub fn used_by_migration(&self, owner: &ServiceName) -> BTreeSet<&ServiceName> {
        // The upgrade of a database uses nothing but its own data.
        if self.services.get(owner).is_some_and(|service| {
            !service.pre_start.is_empty() && service.declared_steps().is_empty()
        }) {
            return BTreeSet::new();
        }

        let declared = self.needed_by(owner);
        let image = self
            .services
            .get(owner)
            .map(|service| &service.container.image);

        let used = self.services.iter().filter(|(name, service)| {
            let is_presumed = declared.is_empty()
                && service.is_stateful()
                && Some(&service.container.image) != image
                && service.declared_steps().is_empty()
                && !self.needed_by(name).contains(owner);

            service.kind == ServiceKind::Service && (is_presumed || declared.contains(name))
        });
        used.map(|(name, _)| name).collect()
    }

    /// Returns the Docker names of the volumes that the migration of `owner` may change.
    pub fn migrated_volumes<'a>(&'a self, owner: &'a ServiceName) -> impl Iterator<Item = &'a str> {
        self.used_by_migration(owner)
            .into_iter()
            .chain([owner])
            .filter_map(|name| self.services.get(name))
            .flat_map(|service| of_service(self, service))
    }

    /// Returns the services that wait for the `pre_start` of `owners`, because they have the same
    /// image, as a worker does. A service that any step needs cannot wait.
    pub fn followers(&self, owners: &BTreeSet<ServiceName>) -> BTreeSet<ServiceName> {
        let needed = BTreeSet::from_iter(owners.iter().flat_map(|owner| self.needed_by(owner)));

        // The members of a group take turns, and such a service may have the first.
        owners
            .iter()
            .flat_map(|owner| self.services_with_image(&self.services[owner].container.image))
            .filter(|(name, service)| !needed.contains(name) && service.group.is_none())
            .map(|(name, _)| name.clone())
            .collect()
    }
}
