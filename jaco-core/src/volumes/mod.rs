//! Decides how volumes are backed up, copied to a standby node, moved and restored.
//!
//! A volume lives on one node's disk, and its services run where it is. Nothing here does IO: these
//! functions read the cluster state and return a step to commit or a task to run. The daemon's copy
//! driver runs the tasks, and `decide` records their results.
//!
//! | modules | subject |
//! |---|---|
//! | this one | the volume that a `jaco volume` command refers to, and the node for a new one |
//! | `tasks` | the work that is due on a node |
//! | `transfers`, `restores` | plans for moves, promotions and restores |
//! | `cluster_restore` | the data that each deployment gets after the loss of all nodes |
//! | `standby`, `failover` | where a standby copy is kept, and when it takes over |
//! | `sync_pair` | the synchronous standby of a PostgreSQL |
//! | `backups`, `snapshots`, `store` | the snapshots to keep and to restore, and their store |
//! | `wal_archive` | the write-ahead log of PostgreSQL, and recovery to any time |
//! | `decide/instances` | every change of an instance; `cluster::volumes` has the model |
//! | `ownership`, `presence`, `places` | the owner of a Docker volume, and its loss or return |
//! | `bind_layout` | relative binds that are nested, and the existing volumes of new files |
//! | `compose_origin` | the volumes and hosts that services have from docker compose |
//! | `decide`, `rules`, `view` | the effect of commands, their refusals, and the reports |
//!
//! # Invariants
//!
//! A volume changes its node only in the log entry that completes a transfer or a takeover. That
//! entry also removes the replicas that use it on every other node. A volume that may have newer
//! data is never marked for removal: after a promotion or a restore elsewhere, it is set aside.
//! `tests/volumes/transfers_props.rs` checks these rules.
//!
//! # Example: moving a volume
//!
//! An operator moves `shop/db` from node `a` to node `b`. `transfers::plan_move` checks that `b`
//! can run every service of the volume's group, and returns the step that begins the transfer. From
//! then on, `tasks::due` returns each stage to the node that carries it out. That node commits
//! `StageEnded`, which starts the next stage.
//!
//! | stage | node | work | service |
//! |---|---|---|---|
//! | `Sending` | `a` | copies the volume to `b` while it is in use | runs on `a` |
//! | `Loading` | `b` | unpacks and verifies that copy | runs on `a` |
//! | `Stopping` | `a` | waits for the containers to stop, then sends the changes | stops |
//! | `Finishing` | `b` | loads the final snapshot and makes it the volume | waits |
//!
//! The last report assigns the volume to `b`, where the scheduler places the service, and `a` gets
//! a `RemoveMoved` task. If any stage fails, the move is abandoned: the service stays on `a`, and
//! `b` removes what it has loaded.

pub mod backups;
pub mod bind_layout;
pub mod cluster_restore;
mod compose_origin;
mod continuity;
pub(crate) mod decide;
pub mod failover;
pub mod host_disks;
pub mod ownership;
pub mod places;
pub mod presence;
pub mod removal;
pub mod restores;
pub(crate) mod rules;
pub mod snapshots;
pub mod standby;
pub mod store;
pub mod sync_pair;
pub mod tasks;
pub mod transfers;
pub mod undo;
pub mod view;
pub mod wal_archive;

pub use decide::sync_pairs::overdue_pair;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use view::volume::{VolumeList, VolumeRow};

use crate::cluster::ClusterState;
use crate::cluster::deployment::{Deployment, Phase, Replica};
use crate::cluster::node::{Node, NodeStatus};
use crate::cluster::queries::lost_volumes;
use crate::cluster::queries::volume_users::volume_users;
use crate::cluster::volumes::{InstanceState, VolumeId, VolumeLoss, VolumeSource, split_sibling};
use crate::error::{Error, ErrorCode};
use crate::id::{DeploymentName, NodeName, ReplicaId};
use crate::manifest::bounds::MAX_FILLED_VOLUMES;
use crate::manifest::is_same_path;
use crate::manifest::managed_volumes::of_service;
use crate::manifest::spec::{Placement, ServiceSpec, VolumeSpec};
use crate::placement::static_rejection;
use crate::placement::volume_group::VolumeGroup;

/// A deployment and the Docker name of one of its volumes. The name alone does not identify it,
/// since any deployment can declare any name.
pub type OwnedVolume = (DeploymentName, String);

