//! The containers and volumes that Docker has for a project on the client's machine.

use std::collections::{BTreeMap, BTreeSet};

use crate::id::{NodeName, ServiceName};
use crate::images::{Digest, Reference};
use crate::manifest::bind_facts::{ComposeOrigin, is_generated_hostname};
use crate::manifest::bundle::Bundle;
use crate::manifest::paths;
use crate::manifest::spec::{DeploymentSpec, PullPolicy};
use crate::manifest::storage::is_inside;
use crate::status::overview::DeployedParts;

/// A project under docker compose, and its surroundings.
#[derive(Clone, Debug, Default)]
pub struct ComposeStack {
    pub containers: Vec<ComposeContainer>,
    /// The containers of other projects, and those that were started by hand.
    pub others: Vec<ComposeContainer>,
    /// The Docker name of each volume, by its key in the compose file.
    pub volumes: BTreeMap<String, String>,
    /// The other projects that have a volume, by its key.
    pub other_projects: BTreeMap<String, BTreeSet<String>>,
    /// The Docker networks that the project has created.
    pub networks: BTreeSet<String>,
    /// The node that the client's machine is, if it is one.
    pub node: Option<NodeName>,
    /// The absolute path of the project, as docker compose has spelled it.
    pub folder: String,
    /// The user's home directory.
    pub home: String,
    /// True if the project has moved in or out before, and nothing was imported since its
    /// deployment was deleted. Either side may then have the newer data.
    pub has_returned: bool,
    pub(super) deployed: DeployedParts,
    /// The mounted paths of this machine, each with its symbolic links resolved.
    real_paths: BTreeMap<String, String>,
}

/// A container on the client's machine.
#[derive(Clone, Debug, Default)]
pub struct ComposeContainer {
    pub id: String,
    pub name: String,
    pub project: String,
    pub service: String,
    /// The folder from which docker compose created it, if that no longer exists.
    pub missing_folder: Option<String>,
    /// The deployment, if it is a container of JACO.
    pub deployment: Option<String>,
    /// Its number among the containers of the service.
    pub number: u64,
    pub hostname: String,
    pub is_running: bool,
    /// True if its health check has failed too often. Docker also reports that after a stop.
    pub is_unhealthy: bool,
    /// Its restart policy as `docker update` takes it, such as `on-failure:3`.
    pub restart: String,
    /// The ports that it publishes on the host.
    pub ports: BTreeSet<u16>,
    /// Those of them that it publishes only on a loopback address.
    pub loopback_ports: BTreeSet<u16>,
    pub mounts: Vec<ComposeMount>,
    /// The output of `docker diff`: the paths that differ from its image.
    pub changes: String,
    /// The names of its Docker networks.
    pub networks: BTreeSet<String>,
    pub environment: BTreeMap<String, String>,
    /// The name of its image in the compose file.
    pub image: String,
    /// The digests of that image, each as `<repository>@<digest>`.
    pub image_digests: Vec<String>,
    pub image_environment: BTreeMap<String, String>,
    /// The paths that its image declares as volumes.
    pub image_volumes: BTreeSet<String>,
}

/// A bind or a volume of a container.
#[derive(Clone, Debug, Default)]
pub struct ComposeMount {
    /// The Docker name of the volume, or `None` for a bind.
    pub volume: Option<String>,
    /// The path on the host.
    pub source: String,
    /// The path in the container, without a final slash.
    pub target: String,
    pub is_writable: bool,
}

/// The copy of one volume or folder.
#[derive(Clone, Debug)]
pub struct PlannedImport {
    /// The volume's name in `jaco volume` commands, which for a folder is its path.
    pub key: String,
    /// The Docker volume to copy, or `None` for the folder.
    pub volume: Option<String>,
    /// The paths in the folder that are imports of their own.
    pub omitted: Vec<String>,
    pub node: NodeName,
}

impl ComposeContainer {
    /// Returns true if Docker may start it after a reboot, although it was stopped. A stop can end
    /// with an exit code that counts as a failure.
    pub fn returns_at_boot(&self) -> bool {
        self.restart == "always" || self.restart.starts_with("on-failure")
    }

    /// Returns the path at which SQLite would keep the write-ahead log of a mounted file, if that
    /// is outside all mounts. Such a log has committed writes, and a move does not copy it.
    pub fn unmounted_log(&self, file: &ComposeMount) -> Option<String> {
        let log = format!("{}-wal", file.target);
        let is_mounted = self
            .mounts
            .iter()
            .any(|mount| is_inside(&log, &mount.target));

        (file.is_writable && file.volume.is_none() && !is_mounted).then_some(log)
    }

    /// Returns the path and the Docker name of each volume.
    pub(super) fn volumes(&self) -> impl Iterator<Item = (&str, &String)> {
        self.mounts
            .iter()
            .filter_map(|mount| Some((mount.target.as_str(), mount.volume.as_ref()?)))
    }
}

