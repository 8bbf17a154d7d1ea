//! Makes every change of the state of a volume's instance. `cluster::volumes` has the invariants.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::cluster::state::ClusterState;
use crate::cluster::volumes::{
    Instance, InstanceState, Volume, VolumeHistory, VolumeId, VolumeLoss, VolumeSource,
};
use crate::id::DeploymentName;
use crate::manifest::data_volumes::{is_path_key, split_unnamed};

/// An event in the life of an instance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Transition {
    /// A replica or a transfer is assigned to its node.
    Placed,
    /// A container has mounted it.
    Mounted,
    /// A replica that mounted it is gone.
    Released,
    /// Its node has found it in Docker.
    Located,
    /// It has the data that counts: from a transfer or an archive, after its return, or by choice.
    Accepted,
    Lost(VolumeLoss),
    /// Another node has all of its data.
    MovedAway,
    /// A copy on another node has taken its place.
    Replaced,
    /// It is to follow a PostgreSQL on another node, as a new standby or a former primary.
    Paired,
    Removed,
}

/// Returns the state after an event, or `None` if there is no instance then.
fn next(
    state: Option<InstanceState>,
    event: Transition,
    source: VolumeSource,
) -> Option<InstanceState> {
    use InstanceState::{Lost, Moved, Planned, Ready, SetAside, Standby, Unverified};

    match (state, event) {
        (_, Transition::Removed) => None,
        (_, Transition::Accepted) => Some(Ready),
        (None, Transition::Placed) => Some(Planned),
        (None | Some(Planned), Transition::Mounted) => Some(Ready),
        (Some(Unverified), Transition::Located) => Some(Ready),

        // A host that has joined again under its old name has its paths, but maybe not its volumes.
        (Some(_), Transition::Mounted) if source == VolumeSource::Host => Some(Ready),
        (Some(Lost(VolumeLoss::NodeRemoved)), Transition::Placed) => {
            Some(Lost(VolumeLoss::Missing))
        }

        (Some(held), Transition::Lost(loss)) if held.is_held() => Some(Lost(loss)),
        (Some(usable), Transition::MovedAway) if usable.is_usable() => Some(Moved),
        (None | Some(Ready), Transition::Paired) => Some(Standby),
        (Some(Standby), Transition::MovedAway) => Some(Moved),
        (Some(Moved), Transition::Replaced) => Some(Moved),
        (_, Transition::Replaced) => Some(SetAside),
        (unchanged, _) => unchanged,
    }
}

/// Applies an event to the instance of a volume that JACO manages.
pub(crate) fn transition(state: &mut ClusterState, id: &VolumeId, event: Transition) {
    let key = key_of(state, id);
    let source = match key.as_deref() {
        Some(key) if split_unnamed(key).is_some() => VolumeSource::Unnamed,
        Some(key) if is_path_key(key) => VolumeSource::Bind,
        _ => VolumeSource::Named,
    };

    let id = id.recorded(state);
    apply(state, &id, event, key.map(|key| (key, source)));
}

/// Applies an event to the instance of a path of the host, or of an external volume.
pub(crate) fn transition_on_host(state: &mut ClusterState, id: &VolumeId, event: Transition) {
    apply(
        state,
        id,
        event,
        Some((id.volume.clone(), VolumeSource::Host)),
    );
}

/// Changes the history of a volume that has an instance.
pub(super) fn change_history(
    state: &mut ClusterState,
    deployment: &DeploymentName,
    volume: &str,
    change: impl FnOnce(&mut VolumeHistory),
) {
    let volumes = state.volumes.get_mut(deployment);

    if let Some(volume) = volumes.and_then(|volumes| volumes.get_mut(volume)) {
        change(&mut volume.history);
    }
}

/// Makes the planner look at a deployment, which it does only after a change.
pub(super) fn replan(state: &mut ClusterState, name: &DeploymentName) {
    if let Some(deployment) = state.deployments.get_mut(name) {
        Arc::make_mut(deployment).ground = state.index;
    }
}