/// A volume as specified by an operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wanted {
    pub deployment: DeploymentName,
    /// The volume's key in the compose file, or the path of a relative bind.
    pub key: String,
    /// The node, which is needed only if several nodes have the volume.
    pub node: Option<NodeName>,
}

/// Finds the specified volume in `list`.
///
/// # Errors
///
/// `validation_failed` if it does not exist, or several nodes have it and none or several use it.
pub fn find<'a>(
    state: &ClusterState,
    list: &'a VolumeList,
    wanted: &Wanted,
) -> Result<&'a VolumeRow, Error> {
    let of_deployment = list
        .volumes
        .iter()
        .filter(|row| row.deployment == wanted.deployment);
    let matches = |row: &&VolumeRow| {
        (is_same_path(&row.volume, &wanted.key) || split_sibling(&row.volume).0 == wanted.key)
            && wanted.node.as_ref().is_none_or(|node| row.node == *node)
    };
    let mut found: Vec<&VolumeRow> = of_deployment.clone().filter(matches).collect();

    if wanted.node.is_none() {
        found.retain(|row| {
            state.instance(&row.deployment, &row.engine_name, &row.node)
                != Some(InstanceState::Standby)
        });
    }

    // A scale-down can leave unused volumes of the same name on other nodes.
    if found.iter().any(|row| !row.used_by.is_empty()) {
        found.retain(|row| !row.used_by.is_empty());
    }

    match found.as_slice() {
        [one] => match unreachable_holder(state, list, wanted, one) {
            Some(silent) => Err(ambiguous(wanted, [silent, &one.node].into_iter())),
            None => Ok(one),
        },
        [] => {
            let known: BTreeSet<&str> = of_deployment.map(|row| row.volume.as_str()).collect();
            let known: Vec<&str> = known.into_iter().collect();
            Err(unknown(wanted, &known, &list.silent))
        }
        [first, others @ ..] if others.iter().any(|row| row.volume != first.volume) => {
            let names = Vec::from_iter(
                found
                    .iter()
                    .map(|row| format!("{} on {}", row.volume, row.node)),
            );
            let message = format!("several volumes match; choose one: {}", names.join(", "));
            Err(Error::invalid("volume", message))
        }
        several => Err(ambiguous(wanted, several.iter().map(|row| &row.node))),
    }
}

/// Returns true if the node of an anonymous volume has another with the same key.
pub fn has_siblings(list: &VolumeList, row: &VolumeRow) -> bool {
    list.volumes.iter().any(|other| {
        other.deployment == row.deployment
            && other.node == row.node
            && other.engine_name != row.engine_name
            && other.volume.contains(':')
            && split_sibling(&other.volume).0 == split_sibling(&row.volume).0
    })
}

/// Returns true if an operator names a node's unrecorded copy of a lost volume. Removing it does
/// not accept the loss, since another node or a backup may have the data that counts.
pub fn is_leftover(state: &ClusterState, wanted: &Wanted, id: &VolumeId) -> bool {
    let id = id.recorded(state);
    let instance = state.instance(&id.deployment, &id.volume, &id.node);

    wanted.node.is_some()
        && state.loss(&id.deployment, &id.volume).is_some()
        && instance.is_none_or(is_lost_with_node)
}

fn is_lost_with_node(instance: InstanceState) -> bool {
    instance == InstanceState::Lost(VolumeLoss::NodeRemoved)
}

/// Returns an unreachable node that also holds the volume.
fn unreachable_holder<'a>(
    state: &'a ClusterState,
    list: &VolumeList,
    wanted: &Wanted,
    found: &VolumeRow,
) -> Option<&'a NodeName> {
    let mut holders = state.holders(&found.deployment, &found.id().recorded(state).volume);
    let is_other = |node: &&NodeName| **node != found.node && list.silent.contains_key(*node);
    holders.find(|node| wanted.node.is_none() && is_other(node))
}

