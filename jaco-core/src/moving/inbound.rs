//! Decides what a first deploy copies from docker compose, and to which node.

use std::collections::{BTreeMap, BTreeSet};

use crate::cluster::audit::{Event, EventType};
use crate::cluster::node::NodeStatus;
use crate::cluster::volumes::unnamed_key;
use crate::error::Error;
use crate::id::{NodeName, ServiceName};
use crate::manifest::bind_facts::{ComposeOrigin, is_generated_hostname};
use crate::manifest::bundle::Bundle;
use crate::manifest::spec::{
    Attribute, DeploymentSpec, MountSource, Placement, ServiceSpec, VolumeSpec,
};
use crate::manifest::{BindKind, is_same_path};
use crate::release::Version;
use crate::view::cluster::{NodeInventory, NodeRow};
use crate::view::volume::VolumeList;
use crate::volumes::bind_layout::below;

/// The containers and volumes that docker compose has for the project on the client's machine.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct ComposeStack {
    pub containers: Vec<ComposeContainer>,
    /// The Docker name of each volume, by its key in the compose file.
    pub volumes: BTreeMap<String, String>,
    /// The node that the client's machine is, if it is one.
    pub node: Option<NodeName>,
}

/// A container of docker compose.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct ComposeContainer {
    pub id: String,
    pub service: String,
    pub hostname: String,
    pub is_running: bool,
    /// True for `restart: always`, with which Docker starts a stopped container after a reboot.
    pub always_restarts: bool,
    /// The Docker names of its volumes, by their path in the container.
    pub volumes: BTreeMap<String, String>,
}

/// The steps of a move.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct MoveIn {
    pub imports: Vec<PlannedImport>,
    /// The containers to stop, in stages, so that a database outlasts its clients.
    pub stops: Vec<Vec<ComposeContainer>>,
    pub origin: ComposeOrigin,
}

/// The copy of one volume or folder.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct PlannedImport {
    /// The volume's name in `jaco volume` commands, which for a folder is its path.
    pub key: String,
    /// The Docker volume to copy, or `None` for the folder.
    pub volume: Option<String>,
    /// The paths in the folder that are imports of their own.
    pub omitted: Vec<String>,
    pub node: NodeName,
}

impl MoveIn {
    /// Returns true if the deploy must stop or copy something, for which it needs consent.
    pub fn has_work(&self) -> bool {
        !self.imports.is_empty()
            || self
                .stops
                .iter()
                .flatten()
                .any(|container| container.is_running)
    }

    /// Describes the steps, one in each line.
    pub fn steps(&self) -> Vec<String> {
        let mut steps = Vec::from_iter(self.imports.iter().map(|import| {
            let kind = if import.volume.is_some() {
                "volume"
            } else {
                "folder"
            };
            format!("copy {kind} {} to {}", import.key, import.node)
        }));

        let running = self
            .stops
            .iter()
            .flatten()
            .filter(|container| container.is_running);
        let services = BTreeSet::from_iter(running.map(|container| container.service.as_str()));
        if !services.is_empty() {
            let services = Vec::from_iter(services).join(", ");
            steps.push(format!(
                "stop the containers of docker compose ({services})"
            ));
        }
        steps
    }
}

/// Returns true if all nodes can receive the stream of `ports::volume_worker::tree_stream`.
pub fn supports_streams(inventory: &NodeInventory) -> bool {
    inventory.nodes.iter().all(|row| {
        let version: Option<Version> = row.version.as_ref().and_then(|text| text.parse().ok());
        version >= Some(Version::new(0, 3, 0))
    })
}

