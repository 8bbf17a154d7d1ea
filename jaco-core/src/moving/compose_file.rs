//! Rewrites the compose document of a deployment that moves out.

use serde_json::{Map, Value, json};

use super::outbound::PlannedExport;
use crate::deployments::view::changes::Change;
use crate::id::{ReplicaId, ServiceName};
use crate::images::Digest;
use crate::manifest::paths;
use crate::manifest::resolve::ASSUMED_IMAGE;
use crate::manifest::spec::{DeploymentSpec, MountSource, NetworkMode, ServiceSpec};
use crate::status::overview::StatusReport;

/// Changes a printed compose document, so that it mounts the exports. `report` is from before the
/// stop. `project` is the absolute path of the old folder, next to which other files stay.
pub fn adapt(
    document: &mut Value,
    spec: &DeploymentSpec,
    exports: &[PlannedExport],
    report: &StatusReport,
    project: &str,
) {
    for (name, settings) in &spec.services {
        let owners: Vec<&ReplicaId> = report
            .status
            .replicas
            .iter()
            .filter(|replica| replica.service == *name)
            .map(|replica| &replica.id)
            .filter(|id| exports.iter().any(|export| export.owners.contains(id)))
            .collect();

        let services = &mut document["services"];
        set_image(
            &mut services[name.as_str()],
            settings,
            report
                .parts
                .as_ref()
                .and_then(|parts| parts.digests.get(name)),
        );
        if owners.is_empty() {
            let service = &mut services[name.as_str()];
            mount_exports(service, name, settings, &Vec::from_iter(exports), project);
            set_hostname(
                service,
                settings,
                report
                    .hostnames
                    .get(name)
                    .filter(|_| settings.replicas <= 1),
            );
        }

        // Under docker compose, the replicas of one service cannot have different binds.
        let template = services[name.as_str()].clone();
        for (number, id) in (1..).zip(owners) {
            let own = Vec::from_iter(
                exports
                    .iter()
                    .filter(|export| export.owners.is_empty() || export.owners.contains(id)),
            );
            let mut service = template.clone();
            set_replicas(&mut service, 1);
            mount_exports(&mut service, name, settings, &own, project);
            set_hostname(&mut service, settings, report.replica_hostnames.get(id));

            if number == 1 {
                services[name.as_str()] = service;
            } else {
                make_sibling(&mut service, name, settings);
                let sibling = free_name(services, name);
                services[sibling] = service;
            }
        }
    }

    keep_outside_paths(document, project);
}

fn free_name(services: &Value, name: &ServiceName) -> String {
    (2..u32::MAX)
        .map(|number| format!("{name}-{number}"))
        .find(|name| services.get(name).is_none())
        .unwrap_or_default()
}

/// Keeps the sizes from `jaco scale`, given the `changes` that an apply would make. A stopped
/// service gets the size of its files, since a stop often prepares the move.
pub fn keep_sizes(document: &mut Value, changes: &[Change]) {
    for change in changes {
        if let Some([running, _]) = change.replicas
            && running > 0
        {
            set_replicas(&mut document["services"][&change.name], running);
        }
    }
}

fn set_replicas(service: &mut Value, count: u64) {
    remove_key(service, "scale");
    service["deploy"]["replicas"] = json!(count);
}

fn remove_key(service: &mut Value, key: &str) {
    if let Some(keys) = service.as_object_mut() {
        keys.retain(|other, _| other != key);
    }
}

/// Pins the image that has written the data, or has it built again. The new host may have an older
/// one under its tag.
fn set_image(service: &mut Value, settings: &ServiceSpec, digest: Option<&Digest>) {
    let image = &settings.container.image;

    if service.get("build").is_some() {
        service["pull_policy"] = json!("build");
    }
    if image == ASSUMED_IMAGE {
        remove_key(service, "image");
    } else if let Some(Digest::Index(digest)) = digest
        && service.get("build").is_none()
        && !image.contains('@')
    {
        service["image"] = json!(format!("{image}@{digest}"));
    }
}

