//! Chooses the volume that `jaco volume remove` deletes, or whose loss it accepts.
//!
//! The command is also the advice for a lost volume. In that role, it must never pick the intact
//! volume that another node has under the same name.

use std::collections::BTreeSet;

use super::view::volume::{VolumeList, VolumeRow};
use super::{Wanted, ambiguous, find, lost, only_recorded};
use crate::cluster::ClusterState;
use crate::cluster::queries::lost_volumes;
use crate::cluster::volumes::{InstanceState, VolumeLoss};
use crate::error::Error;
use crate::id::NodeName;
use crate::manifest::is_same_path;
use crate::shell::Suggestion;

/// The meaning of one `jaco volume remove`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VolumeRemoval {
    pub row: VolumeRow,
    /// True if the volume was lost with its node, so that only its record is dropped.
    pub is_gone: bool,
}

/// Returns the volume to remove.
///
/// # Errors
///
/// `validation_failed` if there is none or several, or if accepting its loss would start the
/// service on the older data of another node.
pub fn plan(
    state: &ClusterState,
    list: &VolumeList,
    wanted: &Wanted,
) -> Result<VolumeRemoval, Error> {
    check_other_nodes(state, list, wanted)?;
    if let Some(row) = lost(state, wanted) {
        return Ok(VolumeRemoval { row, is_gone: true });
    }

    let mut wanted = wanted.clone();
    if wanted.node.is_none() {
        let missing = missing_on(state, &wanted);
        if missing.len() > 1 {
            return Err(ambiguous(&wanted, missing.iter()));
        }
        wanted.node = missing.into_iter().next();
    }

    let row = match find(state, list, &wanted) {
        Ok(row) => row.clone(),
        Err(error) => only_recorded(state, list, &wanted).ok_or(error)?,
    };
    Ok(VolumeRemoval {
        row,
        is_gone: false,
    })
}

/// Returns the members on which the volume is missing.
fn missing_on(state: &ClusterState, wanted: &Wanted) -> BTreeSet<NodeName> {
    let Some(deployment) = state.deployments.get(&wanted.deployment) else {
        return BTreeSet::new();
    };

    let per_node = state
        .managed_volumes(&wanted.deployment)
        .flat_map(|(name, volume)| {
            let nodes = volume.nodes_in(InstanceState::Lost(VolumeLoss::MissingPerNode));
            nodes.map(move |node| (name, node))
        });

    lost_volumes::all(state, deployment)
        .chain(per_node)
        .filter(|(volume, _)| {
            is_same_path(
                lost_volumes::display_key(deployment.spec(), volume),
                &wanted.key,
            )
        })
        .map(|(_, node)| node.clone())
        .collect()
}

/// Refuses to accept a loss while another node has data that the service would start on.
fn check_other_nodes(
    state: &ClusterState,
    list: &VolumeList,
    wanted: &Wanted,
) -> Result<(), Error> {
    let name = &wanted.deployment;
    let found = state.deployments.get(name).and_then(|deployment| {
        lost_volumes::all(state, deployment).find(|(volume, _)| {
            is_same_path(
                lost_volumes::display_key(deployment.spec(), volume),
                &wanted.key,
            )
        })
    });
    let Some((volume, home)) = found else {
        return Ok(());
    };

    let missing_on = lost_volumes::is_missing(state, name, volume).then_some(home);
    if wanted.node.is_some() && wanted.node.as_ref() != missing_on {
        return Ok(());
    }

    // A copy that has been set aside is never used again.
    let is_set_aside = |node| {
        matches!(
            state.instance(name, volume, node),
            Some(InstanceState::SetAside | InstanceState::Moved)
        )
    };
    let listed = list
        .volumes
        .iter()
        .filter(|row| row.deployment == *name && row.id().recorded(state).volume == volume)
        .map(|row| &row.node);
    let other = listed
        .chain(state.holders(name, volume))
        .find(|node| Some(*node) != missing_on && !is_set_aside(*node));

    other.map_or(Ok(()), |node| {
        let target = format!("{name}/{}", wanted.key);
        let there = |command| Suggestion::new(command).arg(&target).option("--node", node);
        let message = format!(
            "{node} still has a volume {}; continue with its data with {}, or delete it first \
             with {}",
            wanted.key,
            there("jaco volume adopt"),
            there("jaco volume remove")
        );
        Err(Error::invalid("node", message))
    })
}
