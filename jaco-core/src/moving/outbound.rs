//! Lays out a folder in which docker compose runs a deployment with its current data.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::cluster::deployment::ReplicaState;
use crate::error::Error;
use crate::id::ServiceName;
use crate::manifest::bundle::Bundle;
use crate::manifest::paths::{self, as_name, is_same_path};
use crate::manifest::spec::{DeploymentSpec, MountSource, NetworkMode, Placement};
use crate::view::status::Status;
use crate::view::volume::{VolumeList, VolumeRow};

/// The folder for the volumes that have no place in the project.
const VOLUMES: &str = "./jaco-volumes";

/// The copy of one volume into the new folder.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct PlannedExport {
    pub row: VolumeRow,
    /// The path in the new folder, starting with `./`.
    pub path: String,
    /// True for a bind of a single file.
    pub is_file: bool,
}

/// Checks that the deployment can be stopped, and that docker compose will have its files.
///
/// # Errors
///
/// `validation_failed` with every obstacle and its remedy.
pub fn check(spec: &DeploymentSpec) -> Result<(), Error> {
    let mut obstacles = Vec::new();

    for (name, service) in &spec.services {
        if service.placement == Placement::Global {
            obstacles.push(format!("{name} is global: apply it with one replica"));
        }
        for mount in &service.container.mounts {
            if let MountSource::Files(tree) = &mount.source
                && let Some(file) = tree.files.iter().find_map(|file| file.shared.as_ref())
            {
                obstacles.push(format!(
                    "{name} uses {file} of the cluster: give it a `file`"
                ));
            }
        }
    }

    if obstacles.is_empty() {
        return Ok(());
    }
    let message = format!("{} cannot move out: {}", spec.name, obstacles.join("; "));
    Err(Error::invalid("deployment", message))
}

/// Checks that no container can write to a volume after its copy.
///
/// # Errors
///
/// `validation_failed` with the replica that runs.
pub fn require_unused(exports: &[PlannedExport], status: &Status) -> Result<(), Error> {
    let writer = status.replicas.iter().find(|replica| {
        !matches!(
            replica.state,
            ReplicaState::Completed | ReplicaState::Failed | ReplicaState::Stopped
        ) && exports
            .iter()
            .any(|export| export.row.used_by.contains(&replica.id))
    });

    writer.map_or(Ok(()), |replica| {
        Err(Error::invalid(
            "deployment",
            format!("{} still runs; wait until it has ended", replica.id),
        ))
    })
}

/// Returns a notice for each part of the deployment that the new folder lacks.
pub fn notices(spec: &DeploymentSpec) -> Vec<String> {
    let mut notices = Vec::new();

    if !spec.routes.is_empty() {
        notices.push("docker compose has no routes: publish the ports, or add a proxy".to_owned());
    }
    for (name, service) in &spec.services {
        for path in spec
            .host_data(service)
            .into_iter()
            .chain(spec.device_volumes(service))
        {
            notices.push(format!("{name} needs {path}, which stays on its node"));
        }
        if service.schedule.is_some() {
            notices.push(format!(
                "{name} loses its schedule, and runs at each `docker compose up`"
            ));
        }
    }
    notices
}

/// Returns the volumes to copy, each before those inside it. `running` is the list from before the
/// deployment was stopped, which shows the current one of several volumes with the same name.
///
/// # Errors
///
/// `validation_failed` if a node does not respond, or replicas have different data.
pub fn exports(
    bundle: &Bundle,
    spec: &DeploymentSpec,
    list: &VolumeList,
    running: &VolumeList,
) -> Result<Vec<PlannedExport>, Error> {
    if let Some((node, reason)) = list.silent.first_key_value() {
        let message = format!(
            "{node} may have data of {}, and does not respond: {reason}",
            spec.name
        );
        return Err(Error::invalid("node", message));
    }

    let mut by_key: BTreeMap<&str, Vec<&VolumeRow>> = BTreeMap::new();
    for row in list
        .volumes
        .iter()
        .filter(|row| row.deployment == spec.name)
    {
        // An import may have spelled `./db` as `db`.
        let declared = spec
            .volumes
            .iter()
            .find(|(_, volume)| volume.engine_name == row.engine_name);
        if declared.is_none_or(|(_, volume)| volume.is_plain()) {
            by_key
                .entry(declared.map_or(&row.volume, |(key, _)| key))
                .or_default()
                .push(row);
        }
    }

    let was_used = |row: &&VolumeRow| {
        running
            .volumes
            .iter()
            .any(|old| old.id() == row.id() && !old.used_by.is_empty())
    };
    let mut exports = Vec::new();
    for (key, mut rows) in by_key {
        if rows.iter().any(was_used) {
            rows.retain(was_used);
        }
        let [row] = rows[..] else {
            let message = format!(
                "several replicas have their own {key}, which docker compose cannot mount; scale \
                 the service to 1, and remove the other volumes"
            );
            return Err(Error::invalid("volume", message));
        };

        let is_bind = bundle.binds.contains_key(key);
        exports.push(PlannedExport {
            row: VolumeRow {
                volume: key.to_owned(),
                ..row.clone()
            },
            path: if is_bind && key.starts_with("./") {
                key.to_owned()
            } else {
                format!("{VOLUMES}/{}", folder_name(key))
            },
            is_file: is_bind
                && bundle.files.iter().any(|(path, files)| {
                    is_same_path(path, key) && matches!(&files[..], [file] if file.path.is_empty())
                }),
        });
    }
    Ok(exports)
}

fn folder_name(key: &str) -> String {
    as_name(key).replace('.', "_")
}

/// Changes a printed compose document, so that it mounts the exports. `project` is the absolute
/// path of the old folder, next to which other files stay.
pub fn adapt(
    document: &mut Value,
    spec: &DeploymentSpec,
    exports: &[PlannedExport],
    hostnames: &BTreeMap<ServiceName, String>,
    project: &str,
) {
    let exported = |key: &str| exports.iter().find(|export| export.row.volume == key);

    for (name, settings) in &spec.services {
        let service = &mut document["services"][name.as_str()];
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
            if let Some((owner, target)) = export.row.volume.split_once(':')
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

        if let Some(hostname) = hostnames.get(name)
            && settings.replicas <= 1
            && settings.container.hostname.is_none()
            && settings.network_mode == NetworkMode::Networks
        {
            service["hostname"] = json!(hostname);
        }
    }

    keep_outside_paths(document, project);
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
