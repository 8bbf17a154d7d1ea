use std::sync::Arc;

use super::deployment::{Deployment, Revision};
use super::releases::{ServiceSize, ServiceSizes, resize};
use super::state::ClusterState;
use crate::v3::manifest::spec::{DeploymentSpec, Placement, ServiceSpec};

pub(crate) struct ResizedSpec {
    pub(crate) spec: Arc<DeploymentSpec>,
    pub(crate) sizes: ServiceSizes,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RollbackScope {
    Revision,
    Release,
    Data,
}

impl ServiceSpec {
    pub(super) fn is_declared_global(&self) -> bool {
        self.placement == Placement::Global || self.extras().stopped_global
    }

    pub(super) fn set_replicas(&mut self, replicas: u32) {
        if self.schedule.is_some() {
            let mut extras = self.extras();
            extras.stopped_schedule = replicas == 0;
            self.set_extras(&extras);
            return;
        }

        if self.is_declared_global() {
            let mut extras = self.extras();
            extras.stopped_global = replicas == 0;
            self.set_extras(&extras);

            self.placement = match replicas {
                0 => Placement::Spread,
                _ => Placement::Global,
            };
        }
        self.replicas = replicas;
    }
}

impl RollbackScope {
    pub(crate) fn resize(
        self,
        state: &ClusterState,
        deployment: &Deployment,
        target: &Revision,
    ) -> ResizedSpec {
        let as_it_ran = ResizedSpec::of(deployment, target);

        match self {
            _ if !state.supports_format_3() => as_it_ran,
            Self::Release => as_it_ran
                .reset(|_| true)
                .with_sizes_of(deployment, |_, _| true),
            Self::Data => as_it_ran
                .reset(|service| service.replicas == 0)
                .with_sizes_of(deployment, |_, _| true),
            Self::Revision => as_it_ran,
        }
    }
}

impl ResizedSpec {
    pub(crate) fn new(spec: &Arc<DeploymentSpec>) -> Self {
        Self {
            spec: Arc::clone(spec),
            sizes: ServiceSizes::new(),
        }
    }

    pub(crate) fn of(deployment: &Deployment, revision: &Revision) -> Self {
        Self {
            spec: Arc::clone(&revision.spec),
            sizes: deployment.release_of(revision.number).sizes,
        }
    }

    pub(crate) fn reset(mut self, is_chosen: impl Fn(&ServiceSpec) -> bool) -> Self {
        for (name, service) in &mut Arc::make_mut(&mut self.spec).services {
            if is_chosen(service)
                && let Some(size) = self.sizes.remove(name)
            {
                service.set_replicas(size.declared);
            }
        }
        self
    }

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

    pub(crate) fn with_sizes_of(
        mut self,
        deployment: &Deployment,
        is_kept: impl Fn(&ServiceSpec, ServiceSize) -> bool,
    ) -> Self {
        if deployment.is_all_stopped() {
            self.stop_added_services(deployment.spec());
        }

        for (name, size) in deployment.release().sizes {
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

            if is_scalable && !adds_writers && is_kept(own, size) {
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
