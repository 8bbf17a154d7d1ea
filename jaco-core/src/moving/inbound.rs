//! Decides what a deploy copies from docker compose.

use std::collections::{BTreeMap, BTreeSet};

use super::comparison::Comparison;
use super::destination::node_for;
use super::stack::{ComposeContainer, ComposeStack, PlannedImport};
use super::unmounted;
use crate::access::view::audit::AuditRow;
use crate::cluster::audit::EventType;
use crate::cluster::volumes::{sibling_key, split_sibling};
use crate::deployments::losses::Loss;
use crate::error::Error;
use crate::health::view::cluster::NodeList;
use crate::id::ServiceName;
use crate::images::Digest;
use crate::manifest::bind_facts::ComposeOrigin;
use crate::manifest::bundle::Bundle;
use crate::manifest::data_volumes::{is_path_key, split_unnamed, unnamed_key};
use crate::manifest::spec::{DeploymentSpec, MountSource, Placement, ServiceSpec, VolumeSpec};
use crate::manifest::{BindKind, is_same_path};
use crate::notice::Notice;
use crate::shell;
use crate::status::overview::DeployedParts;
use crate::volumes::bind_layout::below;
use crate::volumes::view::volume::VolumeList;

/// The steps of a move.
#[derive(Clone, Debug, Default)]
pub struct MoveIn {
    pub imports: Vec<PlannedImport>,
    /// The containers to stop, in stages, so that a database outlasts its clients.
    pub stops: Vec<Vec<ComposeContainer>>,
    /// The effects of the move that the user may not expect.
    pub notices: Vec<Notice>,
    /// The files that stay behind, and the mounts that miss later writes. Each needs consent.
    pub losses: Vec<Loss>,
    origin: ComposeOrigin,
    /// The images that the containers run.
    images: BTreeMap<ServiceName, Digest>,
}

impl MoveIn {
    /// Adds what the services take over from their old containers.
    pub fn annotate(&self, bundle: &mut Bundle) {
        bundle.facts.compose_origin = Some(self.origin.clone());

        let mut images = self.images.clone();
        images.extend(bundle.facts.promoted_images.clone());
        if !images.is_empty() {
            bundle.facts.promoted_images = images;
        }
    }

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

