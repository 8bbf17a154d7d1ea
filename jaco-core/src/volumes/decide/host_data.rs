//! Records and forgets the nodes of host data.

use super::instances::{Transition, replan, transition_on_host};
use crate::access::decide::events::record;
use crate::cluster::audit::EventType;
use crate::cluster::command::{Applied, Outcome};
use crate::cluster::deployment::{Phase, Replica, ReplicaState};
use crate::cluster::queries::host_data::{holders, of_replica};
use crate::cluster::state::ClusterState;
use crate::cluster::volumes::VolumeId;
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
    if replica.observed.container_id.is_none() {
        return;
    }

    for path in paths {
        transition_on_host(
            state,
            &VolumeId::new(name, &path, &replica.node),
            Transition::Mounted,
        );
    }
}

pub(crate) fn forget(
    state: &mut ClusterState,
    by: &Identity,
    name: &DeploymentName,
    path: &str,
) -> Applied {
    require_unused(state, name, path)?;

    let mut known = state.volumes.get(name).cloned().unwrap_or_default();
    known.retain(|_, volume| !volume.is_managed());
    if holders(state, name, path).is_empty() {
        let message = format!("no node is recorded for {path:.200} of {name}");
        let paths = Vec::from_iter(known.into_keys());
        return Err(Error::invalid("volume", message).with("recorded", paths.join(", ")));
    }

    for (part, volume) in known.iter().filter(|(other, _)| overlaps(path, other)) {
        for node in volume.instances.keys() {
            transition_on_host(state, &VolumeId::new(name, part, node), Transition::Removed);
        }
    }

    replan(state, name);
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
