//! Compares the containers on the client's machine with the files that will replace them.
//!
//! The files alone do not show where the data is. A stack that was started with `--env-file`, for
//! example, mounts another folder than its files name. The invariant is that **a move leaves no
//! data behind, and leaves no container with the original of a copy**, or else it is refused.

use std::collections::BTreeSet;

use super::stack::{ComposeContainer, ComposeMount, ComposeStack, PlannedImport};
use crate::deployments::losses::Loss;
use crate::id::NetworkName;
use crate::manifest::bind_list::BindMount;
use crate::manifest::bind_mounts;
use crate::manifest::bundle::Bundle;
use crate::manifest::spec::{DeploymentSpec, MountSource, ServiceSpec};
use crate::manifest::storage::{is_inside, is_socket, overlaps};
use crate::notice::Notice;
use crate::shell::Suggestion;

const ALIGN_FILES: &str = "to use the stack's own files, set `environment` in jaco.yaml to its env \
    file, and put COMPOSE_FILE and the variables from your shell into that; quote numbers such as \
    022; after an edit, run `docker compose up -d`";

pub(super) struct Comparison<'a> {
    spec: &'a DeploymentSpec,
    stack: &'a ComposeStack,
    binds: Vec<BindMount>,
    /// The reasons against the move, each with its remedy.
    pub(super) obstacles: BTreeSet<String>,
    pub(super) notices: BTreeSet<Notice>,
    /// The mounts that keep showing the original of a copied folder, such as a backup tool's.
    pub(super) losses: BTreeSet<Loss>,
}

impl<'a> Comparison<'a> {
    pub(super) fn of(
        bundle: &Bundle,
        spec: &'a DeploymentSpec,
        stack: &'a ComposeStack,
        imports: &[PlannedImport],
    ) -> Self {
        let mut this = Self {
            spec,
            stack,
            binds: bind_mounts::list(bundle, spec),
            obstacles: BTreeSet::new(),
            notices: BTreeSet::new(),
            losses: BTreeSet::new(),
        };

        let is_running = stack
            .containers
            .iter()
            .any(|container| container.is_running);
        let mut differences = BTreeSet::new();
        for container in &stack.containers {
            if let Some(service) = spec.services.get(container.service.as_str()) {
                differences.extend(
                    container
                        .mounts
                        .iter()
                        .filter_map(|mount| this.changed_mount(container, mount, service)),
                );
                differences.extend(changed_variables(container, service));
                differences.extend(opened_port(container, spec, service));
                this.obstacles.extend(failing_check(container));
                this.check_neighbours(container, service);
                this.notices.extend(routed_nginx(container, spec));
                if is_running && !container.is_running && !service.may_complete() {
                    this.notices.insert(Notice::StoppedServiceStarts {
                        service: container.service.to_string(),
                    });
                }
            } else {
                this.check_omitted(container);
            }
        }
        if !differences.is_empty() {
            this.obstacles.insert(format!(
                "{}: {ALIGN_FILES}",
                Vec::from_iter(differences).join(", ")
            ));
        }

        for (name, containers) in stack.by_service() {
            if let Some(service) = spec.services.get(name)
                && containers.len() > service.replicas.max(1) as usize
            {
                this.notices.insert(Notice::FewerContainers {
                    name: name.to_string(),
                    count: containers.len(),
                });
            }
        }

        if stack.containers.is_empty() && stack.deployed.services.is_empty() {
            this.obstacles.extend(
                stack
                    .others
                    .iter()
                    .find_map(|other| former_folder(other, spec)),
            );
        }

        for (key, volume) in &spec.volumes {
            if let Some(device) = volume.driver_opts.get("device")
                && device.starts_with('.')
                && spec.mounting(key).next().is_some()
            {
                this.obstacles.insert(format!(
                    "a node cannot find the `device` of volume {key}: change it to {}",
                    stack.locate(device)
                ));
            }
        }

        for import in imports {
            this.check_other_containers(&import.key, import.volume.as_ref());
            if import.volume.is_none() {
                this.check_other_binds(&import.key);
            }
        }
        for bind in this.binds.clone() {
            if !bind.is_data()
                && !bind.is_file
                && !bind.read_only
                && !stack.deployed.services.contains(&bind.service)
            {
                this.check_other_containers(&bind.path, None);
            }
        }
        this
    }