/// Returns a volume that is recorded in the state but missing on its node, because it was removed
/// manually or never created.
pub fn only_recorded(
    state: &ClusterState,
    list: &VolumeList,
    wanted: &Wanted,
) -> Option<VolumeRow> {
    let (node, key, volume) = destination(state, wanted).ok()?;
    let instance = state.instance(&wanted.deployment, &volume.engine_name, &node);
    let is_recorded = !instance.is_none_or(is_lost_with_node);

    (is_recorded && !list.silent.contains_key(&node)).then(|| VolumeRow {
        deployment: wanted.deployment.clone(),
        volume: key,
        node,
        engine_name: volume.engine_name,
        used_by: Vec::new(),
    })
}

/// Returns the specified volume if it was lost with a removed node, which the row names.
pub fn lost(state: &ClusterState, wanted: &Wanted) -> Option<VolumeRow> {
    let deployment = state.deployments.get(&wanted.deployment)?;

    lost_volumes::all(state, deployment).find_map(|(volume, node)| {
        let key = lost_volumes::display_key(deployment.spec(), volume);
        let is_wanted = is_same_path(key, &wanted.key) && wanted.node.is_none();
        let is_removed = !lost_volumes::is_missing(state, &wanted.deployment, volume);

        (is_wanted && is_removed).then(|| VolumeRow {
            deployment: wanted.deployment.clone(),
            volume: key.to_owned(),
            node: node.clone(),
            engine_name: volume.to_owned(),
            used_by: Vec::new(),
        })
    })
}

/// Returns true if all containers that use a volume are about to stop, as after scaling to 0, so
/// that it is worth waiting for them.
pub fn is_being_released(state: &ClusterState, id: &VolumeId) -> bool {
    let is_unwanted = |replica: &Replica| {
        let deployment = state.deployments.get(&replica.deployment);
        let service =
            deployment.and_then(|deployment| deployment.spec().services.get(&replica.service));
        service
            .is_some_and(|service| service.replicas == 0 && service.placement != Placement::Global)
    };
    let leaves = |id: &&ReplicaId| {
        let replica = state.replica(id);
        replica.is_ok_and(|replica| replica.phase != Phase::Active || is_unwanted(replica))
    };

    let users = volume_users(state, id);
    !users.is_empty() && users.iter().all(leaves)
}

/// Returns the node, key and spec for restoring a volume. It prefers the node with the volume or
/// the rest of its group, and otherwise picks a node that can run the services that mount it.
///
/// # Errors
///
/// `unknown_host`, or `validation_failed` if the deployment does not declare the volume or no node
/// is suitable.
pub fn destination(
    state: &ClusterState,
    wanted: &Wanted,
) -> Result<(NodeName, String, VolumeSpec), Error> {
    let live = state
        .deployments
        .get(&wanted.deployment)
        .filter(|deployment| !deployment.deleting);
    let (key, volume) = match live {
        Some(deployment) => declared(deployment, wanted)?,
        None => (wanted.key.clone(), undeclared(state, wanted)),
    };

    if let Some(node) = &wanted.node {
        state.node(node)?;
        return Ok((node.clone(), key, volume));
    }

    let mut holders = state.holders(&wanted.deployment, &volume.engine_name);
    if let Some(first) = holders.next() {
        return match holders.next() {
            None => Ok((first.clone(), key, volume)),
            Some(second) => Err(ambiguous(wanted, [first, second].into_iter())),
        };
    }

    let group = live.and_then(|deployment| VolumeGroup::of(deployment, &volume.engine_name));
    if let Some(home) = group.and_then(|group| group.holder(state)) {
        return Ok((home.clone(), key, volume));
    }

    let node =
        least_loaded(state, live.map(AsRef::as_ref), &volume.engine_name).ok_or_else(|| {
            let message = format!(
                "no node can run the services that mount volume \"{}\"",
                wanted.key
            );
            Error::new(ErrorCode::ValidationFailed, message).with("field", "node")
        })?;
    Ok((node, key, volume))
}

