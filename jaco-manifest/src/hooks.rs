//! The containers of `pre_start` and `verify`, and their relation to the other services.

use std::collections::BTreeSet;

use super::extras::{PreStartStep, StepVolume};
use super::spec::{
    ContainerSpec, DeploymentSpec, Mount, MountSource, NetworkMode, PullPolicy, ServiceSpec,
    UpdateOrder,
};
use crate::values::hash::sha256_hex;
use crate::values::id::{ServiceName, SpecHash};

impl DeploymentSpec {
    /// Returns the spec of `service` with the process and the image of one of its steps.
    pub fn with_step(&self, service: &ServiceSpec, step: &PreStartStep) -> ServiceSpec {
        if step.conversion.is_some() {
            return service.with_conversion(step);
        }

        let mut spec = service.clone();
        let container = &mut spec.container;

        if let Some(image) = &step.image {
            let owner = self.service_with_image(image);
            spec.pull_policy = owner.map_or(PullPolicy::Missing, |owner| owner.pull_policy);
            container.digest = owner
                .map_or(&step.digest, |owner| &owner.container.digest)
                .clone();
            container.image.clone_from(image);
            container.user = None;
        }

        let process = step.process.clone();
        container.command = Some(process.command).filter(|command| !command.is_empty());
        container.user = process.user.or(container.user.take());
        container.working_dir = process.working_dir.or(container.working_dir.take());
        container.environment.extend(process.environment);
        container.privileged = process.privileged;

        // Up to docker compose 5.5, a step inherits none of these. Its purpose is often a `chown`.
        let own = step.container.clone().unwrap_or_default();
        container.entrypoint = own.entrypoint;
        container.cap_drop = own.cap_drop;
        container.read_only = own.read_only;

        container.extra_hosts.extend(own.extra_hosts);
        for StepVolume {
            key,
            target,
            read_only,
        } in own.volumes
        {
            if let Some(mount) = service.container.mount_of(&key) {
                container.mounts.retain(|mount| mount.target != target);
                container.mounts.push(Mount {
                    target,
                    read_only,
                    ..mount.clone()
                });
            }
        }
        spec
    }

    /// Returns a service that has this image. A step with the same image uses its digest.
    pub fn service_with_image(&self, image: &str) -> Option<&ServiceSpec> {
        let (_, first) = self.services_with_image(image).next()?;

        Some(first)
    }

    /// Returns the services that run `image`.
    pub fn services_with_image(
        &self,
        image: &str,
    ) -> impl Iterator<Item = (&ServiceName, &ServiceSpec)> {
        self.services
            .iter()
            .filter(move |(_, service)| service.container.image == image)
    }

    /// Returns true if the old container of a service stops before its `pre_start` runs, so that
    /// its volumes never have two writers.
    ///
    /// An application that depends on a database and shares its uploads with a web server keeps
    /// running: its volumes have several users at all times.
    pub fn stops_for_pre_start(&self, service: &ServiceSpec) -> bool {
        if !service.conversion_steps().is_empty() {
            return true;
        }

        let is_exclusive = |mount: &Mount| match &mount.source {
            MountSource::Volume { key, .. } => {
                service.update.order == Some(UpdateOrder::StopFirst)
                    || service.depends_on.is_empty()
                    || self.mounting(key).count() == 1
            }
            MountSource::Bind(_) => true,
            _ => false,
        };
        let mut mounts = service.container.mounts.iter();

        !service.pre_start.is_empty()
            && service.update.order != Some(UpdateOrder::StartFirst)
            && !(service.replicas > 1 && self.shares_volumes(service))
            && mounts.any(|mount| !mount.read_only && is_exclusive(mount))
    }

    /// Returns true if a service is new since `old`, or needs other containers.
    pub fn changes_service(&self, old: &Self, name: &ServiceName) -> bool {
        let [old, new] = [old, self].map(|spec| Some(&spec.services.get(name)?.spec_hash));

        old != new
    }

    /// Returns the services that must run for `name` to start, directly or through others.
    pub fn needed_by(&self, name: &ServiceName) -> BTreeSet<&ServiceName> {
        let mut needed = BTreeSet::new();
        let mut unvisited = Vec::from_iter(self.services.get(name));

        while let Some(service) = unvisited.pop() {
            let network_peer = match &service.network_mode {
                NetworkMode::Service(peer) => Some(peer),
                _ => None,
            };
            for dependency in service.depends_on.keys().chain(network_peer) {
                if needed.insert(dependency) {
                    unvisited.extend(self.services.get(dependency));
                }
            }
        }

        needed
    }
}

impl ContainerSpec {
    pub(super) fn mount_of(&self, volume: &str) -> Option<&Mount> {
        self.mounts
            .iter()
            .find(|mount| matches!(&mount.source, MountSource::Volume { key, .. } if key == volume))
    }
}

impl ServiceSpec {
    /// Returns this spec with `verify` as its process, if it has that key. The replicas are
    /// running, so it cannot write to their data.
    pub fn with_verify(&self) -> Option<Self> {
        let command = Some(self.verify.clone()).filter(|command| !command.is_empty())?;

        let mut spec = self.clone();
        let version = format!("{} {}", self.spec_hash, command.join("\0"));
        spec.spec_hash = SpecHash::new(sha256_hex(version.as_bytes()));
        spec.container.entrypoint = Some(command);
        spec.container.command = Some(Vec::new());
        for mount in &mut spec.container.mounts {
            mount.read_only |= matches!(
                mount.source,
                MountSource::Volume { .. } | MountSource::Bind(_)
            );
        }

        Some(spec)
    }
}
