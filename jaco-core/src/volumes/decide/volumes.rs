//! Tracks which nodes hold the volumes of each deployment.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::copy_records;
use crate::access::decide::events::record;
use crate::cluster::command::{Applied, Outcome};
use crate::cluster::deployment::Replica;
use crate::cluster::queries::volume_users::{unnamed_keys, volume_users};
use crate::cluster::state::ClusterState;
use crate::cluster::volumes::{VolumeAccess, VolumeId};
use crate::cluster::written_binds;
use crate::error::{Error, ErrorCode, ErrorKind};
use crate::id::{DeploymentName, Identity, NodeName, ReplicaId, ServiceName, is_dns_label};
use crate::manifest::bind_facts::FileOwners;
use crate::manifest::bounds::MAX_FILLED_VOLUMES;
use crate::manifest::managed_volumes::of_service;

/// Records that `node` holds the named volumes of a deployment.
pub(crate) fn record_placement(
    state: &mut ClusterState,
    deployment: &DeploymentName,
    names: &[String],
    node: &NodeName,
) {
    if names.is_empty() {
        return;
    }
    let mut volumes = state.volumes.get(deployment).cloned().unwrap_or_default();
    for name in names {
        let nodes = volumes.entry(name.clone()).or_default();
        nodes.insert(node.clone(), state.index);
    }
    state.volumes.insert(deployment.clone(), volumes);
}

/// Records that a replica used its volumes until now, so no copy on another node is newer.
pub(super) fn record_last_use(state: &mut ClusterState, replica: &Replica) {
    let Some(deployment) = state.deployments.get(&replica.deployment) else {
        return;
    };
    let revision = deployment.revisions.get(&replica.revision);
    let service = deployment.service_of(replica);
    let (Some(revision), Some(service)) = (revision, service) else {
        return;
    };
    let named = of_service(&revision.spec, service).map(str::to_owned);
    let names: Vec<String> = named.chain(unnamed_keys(replica)).collect();
    let Some(volumes) = state.volumes.get_mut(&replica.deployment) else {
        return;
    };
    for name in names {
        let nodes = volumes.get_mut(&name);
        if let Some(index) = nodes.and_then(|nodes| nodes.get_mut(&replica.node)) {
            *index = state.index;
        }
    }
}

/// Records the anonymous volumes that a node created for a replica.
pub(crate) fn record_unnamed(state: &mut ClusterState, replica: &Replica) {
    let known = state.volumes.get(&replica.deployment);
    let is_known = |key: &String| {
        let nodes = known.and_then(|volumes| volumes.get(key));
        nodes.is_some_and(|nodes| nodes.contains_key(&replica.node))
    };
    let new: Vec<String> = unnamed_keys(replica).filter(|key| !is_known(key)).collect();
    record_placement(state, &replica.deployment, &new, &replica.node);
}

/// Records the first write to a node's copy of a bind. A repeated report keeps its rank.
pub(super) fn record_written_bind(state: &mut ClusterState, id: &VolumeId) {
    let is_known = state
        .holders(&id.deployment, &id.volume)
        .any(|node| *node == id.node);
    if is_known {
        return;
    }

    record_placement(
        state,
        &id.deployment,
        std::slice::from_ref(&id.volume),
        &id.node,
    );

    // The node has joined again, with the copy that was lost with it.
    copy_records::change(state, &id.deployment, &id.volume, |record| {
        record.lost_with.take_if(|node| *node == id.node);
    });
    if let Some(deployment) = state.deployments.get_mut(&id.deployment) {
        Arc::make_mut(deployment).ground = state.index;
    }
}

/// Replaces the owners of a bind, and drops those of the binds that no revision has.
pub(super) fn record_bind_owners(state: &mut ClusterState, id: &VolumeId, owners: &FileOwners) {
    let Some(deployment) = state.deployments.get(&id.deployment) else {
        return;
    };
    let binds: BTreeSet<String> = deployment
        .revisions
        .values()
        .flat_map(|revision| revision.bundle.binds.keys())
        .map(|path| written_binds::volume_name(&id.deployment, path))
        .collect();

    let name = &id.deployment;
    let mut record = state.bind_owners.get(name).cloned().unwrap_or_default();
    record.binds.insert(id.volume.clone(), owners.clone());
    record
        .binds
        .retain(|bind, owners| !owners.is_empty() && (*bind == id.volume || binds.contains(bind)));

    state.bind_owners.insert(name.clone(), record);
}