    /// Checks a container whose service the files lack. The ingress replaces a proxy.
    fn check_omitted(&mut self, container: &ComposeContainer) {
        let ComposeContainer { name, service, .. } = container;
        let is_proxy = container.ports.contains(&80) || container.ports.contains(&443);

        if container.is_running && !is_proxy {
            self.obstacles.insert(format!(
                "{service} runs, and is not an active service: pass its --profile, or run `docker \
                 stop {name}`"
            ));
        } else if container.is_running {
            self.notices.insert(Notice::ProxyStays {
                service: service.to_string(),
            });
        }
    }

    /// Checks for containers outside the stack that share a Docker network with a service, such as
    /// a common database. A network that the files have dropped is no longer needed.
    fn check_neighbours(&mut self, container: &ComposeContainer, service: &ServiceSpec) {
        for network in &container.networks {
            let is_joined = service.networks.contains_key(&NetworkName::shared(network));
            let remedy = if is_joined {
                "stop them until they move in too, or use published ports and drop that network \
                 from the services' `networks`"
            } else if self.stack.networks.contains(network) {
                "stop them until they move in too, or use published ports and run `docker \
                 network disconnect` for them"
            } else {
                continue;
            };

            let neighbours: Vec<&str> = self
                .stack
                .others
                .iter()
                .filter(|other| other.is_running && other.networks.contains(network))
                .map(|other| other.name.as_str())
                .collect();
            if !neighbours.is_empty() {
                self.obstacles.insert(format!(
                    "it would be cut off from containers on the Docker network {network} ({}): \
                     {remedy}",
                    neighbours.join(", ")
                ));
            }
        }
    }

    /// Describes a mount whose data the new container would not get.
    fn changed_mount(
        &self,
        container: &ComposeContainer,
        old: &ComposeMount,
        service: &ServiceSpec,
    ) -> Option<String> {
        let new = service
            .container
            .mounts
            .iter()
            .find(|mount| mount.target == old.target)
            .map(|mount| &mount.source);
        let bind = match new {
            Some(MountSource::Bind(bind)) => Some(&bind.path),
            _ => self
                .binds
                .iter()
                .find(|bind| {
                    bind.service.as_str() == container.service && bind.target == old.target
                })
                .map(|bind| &bind.path),
        };

        let is_kept = match (new, &old.volume) {
            (None, Some(_)) => container.image_volumes.contains(&old.target),
            (None, None) => !old.is_writable || is_socket(&old.source),
            (Some(MountSource::Volume { key, .. }), Some(name)) => self
                .spec
                .volumes
                .get(key)
                .is_some_and(|volume| !volume.external || volume.engine_name == *name),
            (Some(source), Some(_)) => *source == MountSource::Anonymous,
            (Some(source), None) => bind.map_or(matches!(source, MountSource::Files(_)), |bind| {
                let path = self.stack.locate(bind);
                // Docker Desktop puts a prefix before the paths of its host. It is never a node.
                old.source == path || self.stack.node.is_none() && old.source.ends_with(&path)
            }),
        };

        let source = old.volume.as_ref().unwrap_or(&old.source);
        (!is_kept && service.keeps(&old.target)).then(|| {
            format!(
                "{} has {source} at {}, and the files do not",
                container.service, old.target
            )
        })
    }

    /// Checks for containers outside the stack that would stay with the original of a copy.
    fn check_other_containers(&mut self, key: &str, volume: Option<&String>) {
        let folder = self.stack.locate(key);
        let remedy = if volume.is_some() {
            "make it `external`"
        } else {
            "give it an absolute path"
        };

        for other in &self.stack.others {
            for mount in &other.mounts {
                let name = &other.name;
                let is_shared = mount.volume.as_ref() == volume
                    && (volume.is_some() || self.stack.leads_into(&mount.source, &folder));

                if is_shared {
                    self.obstacles.insert(format!(
                        "the container {name} mounts {key} too, and would not get the copy: \
                         {remedy}, or remove that container"
                    ));
                } else if volume.is_none() && self.stack.leads_into(&folder, &mount.source) {
                    self.losses.insert(Loss::OutdatedMount {
                        reader: name.clone(),
                        folder: key.to_owned(),
                    });
                }
            }
        }
    }