/// Plans the move. Unless `is_requested`, a volume that the cluster has counts as imported, and a
/// stack without data is left running.
///
/// # Errors
///
/// `validation_failed` with every obstacle and its remedy.
pub fn plan(
    (bundle, spec): (&Bundle, &DeploymentSpec),
    stack: &ComposeStack,
    inventory: &NodeInventory,
    existing: &VolumeList,
    is_requested: bool,
) -> Result<MoveIn, Error> {
    let mut obstacles = Vec::new();
    let sources = sources(bundle, spec, stack, &mut obstacles);
    let has_host_data = !stack.containers.is_empty()
        && spec.services.values().any(|service| {
            !spec.host_data(service).is_empty() || !spec.device_volumes(service).is_empty()
        });
    if sources.is_empty() && !has_host_data && !is_requested {
        return Ok(MoveIn::default());
    }
    if has_host_data && stack.node.is_none() {
        obstacles.push(
            "its absolute paths and external volumes are on this machine, which is no node: add \
             it to the cluster"
                .to_owned(),
        );
    }

    let name = &spec.name;
    let is_running = stack
        .containers
        .iter()
        .any(|container| container.is_running);
    let mut imports = Vec::new();
    for (key, volume) in &sources {
        let mut rows = existing.volumes.iter();
        if rows.any(|row| row.deployment == *name && is_same_path(&row.volume, key)) {
            if is_running || is_requested {
                obstacles.push(format!(
                    "the cluster has its own {key}: run `jaco volume remove {name}/{key}`"
                ));
            }
        } else if let Some(node) = node_for(spec, key, stack, inventory) {
            let inner = sources.keys().filter_map(|other| below(other, key));
            imports.push(PlannedImport {
                key: key.clone(),
                volume: volume.clone(),
                omitted: inner
                    .filter(|_| volume.is_none())
                    .map(str::to_owned)
                    .collect(),
                node,
            });
        } else {
            obstacles.push(format!(
                "no node can run all services with {key}: check their placement"
            ));
        }
    }

    if !obstacles.is_empty() {
        let message = format!(
            "{name} has data on this machine, and cannot move in: {}; or pass --start-empty to \
             copy nothing",
            obstacles.join("; ")
        );
        return Err(Error::invalid("volumes", message));
    }
    Ok(MoveIn {
        imports,
        stops: stop_order(spec, stack),
        origin: origin(stack, has_host_data),
    })
}

/// Keeps a folder a volume if it was empty for the plan, and got text before the stack stopped.
pub fn keep_imported_kinds(planned: &Bundle, last: &mut Bundle) {
    let binds = planned.binds.clone().into_iter();

    last.binds
        .extend(binds.filter(|(_, bound)| bound.kind == BindKind::Data));
}

/// Returns true if the audit log proves that no container has had the volumes of a move that began
/// at the log index `began_at`: it still has an import, and no apply.
pub fn are_imports_unused(events: &[Event], deployment: &str, began_at: u64) -> bool {
    let has = |kind| {
        events.iter().any(|event| {
            event.kind == kind
                && event.index > began_at
                && event
                    .payload
                    .get("deployment")
                    .is_some_and(|name| name == deployment)
        })
    };

    has(EventType::VolumeRestore) && !has(EventType::Apply) && !has(EventType::Delete)
}

/// Checks the target of `jaco volume import` against the project's files.
///
/// # Errors
///
/// `validation_failed` if no service would get the data.
pub fn check_import(spec: &DeploymentSpec, key: &str) -> Result<(), Error> {
    let declared = spec
        .volumes
        .iter()
        .find(|(other, _)| is_same_path(other, key));
    let is_unnamed = key
        .split_once(':')
        .is_some_and(|(service, _)| spec.services.contains_key(service));

    let message = match declared {
        Some((key, volume)) if has_own_name(spec, key, volume) => own_name_obstacle(key),
        None if !is_unnamed => format!(
            "the project has no volume {key}; it has: {}",
            Vec::from_iter(spec.volumes.keys().cloned()).join(", ")
        ),
        _ => return Ok(()),
    };
    Err(Error::invalid("volume", message))
}

fn has_own_name(spec: &DeploymentSpec, key: &str, volume: &VolumeSpec) -> bool {
    volume.engine_name != VolumeSpec::of(spec.name.as_str(), key).engine_name
}

fn own_name_obstacle(key: &str) -> String {
    format!("volume {key} has a `name`: remove it to get a copy, or make the volume `external`")
}

