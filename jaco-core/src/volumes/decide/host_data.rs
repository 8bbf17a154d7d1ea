//! Records and forgets the nodes of host data.

use std::sync::Arc;

use crate::access::decide::events::record;
use crate::cluster::audit::EventType;
use crate::cluster::command::{Applied, Outcome};
use crate::cluster::deployment::{Phase, Replica, ReplicaState};
use crate::cluster::host_data::HostDataRecord;
use crate::cluster::queries::host_data::of_replica;
use crate::cluster::state::ClusterState;
use crate::error::{Error, ErrorKind};
use crate::id::{DeploymentName, Identity};
use crate::manifest::storage::overlaps;

/// Records a use when a container starts or ends, but not when a finished one is removed.
pub(crate) fn after_observation(state: &mut ClusterState, before: &Replica, after: &Replica) {
    if before.observed.state == ReplicaState::Running {
        record_use(state, before);
    } else if after.phase == Phase::Active {
        record_use(state, after);
    }
}

/// Records the use by a container that is dropped with its node.
pub(super) fn before_removal(state: &mut ClusterState, replica: &Replica) {
    if replica.observed.state == ReplicaState::Running {
        record_use(state, replica);
    }
}

fn record_use(state: &mut ClusterState, replica: &Replica) {
    let name = &replica.deployment;
    let Some(deployment) = state.deployments.get(name) else {
        return;
    };

    let paths = of_replica(deployment, replica);
    if paths.is_empty() || replica.observed.container_id.is_none() {
        return;
    }

    let mut record = state.host_data.get(name).cloned().unwrap_or_default();
    record.add(paths, &replica.node, state.index);
    state.host_data.insert(name.clone(), record);
}

pub(crate) fn forget(
    state: &mut ClusterState,
    by: &Identity,
    name: &DeploymentName,
    path: &str,
) -> Applied {
    require_unused(state, name, path)?;

    let mut known = HostDataRecord::of(state, name);
    if known.holders(path).is_empty() {
        let message = format!("no node is recorded for {path:.200} of {name}");
        let paths = Vec::from_iter(known.places.into_keys());
        return Err(Error::invalid("volume", message).with("recorded", paths.join(", ")));
    }

    known.places.retain(|other, _| !overlaps(path, other));
    state.host_data.insert(name.clone(), known);

    // The planner looks only at deployments that have changed.
    if let Some(deployment) = state.deployments.get_mut(name) {
        Arc::make_mut(deployment).ground = state.index;
    }
    record(
        state,
        by,
        EventType::VolumeForget,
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
            "{} uses {path}; run `jaco stop {name}/{}` first",
            user.id,
            user.service.base()
        );
        Err(Error::invalid("volume", message).of_kind(ErrorKind::InUse))
    })
}
