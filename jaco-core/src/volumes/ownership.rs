//! Determines which deployment owns an existing Docker volume.
//!
//! JACO labels its volumes. The Go version did not, and labels cannot be added later, so an
//! unlabelled volume is adopted by name.

use std::collections::{BTreeMap, BTreeSet};

use super::OwnedVolume;
use super::presence::Presence;
use crate::cluster::engine::{LocalVolume, RuntimeError};
use crate::cluster::state::ClusterState;
use crate::id::{DeploymentName, NodeName, is_dns_label};
use crate::manifest::host_access::{Class, Granted, RESERVED_PATHS, of_volume};
use crate::manifest::is_same_path;
use crate::manifest::spec::{DeploymentSpec, VolumeSpec};
use crate::node::containers::labels::{BIND_LABEL, CLUSTER_LABEL, DEPLOYMENT_LABEL, VOLUME_LABEL};

/// Returns true if a deployment can use the existing volume with these labels as `volume`.
///
/// An unlabelled volume that is not named after the deployment may belong to another program, so it
/// requires the `host` right.
pub fn is_own(volume: &VolumeSpec, labels: &BTreeMap<String, String>, granted: Granted) -> bool {
    if labels.is_empty() {
        let deployment = volume.labels.get(DEPLOYMENT_LABEL).map(String::as_str);
        let named = split_name(&volume.engine_name);
        return granted.host || named.is_some_and(|(owner, _)| Some(owner) == deployment);
    }

    let is_same = |key| labels.get(key) == volume.labels.get(key);
    let key = |labels: &BTreeMap<_, _>| labels.get(VOLUME_LABEL).cloned();
    let is_same_place = match (key(labels), key(&volume.labels)) {
        // A key can be renamed. A bind with project files may be mounted by its path on the host.
        (Some(existing), Some(wanted)) => {
            let has_files = labels.contains_key(BIND_LABEL);
            is_same(BIND_LABEL) && (!has_files || is_same_path(&existing, &wanted))
        }
        // A copy of a bind has no key, and may have become its data.
        (None, Some(wanted)) => labels.get(BIND_LABEL) == Some(&wanted),
        (existing, None) => existing.is_none() && is_same(BIND_LABEL),
    };
    is_same(CLUSTER_LABEL) && is_same(DEPLOYMENT_LABEL) && is_same_place
}

/// Checks that an external volume does not belong to another deployment, unless host access was
/// granted.
///
/// # Errors
///
/// [`RuntimeError::Denied`] with its owner, or [`RuntimeError::VolumeNotOwned`] for the copy of a
/// bind.
pub fn check_external(
    spec: &VolumeSpec,
    labels: &BTreeMap<String, String>,
    granted: Granted,
) -> Result<(), RuntimeError> {
    if labels.contains_key(BIND_LABEL) {
        return Err(RuntimeError::VolumeNotOwned(spec.engine_name.clone()));
    }

    let owner = labels.get(DEPLOYMENT_LABEL);
    if granted.host || owner.is_none() || owner == spec.labels.get(DEPLOYMENT_LABEL) {
        return Ok(());
    }
    let owner = owner.map_or("", String::as_str);
    Err(RuntimeError::Denied(format!(
        "volume \"{}\" belongs to deployment \"{owner}\"; using it requires the right \"host\"",
        spec.engine_name
    )))
}

/// Checks the driver and options of the `existing` volume, which Docker keeps when they leave the
/// compose file. A volume that an operator has prepared for the deployment needs no right.
///
/// # Errors
///
/// [`RuntimeError::Denied`] if they need a right that the revision lacks.
pub fn check_options(
    declared: &VolumeSpec,
    existing: &VolumeSpec,
    granted: Granted,
) -> Result<(), RuntimeError> {
    let name = &existing.engine_name;
    let class = |volume| of_volume(name, volume, &RESERVED_PATHS).map(|demand| demand.class);

    // The rights for the declared options have been checked with the rest of the spec.
    if class(existing) == class(declared) || !existing.labels.contains_key(CLUSTER_LABEL) {
        return Ok(());
    }

    let missing = match class(existing) {
        Some(Class::Host) if !granted.host => Class::Host,
        Some(Class::Privileged) if !granted.privileged => Class::Privileged,
        _ => return Ok(()),
    };
    Err(RuntimeError::Denied(format!(
        "volume \"{name}\" was created with a driver or options that require the right \"{}\"; \
         give the volume another name",
        missing.as_str()
    )))
}

/// Returns the owner of a node's unlabelled volume, by the rules of [`is_own`].
pub fn adopted(state: &ClusterState, node: &NodeName, name: &str) -> Option<LocalVolume> {
    let declared = state.deployments.iter().find_map(|(owner, deployment)| {
        let is_here = state.holds(owner, name, node);
        let mut volumes = deployment.spec().volumes.iter();
        let (key, _) = volumes.find(|(_, volume)| volume.engine_name == name)?;
        (is_here && deployment.revision().granted.host).then_some((owner.as_str(), key.as_str()))
    });

    let (deployment, key) = declared.or_else(|| split_name(name))?;
    Some(LocalVolume {
        name: name.to_owned(),
        deployment: DeploymentName::new(deployment),
        key: key.to_owned(),
    })
}

/// Returns the Docker names of the managed volumes in `spec` that no node is recorded to have.
pub fn unrecorded<'a>(state: &ClusterState, spec: &'a DeploymentSpec) -> BTreeSet<&'a str> {
    spec.volumes
        .values()
        .filter(|volume| !volume.external)
        .map(|volume| volume.engine_name.as_str())
        .filter(|name| state.holders(&spec.name, name).next().is_none())
        .collect()
}

/// Returns those of the [`unrecorded`] volumes that are on a node's disk, with their keys.
pub fn unrecorded_on_nodes<'a>(
    state: &ClusterState,
    spec: &'a DeploymentSpec,
) -> impl Iterator<Item = (&'a String, &'a VolumeSpec)> + use<'a> {
    let new = unrecorded(state, spec);
    let volumes = spec.volumes.iter();

    volumes.filter(move |(_, volume)| volume.is_plain() && new.contains(&*volume.engine_name))
}

/// Describes a volume that exists under the `name` of a new one, and how to use its data.
pub fn not_owned(name: &str, node: &NodeName, reason: &str) -> String {
    format!(
        "the volume {name} on {node} {reason}; to use it there, write `external: true` and a \
         constraint for that node, or else remove its `name` and fill the new volume with `jaco \
         volume import`"
    )
}

/// Splits `jaco_<deployment>_<key>`. This is unambiguous because deployment names have no
/// underscores.
pub fn split_name(name: &str) -> Option<(&str, &str)> {
    let parts = name.strip_prefix("jaco_")?.split_once('_');
    parts.filter(|(deployment, _)| is_dns_label(deployment, 63))
}

/// Returns true if a deployment owns the volume of this name on `node`, and may therefore have it
/// read or removed.
pub fn owns(state: &ClusterState, node: &NodeName, id: &OwnedVolume, presence: Presence) -> bool {
    let (deployment, name) = id;
    match presence {
        Presence::Labelled => true,
        Presence::Unlabelled => {
            adopted(state, node, name).is_some_and(|volume| volume.deployment == *deployment)
        }
        Presence::Absent => false,
    }
}

/// Returns the rights with which a deployment's volumes are mounted. One that is gone has none.
pub fn granted(state: &ClusterState, deployment: &DeploymentName) -> Granted {
    let deployment = state.deployments.get(deployment);
    deployment.map_or(Granted::NONE, |deployment| deployment.revision().granted)
}