/// Drops the anonymous volumes of services that are in no revision. Their nodes then remove them.
pub(crate) fn forget_unnamed(state: &mut ClusterState, name: &DeploymentName) {
    let services: BTreeSet<ServiceName> = match state.deployments.get(name) {
        Some(deployment) => {
            let specs = deployment.revisions.values().map(|revision| &revision.spec);
            specs
                .flat_map(|spec| spec.services.keys().cloned())
                .collect()
        }
        None => BTreeSet::new(),
    };
    change(state, name, |key, _| {
        let service = key.split_once(':').map(|(service, _)| service);
        service.is_none_or(|service| services.contains(service))
    });
}

/// Records whether a node holds a volume.
///
/// # Errors
///
/// `node_not_found`.
pub(crate) fn hold(state: &mut ClusterState, id: &VolumeId, is_held: bool) -> Applied {
    state.node(&id.node)?;
    if is_held {
        record_placement(
            state,
            &id.deployment,
            std::slice::from_ref(&id.volume),
            &id.node,
        );
    } else {
        change(state, &id.deployment, |name, node| {
            *name != id.volume || *node != id.node
        });
    }
    Ok(Outcome::Done)
}

/// Grants a caller access to a volume. A volume that is in use can only be backed up.
///
/// # Errors
///
/// `node_not_found`, or `validation_failed` with the replicas that use the volume.
pub(crate) fn admit(
    state: &mut ClusterState,
    identity: &Identity,
    id: &VolumeId,
    access: VolumeAccess,
) -> Applied {
    state.node(&id.node)?;
    let users: Vec<&str> = volume_users(state, id)
        .into_iter()
        .map(ReplicaId::as_str)
        .collect();
    if access != VolumeAccess::Backup && !users.is_empty() {
        let is_run = |id: &&str| {
            let replica = state.replica(&ReplicaId::new(id));
            replica.is_ok_and(|replica| replica.service.is_one_off())
        };
        let first = if users.iter().all(is_run) {
            "apply its service without a schedule first"
        } else {
            "scale their services to 0 first"
        };
        let users = users.join(", ");
        let message = format!(
            "volume {} on {} is in use by {users}: {first}",
            id.volume, id.node
        );
        return Err(Error::new(ErrorCode::ValidationFailed, message)
            .of_kind(ErrorKind::InUse)
            .with("used_by", users));
    }
    if access != VolumeAccess::Remove && state.volume_copies.is_locked(&id.deployment, &id.volume) {
        let message = format!(
            "volume {} is being replaced by a copy; see `jaco volume status`",
            id.volume
        );
        return Err(Error::new(ErrorCode::ValidationFailed, message)
            .of_kind(ErrorKind::TransferRunning)
            .with("field", "volume"));
    }
    if access == VolumeAccess::Restore {
        check_restore_target(state, id)?;
    }
    let payload: &[(&str, &dyn std::fmt::Display)] = &[
        ("deployment", &id.deployment),
        ("volume", &id.volume),
        ("node", &id.node),
    ];
    record(state, identity, access.event(), payload);
    Ok(Outcome::Done)
}

/// Checks the limits for restoring a volume whose deployment does not exist yet.
fn check_restore_target(state: &ClusterState, id: &VolumeId) -> Result<(), Error> {
    if state.deployments.contains_key(&id.deployment) {
        return Ok(());
    }
    let name = &id.deployment;
    let refuse = |field: &str, message: String| {
        Err(Error::new(ErrorCode::ValidationFailed, message).with("field", field))
    };
    if !is_dns_label(name.as_str(), 40) {
        return refuse(
            "deployment",
            format!("{name:?} is not a valid deployment name"),
        );
    }
    let without = state.volumes.iter();
    let without = without.filter(|(name, _)| !state.deployments.contains_key(*name));
    if without.map(|(_, volumes)| volumes.len()).sum::<usize>() < MAX_FILLED_VOLUMES {
        return Ok(());
    }
    let message =
        format!("{MAX_FILLED_VOLUMES} volumes belong to no deployment; remove some first");
    refuse("volume", message)
}

/// Drops the volumes of a removed node, whose data is lost to the cluster.
pub(crate) fn forget_node(state: &mut ClusterState, gone: &NodeName) {
    let deployments: Vec<DeploymentName> = state.volumes.keys().cloned().collect();
    for deployment in deployments {
        change(state, &deployment, |_, node| node != gone);
    }
}

pub(super) fn change(
    state: &mut ClusterState,
    deployment: &DeploymentName,
    stays: impl Fn(&String, &NodeName) -> bool,
) {
    let Some(mut volumes) = state.volumes.get(deployment).cloned() else {
        return;
    };
    for (name, nodes) in &mut volumes {
        nodes.retain(|node, _| stays(name, node));
    }
    volumes.retain(|_, nodes| !nodes.is_empty());
    if volumes.is_empty() {
        state.volumes.remove(deployment)
    } else {
        state.volumes.insert(deployment.clone(), volumes)
    };
}
