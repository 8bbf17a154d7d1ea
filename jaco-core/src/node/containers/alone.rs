//! Decides what a node does with its containers while it has no leader.
//!
//! The other nodes may have a majority, and may have continued a volume from its copy. A container
//! therefore starts again only if no other node can have its data.

use std::collections::BTreeMap;
use std::time::Duration;

use super::DesiredReplica;
use super::restarts::is_reusable;
use crate::backoff::Backoff;
use crate::cluster::ClusterState;
use crate::cluster::engine::{ContainerStatus, ObservedContainer};
use crate::cluster::queries::kept_data::keeps_data;
use crate::cluster::queries::restart::is_exhausted;
use crate::id::ReplicaId;
use crate::manifest::spec::{ServiceKind, ServiceSpec};
use crate::manifest::storage::MountStorage;
use crate::time::Timestamp;

/// The time without a leader after which a node acts alone. An election takes about a second.
pub const ALONE_AFTER: Duration = Duration::from_secs(10);
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(2), Duration::from_secs(60));

/// The restarts of a node since it lost its leader: their number for each replica, and the time of
/// the next.
#[derive(Debug, Default)]
pub struct LoneRestarts(BTreeMap<ReplicaId, (u32, Duration)>);

impl LoneRestarts {
    /// Returns true if a container starts again now, and counts that. One that ended before
    /// `watched_since` may have been stopped by a reboot, whatever its exit code.
    pub fn is_due(
        &mut self,
        state: &ClusterState,
        wanted: &DesiredReplica,
        container: &ObservedContainer,
        alone_for: Duration,
        watched_since: Option<Timestamp>,
    ) -> bool {
        let Some(service) = wanted.service() else {
            return false;
        };
        let (count, next_at) = self
            .0
            .entry(container.replica.clone())
            .or_insert((0, ALONE_AFTER));

        let is_due = alone_for >= *next_at
            && container.status == ContainerStatus::Exited
            && service.kind == ServiceKind::Service
            && (container.exit_code != 0
                || service.restart.condition.is_always()
                || container.finished_at < watched_since)
            && *count < service.restart.max_attempts
            && !is_exhausted(&wanted.replica, service)
            && is_reusable(wanted, container)
            && !has_data_elsewhere(state, wanted, service);
        if is_due {
            *count += 1;
            *next_at = alone_for + BACKOFF.delay(*count);
        }
        is_due
    }
}

/// Returns true if another node may write to the same data, or to a copy of it.
fn has_data_elsewhere(
    state: &ClusterState,
    wanted: &DesiredReplica,
    service: &ServiceSpec,
) -> bool {
    let spec = wanted.deployment.spec_of(&wanted.replica);
    let current = wanted.deployment.spec();

    let has_copy = service.volume_keys().any(|key| {
        let is_moving = spec.volumes.get(key).is_some_and(|volume| {
            state
                .volume_copies
                .transfer(&spec.name, &volume.engine_name)
                .is_some()
        });
        is_moving
            || current.is_synchronous(key) && state.nodes.len() > 1
            || state.standby_interval(current, key).is_some()
            || state.nodes.len() > 1 && state.backup_policy(current, key).is_some()
    });
    let is_remote = service
        .container
        .mounts
        .iter()
        .any(|mount| matches!(spec.storage(service, mount), MountStorage::Remote));

    has_copy || is_remote && has_data(state, wanted)
}

/// Returns true for a replica that must not run on a forked node.
pub fn has_data(state: &ClusterState, wanted: &DesiredReplica) -> bool {
    let replica = &wanted.replica;

    wanted
        .service()
        .is_some_and(|service| keeps_data(state, &replica.deployment, service))
}
