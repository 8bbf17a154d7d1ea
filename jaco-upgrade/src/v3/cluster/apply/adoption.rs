use std::sync::Arc;

use super::copy_records::{change, holds};
use super::events::record;
use super::{lost_volumes, replaced_data, volumes};
use crate::v3::cluster::command::{Applied, Outcome};
use crate::v3::cluster::event_kind::EventKind;
use crate::v3::cluster::generations::{self, GenerationRecord};
use crate::v3::cluster::per_node_losses;
use crate::v3::cluster::state::ClusterState;
use crate::v3::cluster::volume_copies::{Transfer, TransferKind};
use crate::v3::cluster::volumes::VolumeId;
use crate::v3::error::Error;
use crate::v3::id::{DeploymentName, Identity};

pub(super) fn adopt(state: &mut ClusterState, by: &Identity, id: &VolumeId) -> Applied {
    if per_node_losses::is_missing(state, &id.deployment, &id.volume, &id.node) {
        lost_volumes::end_per_node(state, id);
    } else {
        take_back(state, id)?;
    }
    replaced_data::after_hold(state, id, true);

    let newest = generations::newest(state, &id.deployment, &id.volume);
    change_generations(state, &id.deployment, |generations| {
        if generations.outdated.remove(&id.volume) {
            generations.adopted.insert(id.volume.clone(), newest);
        }
    });

    record(
        state,
        by,
        EventKind::VolumeAdopt,
        &[
            ("deployment", &id.deployment),
            ("volume", &id.volume),
            ("node", &id.node),
        ],
    );
    Ok(Outcome::Done)
}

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
    let Some(lost_with) = lost_with.filter(|_| state.enter_format_3()) else {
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

pub(super) fn after_hold(state: &mut ClusterState, id: &VolumeId) {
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

pub(super) fn after_transfer(state: &mut ClusterState, transfer: &Transfer) {
    if !transfer.deployment.is_ordinary() || !state.has_generations() {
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
        state.remove_record::<GenerationRecord>(name.as_str());
    } else {
        state.store_record(name.as_str(), &generations);
    }
}