impl ComposeStack {
    /// Leaves out what the cluster has already. Returns true if one of those services runs here.
    pub fn exclude(&mut self, deployed: DeployedParts) -> bool {
        let running: Vec<_> = self
            .containers
            .extract_if(.., |container| {
                deployed.services.contains(container.service.as_str())
            })
            .filter(|container| container.is_running)
            .collect();
        let runs_twice = !running.is_empty();

        self.others.extend(running);
        self.deployed = deployed;
        runs_twice
    }

    /// Records where the paths lead that the files and the other containers mount.
    pub fn resolve_links(
        &mut self,
        bundle: &Bundle,
        spec: &DeploymentSpec,
        real_path: impl Fn(&str) -> Option<String>,
    ) {
        let mut mounted = BTreeSet::from_iter(bundle.binds.keys().map(|bind| self.locate(bind)));
        for service in spec.services.values() {
            mounted.extend(spec.host_mounts(service).map(|(path, _)| path));
        }
        for other in &self.others {
            mounted.extend(other.mounts.iter().map(|mount| mount.source.clone()));
        }

        self.real_paths = mounted
            .into_iter()
            .filter(|path| path.starts_with('/'))
            .filter_map(|path| real_path(&path).map(|real| (path, real)))
            .collect();
    }

    /// Returns true if a path is in a folder, as it is written or through symbolic links.
    pub(super) fn leads_into(&self, path: &str, folder: &str) -> bool {
        let real = self.real_paths.get(path).zip(self.real_paths.get(folder));

        is_inside(path, folder) || real.is_some_and(|(path, folder)| is_inside(path, folder))
    }

    /// Returns the path on this machine of a bind in the compose file.
    pub(super) fn locate(&self, bind: &str) -> String {
        match bind.strip_prefix('~') {
            Some(rest) => paths::join("", &format!("{}{rest}", self.home)),
            None => paths::join(&self.folder, bind),
        }
    }

    /// Returns the services that must stay on this machine, although they write no data to it.
    pub(super) fn hosts(&self, spec: &DeploymentSpec) -> BTreeMap<ServiceName, NodeName> {
        self.containers
            .iter()
            .filter_map(|container| spec.services.get_key_value(container.service.as_str()))
            .filter(|(_, service)| spec.needs_its_host(service))
            .filter_map(|(name, _)| Some((name.clone(), self.node.clone()?)))
            .collect()
    }

    /// Returns the images that `docker compose up` would keep, although their tags may have moved.
    pub(super) fn images(&self, spec: &DeploymentSpec) -> BTreeMap<ServiceName, Digest> {
        let image = |container: &ComposeContainer| {
            let (name, service) = spec.services.get_key_value(container.service.as_str())?;
            let wanted = Reference::parse(&service.container.image);
            let is_kept = service.container.image == container.image
                && wanted.digest.is_none()
                && service.pull_policy == PullPolicy::Missing;

            let pulled = container
                .image_digests
                .iter()
                .map(|name| Reference::parse(name))
                .find(|pulled| is_kept && pulled.repository == wanted.repository)?;
            Some((name.clone(), Digest::Index(pulled.digest?)))
        };

        self.containers.iter().filter_map(image).collect()
    }

    /// Returns the containers of each service, in the order of their numbers.
    pub(super) fn by_service(&self) -> BTreeMap<&str, Vec<&ComposeContainer>> {
        let mut containers = Vec::from_iter(&self.containers);
        containers.sort_by_key(|container| container.number);

        let mut services: BTreeMap<&str, Vec<_>> = BTreeMap::new();
        for container in containers {
            services
                .entry(&container.service)
                .or_default()
                .push(container);
        }
        services
    }

    pub(super) fn stop_order(&self, spec: &DeploymentSpec) -> Vec<Vec<ComposeContainer>> {
        let mut stages = Vec::new();
        let mut rest = self.containers.clone();

        while !rest.is_empty() {
            let needed: BTreeSet<&str> = rest
                .iter()
                .filter_map(|container| spec.services.get(container.service.as_str()))
                .flat_map(|service| service.depends_on.keys().map(ServiceName::as_str))
                .collect();
            let stage: Vec<_> = rest
                .extract_if(.., |container| !needed.contains(container.service.as_str()))
                .collect();

            stages.push(if stage.is_empty() {
                std::mem::take(&mut rest)
            } else {
                stage
            });
        }
        stages
    }

    pub(super) fn hostnames(&self) -> ComposeOrigin {
        let mut origin = ComposeOrigin::default();

        for (service, containers) in self.by_service() {
            // A `hostname` in the files takes precedence over these.
            let mut names = containers.iter().map(|container| {
                if is_generated_hostname(&container.hostname) {
                    container.hostname.clone()
                } else {
                    format!("{:.12}", container.id)
                }
            });

            origin
                .hostnames
                .extend(names.next().map(|name| (service.into(), name)));
            if containers.len() > 1 {
                origin.siblings.insert(service.into(), names.collect());
            }
        }
        origin
    }
}
