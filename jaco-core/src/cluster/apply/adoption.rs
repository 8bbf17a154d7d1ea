//! Continues a lost volume with the data that a node has.

use std::sync::Arc;

use super::copy_records::change;
use super::events::record;
use super::{replaced_data, volumes};
use crate::cluster::command::{Applied, Outcome};
use crate::cluster::event_kind::EventKind;
use crate::cluster::generations::{self, GenerationRecord};
use crate::cluster::state::ClusterState;
use crate::cluster::volumes::VolumeId;
use crate::error::Error;
use crate::id::Identity;

/// Accepts a node's volume, however old it is.
pub(super) fn adopt(state: &mut ClusterState, by: &Identity, id: &VolumeId) -> Applied {
    take_back(state, id)?;
    replaced_data::after_hold(state, id, true);

    let newest = generations::newest(state, &id.deployment, &id.volume);
    let mut generations = GenerationRecord::of(state, &id.deployment);
    generations.outdated.remove(&id.volume);
    generations.adopted.insert(id.volume.clone(), newest);
    state.store_record(id.deployment.as_str(), &generations);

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

/// Records whether a lost volume is still on its node, with old data.
pub(super) fn mark_outdated(state: &mut ClusterState, id: &VolumeId, is_outdated: bool) {
    let mut generations = GenerationRecord::of(state, &id.deployment);
    let has_changed = if is_outdated {
        generations.outdated.insert(id.volume.clone())
    } else {
        generations.outdated.remove(&id.volume)
    };

    if has_changed {
        state.store_record(id.deployment.as_str(), &generations);
    }
}