/// Adds the name of the first replica's service as an alias. Only that one publishes ports.
fn make_sibling(service: &mut Value, name: &ServiceName, settings: &ServiceSpec) {
    remove_key(service, "ports");
    remove_key(service, "container_name");
    if settings.network_mode != NetworkMode::Networks {
        return;
    }

    let mut networks: Map<String, Value> = match service["networks"].take() {
        Value::Object(networks) => networks,
        Value::Array(names) => names
            .iter()
            .filter_map(|name| Some((name.as_str()?.to_owned(), Value::Null)))
            .collect(),
        _ => Map::from_iter([("default".to_owned(), Value::Null)]),
    };
    for network in networks.values_mut() {
        let mut aliases = network["aliases"].as_array().cloned().unwrap_or_default();
        aliases.push(json!(name));
        *network = json!({"aliases": aliases});
    }
    service["networks"] = networks.into();
}

fn set_hostname(service: &mut Value, settings: &ServiceSpec, hostname: Option<&String>) {
    if hostname.is_some()
        && settings.container.hostname.is_none()
        && settings.network_mode == NetworkMode::Networks
    {
        service["hostname"] = json!(hostname);
    }
}

fn mount_exports(
    service: &mut Value,
    name: &ServiceName,
    settings: &ServiceSpec,
    exports: &[&PlannedExport],
    project: &str,
) {
    let exported = |key: &str| exports.iter().find(|export| export.key == key);
    let mut entries = service["volumes"].as_array().cloned().unwrap_or_default();

    for entry in &mut entries {
        let (source, target) = source_and_target(entry);
        let Some(mount) = settings
            .container
            .mounts
            .iter()
            .find(|mount| mount.target == target)
        else {
            continue;
        };

        let path = match &mount.source {
            MountSource::Volume { key, subpath, .. } => exported(key).map(|export| {
                paths::join_explicit(&export.path, subpath.as_deref().unwrap_or_default())
            }),
            MountSource::Files(_) => exported(&paths::join_explicit("", &source))
                .map(|export| export.path.clone())
                .or_else(|| outside(&source, project)),
            _ => None,
        };
        if let Some(path) = path {
            *entry = bind(&path, &target, mount.read_only);
        }
    }

    for export in exports {
        if let Some((owner, target)) = export.key.split_once(':')
            && owner == name.as_str()
            && settings
                .container
                .mounts
                .iter()
                .all(|mount| mount.target != target || mount.source == MountSource::Anonymous)
        {
            entries.retain(|entry| source_and_target(entry).1 != target);
            entries.push(bind(&export.path, target, false));
        }
    }
    if !entries.is_empty() {
        service["volumes"] = entries.into();
    }
}

fn keep_outside_paths(document: &mut Value, project: &str) {
    for (section, pointer) in [
        ("services", "/build"),
        ("services", "/build/context"),
        ("secrets", "/file"),
        ("configs", "/file"),
    ] {
        let members = document.get_mut(section).and_then(Value::as_object_mut);
        for (_, member) in members.into_iter().flatten() {
            if let Some(Value::String(path)) = member.pointer_mut(pointer)
                && let Some(absolute) = outside(path, project)
            {
                *path = absolute;
            }
        }
    }
}

fn outside(path: &str, project: &str) -> Option<String> {
    paths::join("", path)
        .starts_with("..")
        .then(|| paths::join(project, path))
}

fn bind(path: &str, target: &str, read_only: bool) -> Value {
    let access = if read_only { ":ro" } else { "" };

    json!(format!("{path}:{target}{access}"))
}

fn source_and_target(entry: &Value) -> (String, String) {
    let text = |key: &str| entry[key].as_str().unwrap_or_default();
    let (source, target) = match entry
        .as_str()
        .map(|short| Vec::from_iter(short.split(':')))
        .as_deref()
    {
        Some([target]) => ("", *target),
        Some([source, target, ..]) => (*source, *target),
        _ => (text("source"), text("target")),
    };

    (source.to_owned(), paths::without_slash(target))
}
