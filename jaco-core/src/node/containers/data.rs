//! Prepares the container of a replica with data, whichever node the scheduler has chosen.

use super::DesiredReplica;
use crate::cluster::deployment::Replica;
use crate::cluster::engine::{ContainerNetwork, ContainerRequest, RuntimeError};
use crate::cluster::lineage::LineageRecord;
use crate::cluster::queries::host_data;
use crate::cluster::queries::lineage::has_identity;
use crate::cluster::queries::lost_volumes::display_key;
use crate::cluster::state::ClusterState;
use crate::manifest::host_access::normal;
use crate::manifest::spec::MountSource;
use crate::manifest::storage::{is_inside, is_socket};

/// Gives the container its lasting host name, and keeps Docker from replacing a missing path of the
/// host by an empty one. `state` must have the replica's volumes without a name.
///
/// # Errors
///
/// [`RuntimeError::Refused`] if the replica's host data is on another node.
pub fn prepare(
    state: &ClusterState,
    wanted: &DesiredReplica,
    request: &mut ContainerRequest,
) -> Result<(), RuntimeError> {
    let replica = &wanted.replica;
    check_node(state, wanted)?;

    for mount in &mut request.spec.mounts {
        if let MountSource::Bind(bind) = &mut mount.source {
            let path = normal(&bind.path);
            let recorded = state
                .volumes
                .get(&replica.deployment)
                .and_then(|volumes| volumes.get(&path));
            let was_here =
                recorded.is_some_and(|volume| volume.instances.contains_key(&replica.node));

            // A reboot empties `/tmp`, and Docker relabels only a path that it may create.
            if was_here && !is_inside(&path, "/tmp") && bind.selinux.is_none() {
                bind.create_host_path = false;
            }
        }
    }

    if has_identity(state, &wanted.deployment, replica) && takes_hostname(request) {
        let lineage = LineageRecord::of(state, &replica.deployment);
        request
            .spec
            .hostname
            .get_or_insert_with(|| lineage.hostname(replica));
    }
    Ok(())
}

/// Checks that Docker may create a volume of the replica, if this node does not have it.
///
/// # Errors
///
/// [`RuntimeError::Refused`] if its services have one copy of it, and another node has that.
pub fn check_new_volume(
    state: &ClusterState,
    wanted: &DesiredReplica,
    volume: &str,
) -> Result<(), RuntimeError> {
    let Replica {
        deployment, node, ..
    } = &*wanted.replica;
    let spec = wanted.deployment.spec_of(&wanted.replica);
    let key = display_key(spec, volume);

    let is_split = spec
        .mounting(key)
        .any(|(_, service)| spec.splits_volumes(service) || service.has_volume_per_replica(key));
    match state
        .holders(deployment, volume)
        .find(|holder| *holder != node)
    {
        Some(home) if !is_split => Err(RuntimeError::Refused(format!(
            "its volume {key} is on {home}, and would be empty on {node}; see `jaco volume list \
             {deployment}`"
        ))),
        _ => Ok(()),
    }
}

fn check_node(state: &ClusterState, wanted: &DesiredReplica) -> Result<(), RuntimeError> {
    let replica = &wanted.replica;
    let spec = wanted.deployment.spec_of(replica);
    let mut mounts = wanted
        .service()
        .into_iter()
        .flat_map(|service| spec.host_mounts(service));
    let is_foreign = |name: &str| {
        host_data::without_owners_data(state, &spec.name, name).any(|node| *node == replica.node)
    };
    if let Some((name, _)) = mounts.find(|(name, _)| is_foreign(name)) {
        return Err(RuntimeError::Refused(format!(
            "the deployment that owns {name} does not have its data on {}; see `jaco volume list`",
            replica.node
        )));
    }

    let mut homes = wanted
        .service()
        .into_iter()
        .flat_map(|service| host_data::homes(state, spec, service));

    match homes
        .find(|(path, _)| !host_data::holders(state, &spec.name, path).contains_key(&replica.node))
    {
        Some((path, node)) => Err(RuntimeError::Refused(format!(
            "its data {path} is on {node}; {}",
            host_data::advice(&spec.name, &path)
        ))),
        None => Ok(()),
    }
}

/// Returns false if the host name is that of another namespace. A program with Docker's socket
/// takes its host name for the ID of its container.
fn takes_hostname(request: &ContainerRequest) -> bool {
    let mut mounts = request.spec.mounts.iter();

    matches!(request.network, ContainerNetwork::Endpoints(_))
        && request.spec.uts.is_none()
        && !mounts
            .any(|mount| matches!(&mount.source, MountSource::Bind(bind) if is_socket(&bind.path)))
}
