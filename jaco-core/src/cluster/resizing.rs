//! Lays an operator's scales and stops over another release.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::deployment::{Deployment, Revision};
use super::releases::{ServiceSize, ServiceSizes, resize};
use crate::id::ServiceName;
use crate::manifest::spec::{DeploymentSpec, ServiceSpec};

/// The spec of a release with operations laid over it.
pub(crate) struct ResizedSpec {
    pub(crate) spec: Arc<DeploymentSpec>,
    pub(crate) sizes: ServiceSizes,
}

/// The part of an earlier revision that a rollback restores.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RollbackScope {
    /// All of it, with its numbers of replicas. The current stops stay.
    Revision,
    /// Its release. The current scales and stops stay.
    Release,
    /// Its release and its data. The current scales and stops stay.
    Data,
}

impl RollbackScope {
    pub(crate) fn resize(self, deployment: &Deployment, target: &Revision) -> ResizedSpec {
        let as_it_ran = ResizedSpec::of(deployment, target);

        // No deploy has ended the stop of a service that was removed.
        let is_started = |name: &ServiceName, service: &ServiceSpec| {
            service.size() > 0 || !deployment.spec().heirs_of(&target.spec, name).is_empty()
        };

        match self {
            Self::Release => as_it_ran
                .reset(is_started)
                .with_sizes_of(deployment, |_, _| true),
            Self::Data => as_it_ran
                .reset(|name, service| service.replicas == 0 && is_started(name, service))
                .with_sizes_of(deployment, |_, _| true),
            Self::Revision => as_it_ran,
        }
    }
}

impl ResizedSpec {
    /// Wraps a spec that has the sizes of its files.
    pub(crate) fn new(spec: &Arc<DeploymentSpec>) -> Self {
        Self {
            spec: Arc::clone(spec),
            sizes: ServiceSizes::new(),
        }
    }

    /// Returns a kept revision as it ran.
    pub(crate) fn of(deployment: &Deployment, revision: &Revision) -> Self {
        Self {
            spec: Arc::clone(&revision.spec),
            sizes: deployment.release_of(revision.number).sizes,
        }
    }

    /// Returns the services that `is_chosen` accepts to the sizes of their files.
    pub(crate) fn reset(mut self, is_chosen: impl Fn(&ServiceName, &ServiceSpec) -> bool) -> Self {
        for (name, service) in &mut Arc::make_mut(&mut self.spec).services {
            if is_chosen(name, service)
                && let Some(size) = self.sizes.remove(name)
            {
                service.set_replicas(size.declared);
            }
        }
        self
    }

    /// Ends the stops that a later revision of the same release has ended.
    pub(crate) fn with_starts_of(mut self, later: &DeploymentSpec) -> Self {
        for (name, service) in &mut Arc::make_mut(&mut self.spec).services {
            let is_started = later.services.get(name).is_some_and(|it| it.size() > 0);

            if service.size() == 0
                && is_started
                && let Some(size) = self.sizes.remove(name)
            {
                service.set_replicas(size.declared);
            }
        }
        self
    }

    /// Adds the current scales and stops that `is_kept` accepts, where this spec allows them.
    pub(crate) fn with_sizes_of(
        self,
        deployment: &Deployment,
        is_kept: impl Fn(&ServiceSpec, ServiceSize) -> bool,
    ) -> Self {
        self.with_sizes(deployment, |_, own, size| is_kept(own, size))
    }

    /// Adds the current stops, and no scale.
    pub(crate) fn with_stops_of(self, deployment: &Deployment) -> Self {
        self.with_sizes(deployment, |name, _, _| deployment.is_stopped(name))
    }

    pub(crate) fn with_sizes(
        mut self,
        deployment: &Deployment,
        is_kept: impl Fn(&ServiceName, &ServiceSpec, ServiceSize) -> bool,
    ) -> Self {
        if deployment.is_all_stopped() {
            self.stop_added_services(deployment.spec());
        }

        for (name, size) in deployment.release().sizes.clone() {
            let services = &mut Arc::make_mut(&mut self.spec).services;
            let (Some(own), Some(running)) = (
                services.get_mut(&name),
                deployment.spec().services.get(&name),
            ) else {
                continue;
            };

            // The scale was checked for the volumes of the running version only.
            let adds_writers = running.replicas > own.replicas.max(1)
                && own.is_stateful()
                && !(running.is_stateful() && own.volume_keys().eq(running.volume_keys()));
            let is_scalable = if running.size() == 0 {
                own.schedule.is_some() || !own.is_triggered()
            } else {
                !own.is_declared_global() && !own.is_triggered()
            };

            if is_scalable && !adds_writers && is_kept(&name, own, size) {
                let declared = self
                    .sizes
                    .get(&name)
                    .map_or(own.size(), |size| size.declared);
                own.set_replicas(running.size());
                self.sizes.insert(name, ServiceSize { declared, ..size });
            }
        }
        self
    }

    fn stop_added_services(&mut self, running: &DeploymentSpec) {
        for (name, service) in &mut Arc::make_mut(&mut self.spec).services {
            if !running.services.contains_key(name) {
                resize(&mut self.sizes, name, service.size(), 0);
                service.set_replicas(0);
            }
        }
    }
}
