//! Records the instances that are lost with their node or on it, and the choices that end a loss.

use super::instances::{Transition, change_history, replan, transition, transition_on_host};
use super::records::forget_replica;
use super::{migrations, standby_records};
use crate::access::decide::events::record;
use crate::cluster::audit::EventType;
use crate::cluster::command::{Applied, Outcome};
use crate::cluster::queries::generations::newest;
use crate::cluster::queries::lost_volumes::{is_dormant, is_only_copy};
use crate::cluster::queries::volume_users::volume_users;
use crate::cluster::state::ClusterState;
use crate::cluster::volumes::{InstanceState, VolumeId, VolumeLoss};
use crate::error::Error;
use crate::id::{DeploymentName, Identity, NodeName};

const NODE_REMOVED: Transition = Transition::Lost(VolumeLoss::NodeRemoved);

/// Returns the volumes that are lost if a member is removed: those whose current data it has.
pub(crate) fn only_on(state: &ClusterState, node: &NodeName) -> Vec<VolumeId> {
    let mut lost = Vec::new();

    for name in state.volumes.keys() {
        for (volume, record) in state.managed_volumes(name) {
            let is_lost = if record.loss().is_some_and(|(home, _)| home == node) {
                true
            } else if is_dormant(state, name, volume) {
                record.home() == Some(node)
            } else {
                let user = state.deployments.get(name);
                user.is_some_and(|user| is_only_copy(user, volume, record, node))
            };
            lost.extend(is_lost.then(|| VolumeId::new(name, volume, node)));
        }
    }
    lost
}

/// Records the loss of a removed node's host data and of the `lost` volumes, and drops its other
/// instances. A service can do without those.
pub(crate) fn after_removal(state: &mut ClusterState, node: &NodeName, lost: &[VolumeId]) {
    for (name, volumes) in &state.volumes.clone() {
        for (volume, record) in volumes {
            let id = VolumeId::new(name, volume, node);
            let Some(instance) = record.instances.get(node) else {
                continue;
            };

            if !record.is_managed() {
                transition_on_host(state, &id, NODE_REMOVED);
            } else if lost.contains(&id) {
                transition(state, &id, NODE_REMOVED);
            } else if instance.state != InstanceState::Lost(VolumeLoss::NodeRemoved) {
                transition(state, &id, Transition::Removed);
            }
        }
    }
}

/// Marks the volumes of a restored cluster that its first node may have as missing there, until it
/// reports them. `before` still has the former members.
pub(crate) fn expect_on(state: &mut ClusterState, before: &ClusterState, node: &NodeName) {
    for name in before.volumes.keys() {
        for (volume, record) in before.managed_volumes(name) {
            // The only host may have a new name.
            let is_expected = |home: &&NodeName| *home == node || before.nodes.len() == 1;
            let Some(home) = record.home().filter(is_expected) else {
                continue;
            };

            let id = VolumeId::new(name, volume, node);
            if state.loss(name, volume).is_some() {
                transition(state, &id, Transition::Placed);
                transition(state, &id, Transition::Lost(VolumeLoss::Missing));
                if home != node {
                    transition(
                        state,
                        &VolumeId::new(name, volume, home),
                        Transition::Removed,
                    );
                }
            }
        }
    }
}

/// Marks the volume of one node as missing, and drops the replicas that mount it there.
pub(super) fn begin_per_node(state: &mut ClusterState, id: &VolumeId) {
    let users = Vec::from_iter(volume_users(state, id).into_iter().cloned());
    for user in users {
        forget_replica(state, &id.deployment, &user);
    }

    transition(state, id, Transition::Lost(VolumeLoss::MissingPerNode));
    state.ground = state.index;
}

/// Drops the instances whose loss an operator has accepted, or other data has made up for.
pub(super) fn forget_lost(state: &mut ClusterState, deployment: &DeploymentName, volume: &str) {
    while let Some((node, _)) = state.loss(deployment, volume) {
        let id = VolumeId::new(deployment, volume, node);
        transition(state, &id, Transition::Removed);
    }
    replan(state, deployment);
}

/// Accepts a node's volume. The operator abandons newer copies only if the volume was reported as
/// outdated. Otherwise its age is unknown, and the node compares it before a container starts.
pub(crate) fn adopt(state: &mut ClusterState, by: &Identity, id: &VolumeId) -> Applied {
    let id = &id.recorded(state);
    let (deployment, volume) = (&id.deployment, &id.volume);
    let loss = state.loss(deployment, volume).map(|(_, loss)| loss);

    let per_node = InstanceState::Lost(VolumeLoss::MissingPerNode);
    if state.instance(deployment, volume, &id.node) == Some(per_node) {
        transition(state, id, Transition::Accepted);
        replan(state, deployment);
    } else {
        take_back(state, id)?;
    }
    migrations::after_unknown_data(state, id);

    if loss == Some(VolumeLoss::Outdated) {
        // A synchronous standby has the commits that were abandoned.
        standby_records::after_replacement(state, deployment, volume, false);

        let newest = newest(state, deployment, volume);
        change_history(state, deployment, volume, |history| {
            history.adopted = Some(newest);
        });
    }

    let payload: &[(&str, &dyn std::fmt::Display)] = &[
        ("deployment", deployment),
        ("volume", volume),
        ("node", &id.node),
    ];
    record(state, by, EventType::VolumeAdopt, payload);
    Ok(Outcome::Done)
}

/// Records a node as the holder of a volume that is lost, and that nothing is replacing.
pub(super) fn take_back(state: &mut ClusterState, id: &VolumeId) -> Result<(), Error> {
    let (deployment, volume) = (&id.deployment, &id.volume);
    state.node(&id.node)?;

    let transfer = state.volume_copies.transfer(deployment, volume);
    if transfer.is_some() || state.loss(deployment, volume).is_none() {
        let message =
            format!("volume {volume} is not lost, or is being replaced; see `jaco volume status`");
        return Err(Error::invalid("volume", message));
    }

    transition(state, id, Transition::Accepted);
    forget_lost(state, deployment, volume);
    Ok(())
}
