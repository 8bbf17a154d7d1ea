use std::sync::Arc;

use super::events::record;
use crate::v3::cluster::command::{Applied, Outcome};
use crate::v3::cluster::deployment::{Phase, Replica, ReplicaState};
use crate::v3::cluster::event_kind::EventKind;
use crate::v3::cluster::host_data::{HostDataRecord, of_replica};
use crate::v3::cluster::state::ClusterState;
use crate::v3::error::Error;
use crate::v3::id::{DeploymentName, Identity};
use crate::v3::manifest::storage::overlaps;

pub(super) fn after_observation(state: &mut ClusterState, before: &Replica, after: &Replica) {
    if before.observed.state == ReplicaState::Running {
        record_use(state, before);
    } else if after.phase == Phase::Active {
        record_use(state, after);
    }
}

pub(super) fn before_removal(state: &mut ClusterState, replica: &Replica) {
    if replica.observed.state == ReplicaState::Running {
        record_use(state, replica);
    }
}

fn record_use(state: &mut ClusterState, replica: &Replica) {
    let name = replica.deployment.as_str();
    let Some(deployment) = state.deployments.get(name) else {
        return;
    };

    let paths = of_replica(deployment, replica);
    if paths.is_empty()
        || replica.observed.container_id.is_none()
        || state.is_unreadable::<HostDataRecord>(name)
        || !state.enter_format_3()
    {
        return;
    }

    let mut record: HostDataRecord = state.record(name).unwrap_or_default();
    record.add(paths, &replica.node, state.index);
    state.store_record(name, &record);
}

pub(super) fn forget(
    state: &mut ClusterState,
    by: &Identity,
    name: &DeploymentName,
    path: &str,
) -> Applied {
    require_unused(state, name, path)?;

    let mut known = HostDataRecord::of(state, name);
    if known.holders(path).is_empty() && !state.is_unreadable::<HostDataRecord>(name.as_str()) {
        let message = format!("no node is recorded for {path:.200} of {name}");
        let paths = Vec::from_iter(known.places.into_keys());
        return Err(Error::invalid("volume", message).with("recorded", paths.join(", ")));
    }

    known.places.retain(|other, _| !overlaps(path, other));
    state.enter_format_3();
    state.store_record(name.as_str(), &known);

    // The planner looks only at deployments that have changed.
    if let Some(deployment) = state.deployments.get_mut(name) {
        Arc::make_mut(deployment).ground = state.index;
    }
    record(
        state,
        by,
        EventKind::VolumeForget,
        &[("deployment", name), ("volume", &path)],
    );
    Ok(Outcome::Done)
}

fn require_unused(state: &ClusterState, name: &DeploymentName, path: &str) -> Result<(), Error> {
    let user = state.deployments.get(name).and_then(|deployment| {
        deployment.replicas.values().find(|replica| {
            let is_done = replica.has_ended() || replica.has_completed();
            replica.observed.container_id.is_some()
                && !is_done
                && of_replica(deployment, replica)
                    .iter()
                    .any(|other| overlaps(path, other))
        })
    });

    user.map_or(Ok(()), |user| {
        let message = format!(
            "{} uses {path}; run `jaco stop {name}/{} --wait` first",
            user.id,
            user.service.base()
        );
        Err(Error::invalid("volume", message))
    })
}
