//! The relative binds that have become data, because a container has written to its copy.
//!
//! The node reports the first write, and the state then lists it as a holder of the volume with
//! [`volume_name`]. `node::containers::bind_copies` describes the node's side.
//!
//! A bind that `jaco.yaml` has once set to `data` keeps that volume. If a rollback makes it a copy
//! again, the volume takes the place of a written copy, so the service finds its writes.

use std::collections::BTreeMap;

use super::deployment::{Deployment, Replica};
use super::volumes::VolumeNodes;
use crate::hash::sha256_hex;
use crate::id::{DeploymentName, NodeName, ServiceName};
use crate::manifest::bundle::Bundle;
use crate::manifest::paths::as_name;
use crate::manifest::spec::{FileKind, Mount, MountSource, ServiceSpec, VolumeSpec};

/// Returns the name under which the state records a written bind. The hash keeps `./db` apart from
/// a volume `db`.
pub(crate) fn volume_name(deployment: &DeploymentName, path: &str) -> String {
    let hash = sha256_hex(path.as_bytes());

    format!("jaco_{deployment}_{:.100}-{hash:.8}", as_name(path))
}

/// Returns the name of a bind's volume of the kind `data`.
pub(crate) fn data_volume_name(deployment: &DeploymentName, path: &str) -> String {
    VolumeSpec::of(deployment.as_str(), path).engine_name
}

/// Returns true if a bind was of the kind `data` before a revision.
pub(crate) fn was_data(deployment: &Deployment, revision: u64, path: &str) -> bool {
    deployment
        .revisions
        .iter()
        .any(|(number, earlier)| *number < revision && earlier.spec.volumes.contains_key(path))
}

/// Returns true if a volume has the writes to the copy of a bind in a revision.
pub(crate) fn is_volume_of(
    deployment: &Deployment,
    revision: u64,
    path: &str,
    volume: &str,
) -> bool {
    volume == volume_name(&deployment.name, path)
        || volume == data_volume_name(&deployment.name, path)
            && was_data(deployment, revision, path)
}

/// Returns true for the copy of a relative bind.
pub(crate) fn is_copy(mount: &Mount) -> bool {
    matches!(&mount.source, MountSource::Files(tree) if tree.kind == FileKind::Bind)
}

/// Returns the paths of a service's copies whose writes last, by the target of their mount.
pub(crate) fn lasting(
    bundle: &Bundle,
    name: &ServiceName,
    service: &ServiceSpec,
) -> BTreeMap<String, String> {
    if !service.container.mounts.iter().any(is_copy) {
        return BTreeMap::new();
    }

    bundle
        .facts
        .lasting_binds
        .get(&name.base())
        .cloned()
        .unwrap_or_default()
}

/// Returns [`lasting`] for the revision of a replica.
pub(crate) fn of_replica(deployment: &Deployment, replica: &Replica) -> BTreeMap<String, String> {
    let revision = deployment.revisions.get(&replica.revision);

    revision
        .zip(deployment.service_of(replica))
        .map(|(revision, service)| lasting(&revision.bundle, &replica.service, service))
        .unwrap_or_default()
}

/// A bind of a service that has been written on at least one node.
pub(crate) struct WrittenBind<'a> {
    pub(crate) path: String,
    pub(crate) volume: &'a str,
    /// The log index of the first write on each node or, if `was_data`, of the last use.
    pub(crate) holders: &'a BTreeMap<NodeName, u64>,
    /// True if another service mounts it too.
    pub(crate) is_shared: bool,
    /// True until `jaco.yaml` sets it to `data`.
    pub(crate) is_copy: bool,
    /// True for a copy whose writes are in the volume that it had as `data`.
    was_data: bool,
}

impl<'a> WrittenBind<'a> {
    /// Returns the node of the first write, unless the service has its own data on each node. A
    /// later write elsewhere began with the project's files, so it is not newer data.
    pub(crate) fn home(&self, service: &ServiceSpec) -> Option<&'a NodeName> {
        // Only `data` can be meant for each node. The replicas of a copy expect one folder.
        let has_one_history = (self.holders.len() == 1 || self.is_copy && !self.was_data)
            && service.max_replicas_per_node.is_none();
        let has_one_home = !service.spans_nodes()
            && (service.replicas <= 1
                || has_one_history
                || self.is_shared
                || service.shares_volumes);

        let holders = self.holders.iter();
        let (node, _) = if self.was_data {
            holders.max_by_key(|(_, index)| **index)?
        } else {
            holders.min_by_key(|(_, index)| **index)?
        };
        has_one_home.then_some(node)
    }
}

/// Returns the written binds that the next replica of a service mounts.
pub(crate) fn of_service<'a>(
    volumes: Option<&'a VolumeNodes>,
    deployment: &Deployment,
    (name, service): (&ServiceName, &ServiceSpec),
) -> Vec<WrittenBind<'a>> {
    let bundle = &deployment.revision().bundle;
    let Some(volumes) = volumes.filter(|_| !bundle.binds.is_empty()) else {
        return Vec::new();
    };

    let describe = |path: &str, is_copy: bool| {
        let written = volumes.get_key_value(&volume_name(&deployment.name, path));
        let former = volumes
            .get_key_value(&data_volume_name(&deployment.name, path))
            .filter(|_| is_copy)
            .filter(|(_, holders)| {
                // The node's report of a write outlives the revision with `data`.
                was_data(deployment, deployment.current, path)
                    || written.is_some_and(|(_, writers)| {
                        writers.keys().any(|node| holders.contains_key(node))
                    })
            });
        let (volume, holders) = former.or(written)?;

        let users = bundle
            .facts
            .lasting_binds
            .values()
            .filter(|binds| binds.values().any(|other| other == path));

        Some(WrittenBind {
            path: path.to_owned(),
            volume,
            holders,
            is_shared: users.count() + deployment.spec().mounting(path).count() > 1,
            is_copy,
            was_data: former.is_some(),
        })
    };

    lasting(bundle, name, service)
        .values()
        .filter_map(|path| describe(path, true))
        .chain(service.volume_keys().filter_map(|key| describe(key, false)))
        .collect()
}

/// Returns the two settings that end the limits of a written bind.
pub(crate) fn advice(path: &str) -> String {
    format!(
        "`binds: {{{path}: data}}` in jaco.yaml makes a folder a volume that can be backed up and \
         moved, and `config` drops its writes; a single file must first move into a folder, with \
         its current contents from `jaco cp`"
    )
}