/// Returns the key of a volume, if the ID or the newest revision with that volume has it.
fn key_of(state: &ClusterState, id: &VolumeId) -> Option<String> {
    if split_unnamed(&id.volume).is_some() {
        return Some(id.volume.clone());
    }

    let revisions = state
        .deployments
        .get(&id.deployment)?
        .revisions
        .values()
        .rev();
    let mut volumes = revisions.flat_map(|revision| &revision.spec.volumes);
    let (key, _) =
        volumes.find(|(_, volume)| !volume.external && volume.engine_name == id.volume)?;
    Some(key.clone())
}

/// `declared` has the key and the source under which the volume is mounted, if they are known.
fn apply(
    state: &mut ClusterState,
    id: &VolumeId,
    event: Transition,
    declared: Option<(String, VolumeSource)>,
) {
    let mut volumes = state.volumes.remove(&id.deployment).unwrap_or_default();
    let volume = volumes.entry(id.volume.clone()).or_insert_with(|| Volume {
        key: id.volume.clone(),
        source: VolumeSource::Named,
        instances: BTreeMap::new(),
        history: VolumeHistory::default(),
    });

    let is_use = matches!(
        event,
        Transition::Placed | Transition::Mounted | Transition::Accepted
    );
    if let Some(declared) = declared.filter(|_| is_use || volume.instances.is_empty()) {
        (volume.key, volume.source) = declared;
    }

    let before = volume.instances.remove(&id.node);
    if let Some(after) = next(before.map(|instance| instance.state), event, volume.source) {
        let last_used = match before {
            Some(before) if !is_use && event != Transition::Released => before.last_used,
            _ => state.index,
        };
        volume.instances.insert(
            id.node.clone(),
            Instance {
                state: after,
                first_used: before.map_or(state.index, |before| before.first_used),
                last_used,
            },
        );
    }

    if volume.instances.is_empty() {
        volumes.remove(&id.volume);
    }
    if !volumes.is_empty() {
        state.volumes.insert(id.deployment.clone(), volumes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use InstanceState::{Lost, Moved, Planned, Ready, SetAside, Standby, Unverified};

    const LOSSES: [VolumeLoss; 4] = [
        VolumeLoss::NodeRemoved,
        VolumeLoss::Missing,
        VolumeLoss::MissingPerNode,
        VolumeLoss::Outdated,
    ];

    /// Returns each state of a named volume with each event, and the state that follows.
    fn table() -> Vec<(InstanceState, Transition, Option<InstanceState>)> {
        use Transition::{
            Accepted, Located, Mounted, MovedAway, Paired, Placed, Released, Removed, Replaced,
        };

        let states = [Planned, Unverified, Ready, Moved, SetAside, Standby]
            .into_iter()
            .chain(LOSSES.map(Lost));
        let events = [
            Placed, Mounted, Released, Located, Accepted, MovedAway, Replaced, Paired, Removed,
        ];

        states
            .flat_map(|state| {
                let events = events.into_iter().chain(LOSSES.map(Transition::Lost));
                events
                    .map(move |event| (state, event, next(Some(state), event, VolumeSource::Named)))
            })
            .collect()
    }

    #[test]
    fn no_instance_returns_to_planned() {
        for (before, event, after) in table() {
            assert!(
                after != Some(Planned) || before == Planned,
                "{before:?} {event:?}"
            );
        }
    }

    #[test]
    fn only_a_choice_makes_lost_or_replaced_data_usable() {
        for (before, event, after) in table() {
            if !before.is_usable() && after.is_some_and(InstanceState::is_usable) {
                assert_eq!(event, Transition::Accepted, "{before:?}");
            }
        }
    }

    #[test]
    fn only_a_removal_or_a_move_gives_data_up() {
        for (before, event, after) in table() {
            assert_eq!(after.is_none(), event == Transition::Removed, "{before:?}");
            if after == Some(Moved) && before != Moved {
                assert!(
                    (before.is_usable() || before == Standby) && event == Transition::MovedAway,
                    "{before:?}"
                );
            }
        }
    }
}
