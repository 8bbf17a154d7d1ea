//! Recognizes a path of the host whose disk is not mounted.
//!
//! Its mount point exists, so Docker would start the container on an empty directory. The disk
//! would hide what that writes, once it returns.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::cluster::deployment::{Deployment, Replica};
use crate::cluster::engine::RuntimeError;
use crate::cluster::queries::host_data;
use crate::cluster::state::ClusterState;
use crate::cluster::volumes::InstanceState;
use crate::manifest::host_access::normal;
use crate::manifest::storage::is_inside;
use crate::shell::Suggestion;

/// The mount point of the disk on which each path was at the last start.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostDisks(BTreeMap<String, String>);

/// A directory of the host with the data of a replica.
#[derive(Debug)]
pub struct HostDirectory {
    pub path: String,
    is_in_use: bool,
    /// The command that accepts other data.
    reset: String,
}

/// Returns the paths that a replica binds, directly or through the `driver_opts` of a volume.
pub fn directories(
    state: &ClusterState,
    deployment: &Deployment,
    replica: &Replica,
) -> Vec<HostDirectory> {
    let name = &deployment.name;
    let directory = |path: String, volume: &str, command: &'static str, key: &str| {
        let recorded = state
            .volumes
            .get(name)
            .and_then(|volumes| volumes.get(volume));
        let instance = recorded.and_then(|volume| volume.instances.get(&replica.node));

        HostDirectory {
            path,
            is_in_use: instance.is_some_and(|instance| instance.state == InstanceState::Ready),
            reset: Suggestion::new(command)
                .arg(format!("{name}/{key}"))
                .to_string(),
        }
    };

    let binds = host_data::of_replica(deployment, replica)
        .into_iter()
        .map(|path| directory(path.clone(), &path, "jaco volume forget", &path));

    let keys = deployment
        .service_of(replica)
        .into_iter()
        .flat_map(|service| service.volume_keys());
    let devices = keys.filter_map(|key| {
        let volume = deployment.spec_of(replica).volumes.get(key)?;
        let options = &volume.driver_opts;
        let is_bind = options
            .get("o")?
            .split(',')
            .any(|option| option.ends_with("bind"));
        let path = options.get("device").filter(|_| is_bind)?;
        Some(directory(
            normal(path),
            &volume.engine_name,
            "jaco volume remove",
            key,
        ))
    });

    // An external volume has no path, and a reboot empties `/tmp` anyway.
    binds
        .chain(devices)
        .filter(|own| own.path.starts_with('/') && !is_inside(&own.path, "/tmp"))
        .collect()
}

impl HostDisks {
    /// Records the mount point of the file system that has a directory now.
    ///
    /// # Errors
    ///
    /// [`RuntimeError::Refused`] if it was on a disk that is no longer mounted.
    pub fn check(&mut self, directory: &HostDirectory, current: &str) -> Result<(), RuntimeError> {
        let HostDirectory { path, reset, .. } = directory;

        if let Some(former) = self.0.get(path).filter(|_| directory.is_in_use)
            && former != current
            && is_inside(former, current.trim_end_matches('/'))
        {
            return Err(RuntimeError::Refused(format!(
                "the data of {path} is on a disk that is no longer mounted at {former}; mount it, \
                 or stop the service and run {reset} to continue with what is there now"
            )));
        }

        self.0.insert(path.clone(), current.to_owned());
        Ok(())
    }
}
