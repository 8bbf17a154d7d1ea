//! Lays out a folder in which docker compose runs a deployment with its current data.

use std::collections::{BTreeMap, BTreeSet};

use crate::cluster::deployment::ReplicaState;
use crate::cluster::volumes::split_sibling;
use crate::deployments::view::changes::{Change, ChangeAction};
use crate::error::Error;
use crate::id::ReplicaId;
use crate::manifest::bind_facts::MOVED_VOLUMES;
use crate::manifest::bundle::Bundle;
use crate::manifest::paths::{as_name, is_same_path};
use crate::manifest::spec::{DeploymentSpec, MountSource, Placement};
use crate::notice::Notice;
use crate::status::overview::Status;
use crate::volumes::bind_layout::below;
use crate::volumes::view::volume::{VolumeList, VolumeRow};

pub use super::compose_file::{adapt, keep_sizes};

/// The keys of a change that docker compose does not need to reproduce a release.
const OPERATIONAL_KEYS: [&str; 4] = ["replicas", "digest", "update", "rollback"];

/// The folder for the single files that have no place in the project.
const MOVED_FILES: &str = "./jaco-files/";

/// The copy of one volume into the new folder.
#[derive(Clone, Debug)]
pub struct PlannedExport {
    pub row: VolumeRow,
    /// The path in the new folder, starting with `./`.
    pub path: String,
    /// True for a bind of a single file.
    pub is_file: bool,
    /// The volume's key in the compose file.
    pub(super) key: String,
    /// The replicas whose own volume it is, if others have one with the same key.
    pub(super) owners: Vec<ReplicaId>,
}

/// Checks that the deployment can be stopped, and that docker compose will have its files.
/// `changes` are those that an apply of the files would make.
///
/// # Errors
///
/// `validation_failed` with every obstacle and its remedy.
pub fn check(spec: &DeploymentSpec, changes: &[Change]) -> Result<(), Error> {
    let mut obstacles = Vec::new();

    let changed: Vec<&str> = changes
        .iter()
        .filter(|change| change.kind == "service")
        .filter(|change| {
            change.action != ChangeAction::Changed
                || change
                    .keys
                    .iter()
                    .any(|key| !OPERATIONAL_KEYS.contains(&key.as_str()))
        })
        .map(|change| change.name.as_str())
        .collect();
    if !changed.is_empty() {
        obstacles.push(format!(
            "the files differ from what runs for {}: see `jaco plan`, and use the files and \
             profiles of the running release, or deploy these first",
            changed.join(", ")
        ));
    }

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
pub fn notices(spec: &DeploymentSpec) -> Vec<Notice> {
    let mut notices = vec![Notice::CopiesLackAttributes];

    if !spec.routes.is_empty() {
        notices.push(Notice::RoutesStay);
    }
    for (name, service) in &spec.services {
        for path in spec
            .host_mounts(service)
            .map(|(path, _)| path)
            .chain(spec.device_volumes(service))
        {
            notices.push(Notice::HostPathStays {
                name: name.clone(),
                path: path.to_string(),
            });
        }
        if service.schedule.is_some() {
            notices.push(Notice::ScheduleStays { name: name.clone() });
        }
    }
    notices
}

/// Returns the volumes to copy, each before those inside it. `running` is the list from before the
/// deployment was stopped, which shows the current one of several volumes with the same name.
/// `mounted` has the keys of the deployment's volumes, including nested binds that the files no
/// longer name.
///
/// # Errors
///
/// `validation_failed` if a node does not respond, or the current volume is unknown.
pub fn exports(
    bundle: &Bundle,
    spec: &DeploymentSpec,
    mounted: &BTreeSet<String>,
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
                .entry(declared.map_or(split_sibling(&row.volume).0, |(key, _)| key))
                .or_default()
                .push(row);
        }
    }

    let users = |row: &VolumeRow| {
        running
            .volumes
            .iter()
            .find(|old| old.node == row.node && old.engine_name == row.engine_name)
            .map(|old| old.used_by.clone())
            .unwrap_or_default()
    };
    let mut exports: Vec<PlannedExport> = Vec::new();
    for (key, mut rows) in by_key {
        if rows.len() > 1 {
            rows.retain(|row| !users(row).is_empty());
        }
        if rows.is_empty() {
            let message = format!(
                "there are several volumes {key}, and none is in use; start their service, or \
                 remove all but one"
            );
            return Err(Error::invalid("volume", message));
        }

        let is_bind = bundle.binds.contains_key(key);
        let is_file = is_bind && is_single_file(bundle, key);
        let folder = if is_file { MOVED_FILES } else { MOVED_VOLUMES };
        let place = if key.starts_with("./") {
            (is_bind || mounted.contains(key)).then(|| key.to_owned())
        } else if mounted.contains(key) && !is_file {
            exports
                .iter()
                .find_map(|outer| Some(format!("{}/{}", outer.path, below(key, &outer.key)?)))
        } else {
            None
        };

        for (number, row) in (1..).zip(&rows) {
            exports.push(PlannedExport {
                row: (*row).clone(),
                path: match (number, &place) {
                    (1, Some(place)) => place.clone(),
                    (1, None) => format!("{folder}{}", folder_name(key)),
                    _ => format!("{folder}{}.{number}", folder_name(key)),
                },
                is_file,
                key: key.to_owned(),
                owners: if rows.len() > 1 {
                    users(row)
                } else {
                    Vec::new()
                },
            });
        }
    }
    Ok(exports)
}

fn is_single_file(bundle: &Bundle, bind: &str) -> bool {
    bundle.files.iter().any(|(path, files)| {
        is_same_path(path, bind) && matches!(&files[..], [file] if file.path.is_empty())
    })
}

fn folder_name(key: &str) -> String {
    as_name(key).replace('.', "_")
}