    /// Checks for binds of the project that show a copied folder now, and would not show the copy.
    fn check_other_binds(&mut self, key: &str) {
        let folder = self.stack.locate(key);

        for (name, service) in &self.spec.services {
            for (path, _) in self.spec.host_mounts(service) {
                if self.stack.leads_into(&path, &folder)
                    || is_inside(&path, &self.stack.folder) && overlaps(&path, &folder)
                {
                    self.obstacles.insert(format!(
                        "{path} of {name} would not show the copy of {key}: make both paths \
                         relative, or both absolute"
                    ));
                } else if self.stack.leads_into(&folder, &path) {
                    self.losses.insert(Loss::OutdatedMount {
                        reader: name.to_string(),
                        folder: key.to_owned(),
                    });
                }
            }
        }

        // `volumes::bind_layout` joins all other nested binds.
        for BindMount { path, service, .. } in self.binds.iter().filter(|bind| {
            !bind.is_data() && (bind.is_file || bind.path.ends_with('.') && bind.read_only)
        }) {
            if overlaps(path, key) {
                self.obstacles.insert(format!(
                    "{path} of {service} would not show changes of {key}: mount {key} instead, or \
                     accept that with `binds: {{{path}: config}}` in jaco.yaml"
                ));
            }
        }
    }
}

/// Returns the notice for an nginx whose clients become the ingress. An image that is built from
/// the official one has another name, but inherits its variable.
fn routed_nginx(container: &ComposeContainer, spec: &DeploymentSpec) -> Option<Notice> {
    let is_nginx = container.image.contains("nginx")
        || container.image_environment.contains_key("NGINX_VERSION");
    let mut routes = spec.routes.iter();
    let is_routed = routes.any(|route| route.service.as_str() == container.service);

    (is_nginx && is_routed).then(|| Notice::NginxBehindIngress {
        service: container.service.clone(),
    })
}

/// Describes a container that seems to be of this project, from before its folder was renamed.
fn former_folder(container: &ComposeContainer, spec: &DeploymentSpec) -> Option<String> {
    let ComposeContainer { name, project, .. } = container;
    let folder = container.missing_folder.as_ref()?;
    let service = spec.services.get(container.service.as_str())?;

    (container.is_running && service.container.image == container.image).then(|| {
        format!(
            "{name} was started in {folder}, which no longer exists: if it belongs to this \
             project, run {compose} here, and otherwise stop it during the move",
            compose = Suggestion::new("docker compose")
                .option("-p", project)
                .literal("up -d --force-recreate")
        )
    })
}

/// Describes a failing health check, which docker compose tolerates and a deploy would wait for.
fn failing_check(container: &ComposeContainer) -> Option<String> {
    (container.is_running && container.is_unhealthy).then(|| {
        format!(
            "{} is unhealthy, and would get no requests: correct its `healthcheck` or set \
             `disable: true` there, and run `docker compose up -d`",
            container.service
        )
    })
}

/// Describes the variables that would get another value, such as the default of a password.
fn changed_variables(container: &ComposeContainer, service: &ServiceSpec) -> Option<String> {
    let changed: Vec<&str> = container
        .environment
        .iter()
        .filter(|(name, value)| {
            service
                .container
                .environment
                .get(*name)
                .or(container.image_environment.get(*name))
                != Some(value)
        })
        .map(|(name, _)| name.as_str())
        // Docker adds this itself. It also adds the proxies of its client, but those would be lost.
        .filter(|name| *name != "PATH")
        .collect();

    (!changed.is_empty()).then(|| {
        format!(
            "the files change {} of {}",
            changed.join(" and "),
            container.service
        )
    })
}

/// Describes a port on the loopback address that other hosts could reach after the move.
fn opened_port(
    container: &ComposeContainer,
    spec: &DeploymentSpec,
    service: &ServiceSpec,
) -> Option<String> {
    let port = service
        .ports
        .iter()
        .find(|port| !port.is_local && container.loopback_ports.contains(&port.host))?;

    (!spec.is_enclosed(service)).then(|| {
        format!(
            "the files open port {} of {} to other hosts",
            port.host, container.service
        )
    })
}
