//! Keeps a first deploy from starting empty next to the data of docker compose. See
//! `docs/guides/from-compose.md`.

use std::collections::{BTreeMap, BTreeSet};

use crate::error::Error;
use crate::manifest::is_same_path;
use crate::manifest::spec::{DeploymentSpec, VolumeSpec};
use crate::view::volume::VolumeList;

/// The data that the project has on the client's machine.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct ProjectData {
    /// The folder with the files of each volume or relative bind, by its key in the compose file.
    pub folders: BTreeMap<String, String>,
    /// The services whose container of docker compose has a volume without a name.
    pub with_unnamed_volume: BTreeSet<String>,
    /// True if a container of docker compose still runs.
    pub is_running: bool,
}

/// Checks that the cluster has all of the project's data.
///
/// # Errors
///
/// `validation_failed`, with the step for each piece of data.
pub fn check(
    spec: &DeploymentSpec,
    data: &ProjectData,
    imported: &VolumeList,
) -> Result<(), Error> {
    let name = &spec.name;
    let mut steps = Vec::new();

    // An import from a running stack lacks its later writes, and both would write to host paths.
    if data.is_running && spec.services.values().any(|service| service.is_stateful()) {
        steps.push("run `docker compose stop`, and import only after that".to_owned());
    }

    for (key, volume) in spec.volumes.iter().filter(|(_, volume)| volume.is_plain()) {
        let Some(folder) = data.folders.get(key) else {
            continue;
        };

        let mut rows = imported.volumes.iter();
        if volume.engine_name != VolumeSpec::of(name.as_str(), key).engine_name {
            steps.push(format!(
                "remove the `name` of volume {key}, or make it `external`"
            ));
        } else if !rows.any(|row| row.deployment == *name && is_same_path(&row.volume, key)) {
            steps.push(format!("run `jaco volume import {name}/{key} {folder}`"));
        }
    }

    for (service, settings) in &spec.services {
        if data.with_unnamed_volume.contains(service.as_str()) && settings.disposable.is_empty() {
            steps.push(format!(
                "move the unnamed volume of {service} to a named one, or list it as `disposable`"
            ));
        }
    }

    if steps.is_empty() {
        return Ok(());
    }
    let message = format!(
        "{name} would start without the data that the project has on this machine: {}; or pass \
         --start-empty",
        steps.join("; ")
    );
    Err(Error::invalid("volumes", message))
}