/// Works like [`destination`] for a volume that the current revision lacks.
///
/// # Errors
///
/// `unknown_host`, or `validation_failed` without a choice among several nodes, and if the cluster
/// has the volume.
pub fn upcoming_destination(
    state: &ClusterState,
    wanted: &Wanted,
) -> Result<(NodeName, String, VolumeSpec), Error> {
    let Wanted {
        deployment,
        key,
        node,
    } = wanted;
    let mut nodes = state.nodes.keys();
    let only = nodes.next().filter(|_| state.nodes.len() == 1);
    let node = node.as_ref().or(only).ok_or_else(|| {
        let message = format!("{deployment} does not use {key} yet; choose its node with --node");
        Error::invalid("node", message)
    })?;
    state.node(node)?;

    let volume = undeclared(state, wanted);
    if state
        .holders(deployment, &volume.engine_name)
        .any(|holder| holder != node)
    {
        return Err(Error::invalid(
            "volume",
            format!("another node has the volume {key} already"),
        ));
    }
    if state
        .volumes
        .get(deployment)
        .is_some_and(|volumes| volumes.len() >= MAX_FILLED_VOLUMES)
    {
        let message = format!("{deployment} has {MAX_FILLED_VOLUMES} volumes; remove some first");
        return Err(Error::invalid("volume", message));
    }
    Ok((node.clone(), key.clone(), volume))
}

/// Returns the spec of a volume that no running revision has, under the name of its data, if any.
fn undeclared(state: &ClusterState, wanted: &Wanted) -> VolumeSpec {
    let mut volume = VolumeSpec::of(wanted.deployment.as_str(), &wanted.key);
    let mut recorded = state.managed_volumes(&wanted.deployment);

    if let Some((name, _)) =
        recorded.find(|(_, other)| other.source != VolumeSource::Named && other.key == wanted.key)
    {
        name.clone_into(&mut volume.engine_name);
    }
    volume
}

fn declared(deployment: &Deployment, wanted: &Wanted) -> Result<(String, VolumeSpec), Error> {
    let volumes = &deployment.spec().volumes;
    let found = volumes
        .iter()
        .find(|(key, _)| is_same_path(key, &wanted.key));
    match found {
        Some((_, volume)) if volume.external => {
            let message = format!(
                "volume \"{}\" is external, so it does not belong to \"{}\"",
                wanted.key, wanted.deployment
            );
            Err(Error::new(ErrorCode::ValidationFailed, message).with("field", "volume"))
        }
        Some((key, volume)) => Ok((key.clone(), volume.clone())),
        None => {
            let known: Vec<&str> = volumes.keys().map(String::as_str).collect();
            Err(unknown(wanted, &known, &BTreeMap::new()))
        }
    }
}

/// Returns the node with the fewest replicas among those that can run all services that mount the
/// volume.
fn least_loaded(
    state: &ClusterState,
    deployment: Option<&Deployment>,
    volume: &str,
) -> Option<NodeName> {
    let spec = deployment.map(Deployment::spec);
    let services = spec.into_iter().flat_map(|spec| {
        let services = spec.services.values();
        services.filter(|service| of_service(spec, service).any(|name| name == volume))
    });
    let services: Vec<&ServiceSpec> = services.collect();

    let suits = |node: &&Arc<Node>| {
        let is_eligible = |service: &&ServiceSpec| static_rejection(node, service).is_none();
        node.status() == NodeStatus::Ready && services.iter().all(is_eligible)
    };

    let load = |name: &NodeName| {
        state
            .replicas()
            .filter(|replica| replica.node == *name)
            .count()
    };
    let nodes = state.nodes.values().filter(suits);
    let node = nodes.min_by_key(|node| load(&node.name))?;
    Some(node.name.clone())
}

fn unknown(wanted: &Wanted, known: &[&str], silent: &BTreeMap<NodeName, String>) -> Error {
    let place = wanted.node.as_ref().map(|node| format!(" on {node}"));
    let message = format!(
        "deployment \"{}\" has no volume \"{}\"{}; it has: {}",
        wanted.deployment,
        wanted.key,
        place.unwrap_or_default(),
        match known {
            [] => "none".to_owned(),
            known => known.join(", "),
        }
    );

    let error = Error::new(ErrorCode::ValidationFailed, message).with("field", "volume");
    if silent.is_empty() {
        error
    } else {
        let silent: Vec<&str> = silent.keys().map(NodeName::as_str).collect();
        error.with("not_asked", silent.join(", "))
    }
}

fn ambiguous<'a>(wanted: &Wanted, nodes: impl Iterator<Item = &'a NodeName>) -> Error {
    let nodes: Vec<&str> = nodes.map(NodeName::as_str).collect();
    let message = format!(
        "{} each have a volume \"{}\"; choose one with --node",
        nodes.join(", "),
        wanted.key
    );
    Error::new(ErrorCode::ValidationFailed, message).with("field", "node")
}