/// Returns the Docker volume to copy for each key, or `None` for a folder.
fn sources(
    bundle: &Bundle,
    spec: &DeploymentSpec,
    stack: &ComposeStack,
    obstacles: &mut Vec<String>,
) -> BTreeMap<String, Option<String>> {
    let folders = bundle.bind_owners();
    let mut sources = BTreeMap::new();

    for key in spec.volumes.keys() {
        // A container can fill an empty folder before it stops.
        let has_files = folders.iter().any(|(path, folder)| {
            folder.has_files
                && (path == key || below(key, path).is_some() && spec.volumes.contains_key(path))
        });
        if folders.contains_key(key) && (has_files || !stack.containers.is_empty()) {
            sources.insert(key.clone(), None);
        } else if let Some(volume) = stack.volumes.get(key) {
            sources.insert(key.clone(), Some(volume.clone()));
        }
    }

    // A container shows which volume has the data, whatever the files call it by now.
    let mut mounted: BTreeMap<String, BTreeSet<&String>> = BTreeMap::new();
    for container in &stack.containers {
        for (path, volume) in &container.volumes {
            if let Some(key) = key_at(spec, &container.service, path.trim_end_matches('/')) {
                mounted.entry(key).or_default().insert(volume);
            }
        }
    }
    for (key, mut volumes) in mounted {
        if volumes.len() > 1 {
            obstacles.push(format!(
                "several containers have their own {key}: scale the service to 1, or list the \
                 path as `disposable` in jaco.yaml"
            ));
        }
        sources.insert(key, volumes.pop_first().cloned());
    }

    for (key, volume) in &spec.volumes {
        if !volume.is_plain() {
            sources.remove(key);
        } else if sources.contains_key(key) && has_own_name(spec, key, volume) {
            obstacles.push(own_name_obstacle(key));
        }
    }
    sources
}

/// Returns the key of the volume that a service will have at a path.
fn key_at(spec: &DeploymentSpec, service: &str, path: &str) -> Option<String> {
    let (name, service) = spec.services.get_key_value(service)?;
    let mount = service
        .container
        .mounts
        .iter()
        .find(|mount| mount.target == path);

    match mount.map(|mount| &mount.source) {
        Some(MountSource::Volume { key, .. }) => Some(key.clone()),
        None | Some(MountSource::Anonymous) => service.keeps(path).then(|| unnamed_key(name, path)),
        Some(_) => None,
    }
}

/// Returns the client's own node if it suits the services, and otherwise the first that does.
fn node_for(
    spec: &DeploymentSpec,
    key: &str,
    stack: &ComposeStack,
    inventory: &NodeInventory,
) -> Option<NodeName> {
    let users = connected_services(spec, key);

    inventory
        .nodes
        .iter()
        .map(|row| &row.node)
        .filter(|node| node.status == NodeStatus::Ready)
        .filter(|node| users.iter().all(|name| suits(node, &spec.services[*name])))
        .min_by_key(|node| Some(&node.hostname) != stack.node.as_ref())
        .map(|node| node.hostname.clone())
}

/// Returns the users of a volume, and all services that other volumes tie to them.
fn connected_services<'a>(spec: &'a DeploymentSpec, key: &'a str) -> BTreeSet<&'a ServiceName> {
    let owner = key.split_once(':').map(|(service, _)| service);
    let mut keys = BTreeSet::from([key]);
    let mut users = BTreeSet::new();

    while let Some((name, service)) = spec.services.iter().find(|(name, service)| {
        let overlaps = |own| {
            keys.iter()
                .any(|key| own == *key || below(own, key).or(below(key, own)).is_some())
        };
        !users.contains(name)
            && (owner == Some(name.as_str()) || service.volume_keys().any(overlaps))
    }) {
        users.insert(name);
        keys.extend(service.volume_keys());
    }
    users
}

fn suits(node: &NodeRow, service: &ServiceSpec) -> bool {
    let is_listed = match &service.placement {
        Placement::Hosts(hosts) => hosts.contains(&node.hostname),
        _ => true,
    };

    is_listed
        && service.constraints.iter().all(|constraint| {
            let actual = match &constraint.attribute {
                Attribute::Hostname => Some(node.hostname.as_str()),
                Attribute::Label(key) => node.labels.get(key).map(String::as_str),
                // The list of nodes lacks it, and the apply checks it.
                Attribute::Arch => return true,
            };
            (actual == Some(&constraint.value)) == constraint.equal
        })
}

fn stop_order(spec: &DeploymentSpec, stack: &ComposeStack) -> Vec<Vec<ComposeContainer>> {
    let mut stages = Vec::new();
    let mut rest = stack.containers.clone();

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

fn origin(stack: &ComposeStack, has_host_data: bool) -> ComposeOrigin {
    let hostnames = stack
        .containers
        .iter()
        .filter(|container| {
            is_generated_hostname(&container.hostname)
                && container.id.starts_with(&container.hostname)
        })
        .map(|container| {
            (
                container.service.as_str().into(),
                container.hostname.clone(),
            )
        });

    ComposeOrigin {
        hostnames: hostnames.collect(),
        node: stack.node.clone().filter(|_| has_host_data),
    }
}
