//! Records the volumes that have gone backwards, and the older data that operators have chosen.

use std::sync::Arc;

use super::copy_records::{change, holds};
use super::{lost_volumes, replaced_data, volumes};
use crate::access::decide::events::record;
use crate::cluster;
use crate::cluster::audit::EventType;
use crate::cluster::command::{Applied, Outcome};
use crate::cluster::generations::GenerationRecord;
use crate::cluster::state::ClusterState;
use crate::cluster::volume_copies::{Transfer, TransferKind};
use crate::cluster::volumes::VolumeId;
use crate::error::Error;
use crate::id::{DeploymentName, Identity};

/// Accepts a node's volume. The operator abandons newer copies only if the volume was reported as
/// outdated. Otherwise its age is unknown, and the node compares it before a container starts.
pub(crate) fn adopt(state: &mut ClusterState, by: &Identity, id: &VolumeId) -> Applied {
    if cluster::queries::per_node_losses::is_missing(state, &id.deployment, &id.volume, &id.node) {
        lost_volumes::end_per_node(state, id);
    } else {
        take_back(state, id)?;
    }
    replaced_data::after_hold(state, id, true);

    let newest = cluster::queries::generations::newest(state, &id.deployment, &id.volume);
    change_generations(state, &id.deployment, |generations| {
        if generations.outdated.remove(&id.volume) {
            generations.adopted.insert(id.volume.clone(), newest);
        }
    });

    record(
        state,
        by,
        EventType::VolumeAdopt,
        &[
            ("deployment", &id.deployment),
            ("volume", &id.volume),
            ("node", &id.node),
        ],
    );
    Ok(Outcome::Done)
}

/// Records a node as the holder of a volume that is lost, and that nothing is replacing.
pub(super) fn take_back(state: &mut ClusterState, id: &VolumeId) -> Result<(), Error> {
    let VolumeId {
        deployment,
        volume,
        node,
    } = id;
    state.node(node)?;

    let copies = &state.volume_copies;
    let lost_with = copies
        .record(deployment, volume)
        .filter(|_| copies.transfer(deployment, volume).is_none())
        .and_then(|record| record.lost_with.clone());
    let Some(lost_with) = lost_with else {
        let message =
            format!("volume {volume} is not lost, or is being replaced; see `jaco volume status`");
        return Err(Error::invalid("volume", message));
    };

    volumes::change(state, deployment, |name, holder| {
        name != volume || *holder != lost_with
    });
    volumes::record_placement(state, deployment, std::slice::from_ref(volume), node);
    change(state, deployment, volume, |record| {
        record.lost_with = None;
        record.former.remove(node);
    });

    // The planner looks only at deployments that have changed.
    if let Some(waiting) = state.deployments.get_mut(deployment) {
        Arc::make_mut(waiting).ground = state.index;
    }
    Ok(())
}

/// Records whether a lost volume is still on its node, with old data.
pub(super) fn mark_outdated(state: &mut ClusterState, id: &VolumeId, is_outdated: bool) {
    change_generations(state, &id.deployment, |generations| {
        if is_outdated {
            generations.outdated.insert(id.volume.clone());
        } else {
            generations.outdated.remove(&id.volume);
        }
    });
}

pub(super) fn record_mark(state: &mut ClusterState, id: &VolumeId) {
    change_generations(state, &id.deployment, |generations| {
        generations
            .marked
            .insert(id.volume.clone(), id.node.clone());
    });
}

/// Forgets the mark of a volume that an operator has removed, or filled from an archive.
pub(crate) fn after_hold(state: &mut ClusterState, id: &VolumeId) {
    let marker = GenerationRecord::of(state, &id.deployment)
        .marked
        .remove(&id.volume);

    if marker
        .is_some_and(|node| node == id.node || !holds(state, &id.deployment, &id.volume, &node))
    {
        change_generations(state, &id.deployment, |generations| {
            generations.marked.remove(&id.volume);
        });
    }
}

/// Forgets the marks of replaced data. The snapshots of a restore outrank all backups up to now.
pub(super) fn after_transfer(state: &mut ClusterState, transfer: &Transfer) {
    if !transfer.deployment.is_ordinary() {
        return;
    }

    let now = state.clock;
    change_generations(state, &transfer.deployment, |generations| {
        for volume in transfer.names() {
            generations.marked.remove(volume);
        }

        if transfer.kind == TransferKind::Restore {
            for (volume, snapshot) in &transfer.snapshots {
                generations
                    .restored
                    .insert(volume.clone(), (snapshot.clone(), now));
            }
        }
    });
}

fn change_generations(
    state: &mut ClusterState,
    name: &DeploymentName,
    change: impl FnOnce(&mut GenerationRecord),
) {
    let mut generations = GenerationRecord::of(state, name);
    change(&mut generations);

    if generations == GenerationRecord::default() {
        state.generations.remove(name);
    } else {
        state.generations.insert(name.clone(), generations);
    }
}