        steps.extend(self.origin.hosts.iter().map(|(service, node)| {
            format!("keep {service} on {node}, whose paths, devices or network it uses")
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

/// Returns true if the files have a service or a volume that the deployment lacks.
pub fn has_new_parts(spec: &DeploymentSpec, deployed: &DeployedParts) -> bool {
    spec.services.iter().any(|(name, service)| {
        !deployed.services.contains(name)
            || service
                .volume_keys()
                .any(|key| !deployed.volumes.contains(key))
    })
}

/// Plans the move. Unless `is_requested`, a volume that the cluster has counts as imported, and a
/// stack without data is left running on a machine that is no node.
///
/// # Errors
///
/// `validation_failed` with every obstacle and its remedy.
pub fn plan(
    (bundle, spec): (&Bundle, &DeploymentSpec),
    stack: &ComposeStack,
    inventory: &NodeList,
    existing: &VolumeList,
    is_requested: bool,
) -> Result<MoveIn, Error> {
    let name = &spec.name;
    let is_in_cluster = |key: &str| {
        existing.volumes.iter().any(|row| {
            row.deployment == *name
                && is_same_path(split_sibling(&row.volume).0, split_sibling(key).0)
        })
    };

    let mut obstacles = Vec::new();
    let sources = sources(bundle, spec, stack, is_requested, &mut obstacles);
    for key in named_volumes(bundle, spec, stack) {
        let is_expected = is_requested
            || stack
                .other_projects
                .get(key)
                .is_some_and(|others| others.contains(name.as_str()));
        if is_expected && !sources.contains_key(key) && !is_in_cluster(key) {
            obstacles.push(no_source(key, stack));
        }
    }

    let has_host_data = stack
        .containers
        .iter()
        .filter_map(|container| spec.services.get(container.service.as_str()))
        .any(|service| {
            spec.host_mounts(service).next().is_some() || !spec.device_volumes(service).is_empty()
        });
    // On a node, the stack is in production, and its workers would run twice.
    let would_run_twice = stack.node.is_some()
        && stack.containers.iter().any(|container| {
            container.is_running && spec.services.contains_key(container.service.as_str())
        });
    let is_needed = has_host_data || would_run_twice || is_requested;
    if sources.is_empty() && obstacles.is_empty() && !is_needed {
        return Ok(MoveIn::default());
    }
    if has_host_data && stack.node.is_none() {
        obstacles.push(
            "its absolute paths and external volumes are on this machine, which is no node: add \
             it to the cluster"
                .to_owned(),
        );
    }

    let is_running = stack
        .containers
        .iter()
        .any(|container| container.is_running);

    // A single file is not imported, but an earlier deployment may have left writes to it.
    for row in existing
        .volumes
        .iter()
        .filter(|row| is_running && row.deployment == *name)
    {
        let bound = bundle.binds.get(&row.volume);
        if bound.is_some_and(|bound| bound.kind == BindKind::Config && !bound.is_chosen)
            && !sources.contains_key(&row.volume)
            && stack.deployed.services.is_empty()
        {
            obstacles.push(second_history(spec, &row.volume));
        }
    }

    let mut imports = Vec::new();
    for (key, volume) in &sources {
        if is_in_cluster(key) {
            if is_running || is_requested || stack.has_returned {
                obstacles.push(second_history(spec, key));
            }
        } else if let Some(node) = node_for(spec, key, stack, inventory, existing) {
            let inner = sources
                .keys()
                .chain(&stack.deployed.volumes)
                .filter_map(|other| below(other, key));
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

    if is_running && !stack.deployed.services.is_empty() {
        obstacles
            .push("a new service still runs here: run `docker compose stop` for it".to_owned());
    }
    let comparison = Comparison::of(bundle, spec, stack, &imports);
    obstacles.extend(comparison.obstacles);

    if !obstacles.is_empty() {
        let message = format!(
            "{name} cannot move in: {}; or pass --start-empty to copy nothing",
            obstacles.join("; ")
        );
        return Err(Error::invalid("volumes", message));
    }
    Ok(MoveIn {
        imports,
        stops: stack.stop_order(spec),
        notices: Vec::from_iter(comparison.notices),
        losses: (comparison.losses.into_iter())
            .chain(unmounted::losses(spec, stack))
            .collect(),
        images: stack.images(spec),
        origin: ComposeOrigin {
            volume_names: spec
                .volumes
                .iter()
                .filter(|(key, volume)| {
                    sources.contains_key(*key) && has_own_name(spec, key, volume)
                })
                .map(|(key, volume)| (key.clone(), volume.engine_name.clone()))
                .collect(),
            originals: originals(bundle, stack, &sources),
            hosts: stack.hosts(spec),
            node: stack.node.clone().filter(|_| has_host_data),
            ..stack.hostnames()
        },
    })
}

/// Returns the keys of the volumes that docker compose creates, and that the deployment lacks.
fn named_volumes<'a>(
    bundle: &Bundle,
    spec: &'a DeploymentSpec,
    stack: &ComposeStack,
) -> Vec<&'a String> {
    spec.volumes
        .iter()
        .filter(|(key, volume)| volume.is_plain() && spec.mounting(key).next().is_some())
        .map(|(key, _)| key)
        .filter(|key| !bundle.binds.contains_key(*key) && !stack.deployed.volumes.contains(*key))
        .filter(|key| split_unnamed(key).is_none())
        .collect()
}

fn no_source(key: &str, stack: &ComposeStack) -> String {
    let others = stack.other_projects.get(key).into_iter().flatten();
    let settings = Vec::from_iter(
        others.map(|project| format!("COMPOSE_PROJECT_NAME={}", shell::quote(project))),
    );

    let remedy = if settings.is_empty() {
        "run this on the host that has it".to_owned()
    } else {
        format!(
            "if it had another name, put {} before this command",
            settings.join(" or ")
        )
    };
    format!(
        "the project has no volume {key} on this machine: {remedy}, or run `docker compose create` \
         if that volume is new"
    )
}

fn second_history(spec: &DeploymentSpec, key: &str) -> String {
    format!(
        "the cluster has its own {key}, which --start-empty keeps: only if the data on this \
         machine is newer, run `jaco volume remove {}/{key}`",
        spec.name
    )
}

/// Keeps a folder a volume if it was empty for the plan, and got text before the stack stopped.
pub fn keep_imported_kinds(planned: &Bundle, last: &mut Bundle) {
    let binds = planned.binds.clone().into_iter();

    last.binds
        .extend(binds.filter(|(_, bound)| bound.kind == BindKind::Data));
}

/// Returns true if the audit log proves that no container has had the volumes of a move that began
/// at the log index `began_at`: it still has an import, and no apply.
pub fn are_imports_unused(events: &[AuditRow], deployment: &str, began_at: u64) -> bool {
    let has = |kind| {
        events
            .iter()
            .any(|event| event.is_a(kind) && event.index > began_at && concerns(event, deployment))
    };

    let has_run = [
        EventType::Apply,
        EventType::Scale,
        EventType::Restart,
        EventType::Delete,
    ];
    has(EventType::VolumeRestore) && !has_run.into_iter().any(has)
}

/// Returns true if the audit log has an import for a deployment, and no later deletion of it.
pub fn has_import_since_deletion(events: &[AuditRow], deployment: &str) -> bool {
    events
        .iter()
        .filter(|event| event.is_a(EventType::VolumeRestore) || event.is_a(EventType::Delete))
        .filter(|event| concerns(event, deployment))
        .max_by_key(|event| event.index)
        .is_some_and(|event| event.is_a(EventType::VolumeRestore))
}

fn concerns(event: &AuditRow, deployment: &str) -> bool {
    event
        .payload
        .get("deployment")
        .is_some_and(|name| name == deployment)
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
        Some((key, volume)) if has_own_name(spec, key, volume) => {
            format!("volume {key} has a `name`: remove it, or use `jaco deploy --move-in`")
        }
        None if !is_unnamed => format!(
            "the project has no volume {key}; it has: {}",
            Vec::from_iter(spec.volumes.keys().cloned()).join(", ")
        ),
        _ => return Ok(()),
    };
    Err(Error::invalid("volume", message))
}

fn has_own_name(spec: &DeploymentSpec, key: &str, volume: &VolumeSpec) -> bool {
    !is_path_key(key) && volume.engine_name != VolumeSpec::of(spec.name.as_str(), key).engine_name
}

/// Returns the Docker volume to copy for each key, or `None` for a folder.
fn sources(
    bundle: &Bundle,
    spec: &DeploymentSpec,
    stack: &ComposeStack,
    is_requested: bool,
    obstacles: &mut Vec<String>,
) -> BTreeMap<String, Option<String>> {
    let folders = &bundle.facts.bind_owners;
    let mut sources = BTreeMap::new();

    let is_in_use = is_requested
        || stack
            .containers
            .iter()
            .any(|container| container.is_running);
    for (key, volume) in &spec.volumes {
        // The deploy itself brings a single file, and a folder that nothing writes to.
        if spec.has_project_files(key) && (volume.is_file || !is_in_use) {
            continue;
        }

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
    for (service, containers) in stack.by_service() {
        for (origin, container) in (1..).zip(&containers) {
            for (path, volume) in container.volumes() {
                let Some(mut key) = key_at(spec, service, path) else {
                    continue;
                };
                if containers.len() > 1 && split_unnamed(&key).is_some() {
                    key = sibling_key(&key, origin);
                    check_siblings(
                        service,
                        &spec.services[service],
                        containers.len(),
                        obstacles,
                    );
                }
                mounted.entry(key).or_default().insert(volume);
            }
        }
    }
    for (key, mut volumes) in mounted {
        if volumes.len() > 1 {
            obstacles.push(format!(
                "the containers have different volumes for {key}: run `docker compose up -d`"
            ));
        }
        sources.insert(key, volumes.pop_first().cloned());
    }

    sources.retain(|key, _| {
        !stack.deployed.volumes.contains(key)
            && spec
                .volumes
                .get(key)
                .is_none_or(|volume| volume.is_plain() && spec.mounting(key).next().is_some())
    });
    obstacles.dedup();
    sources
}

/// Returns the place on this machine of each bind, and of each volume among the `sources`.
fn originals(
    bundle: &Bundle,
    stack: &ComposeStack,
    sources: &BTreeMap<String, Option<String>>,
) -> BTreeMap<String, String> {
    let volumes = sources
        .iter()
        .filter_map(|(key, volume)| Some((key.clone(), volume.clone()?)));

    bundle
        .binds
        .keys()
        .filter(|path| !stack.deployed.volumes.contains(*path))
        .map(|path| (path.clone(), stack.locate(path)))
        .chain(volumes)
        .collect()
}

/// Checks that one node can run all replicas of a service, since their volumes go there.
fn check_siblings(name: &str, service: &ServiceSpec, count: usize, obstacles: &mut Vec<String>) {
    let fits = match service.placement {
        Placement::Hosts(_) | Placement::Global => 1,
        _ => service
            .replicas
            .min(service.max_replicas_per_node.unwrap_or(u32::MAX)),
    };

    if count > fits as usize {
        obstacles.push(format!(
            "{count} containers of {name} have their own volumes, and the files allow {fits} on \
             one node: change its replicas or placement, or list the paths as `disposable`"
        ));
    }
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
