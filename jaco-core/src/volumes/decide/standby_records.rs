//! Record updates for synchronous standbys, which their own decisions share with transfers.

use std::sync::Arc;
use std::time::Duration;

use super::copy_records::failure;
use super::instances::{Transition, transition};
use crate::backoff::Backoff;
use crate::cluster::deployment::ReplicaState;
use crate::cluster::state::ClusterState;
use crate::cluster::sync_pair::{StandbyData, SyncPair, SyncPhase};
use crate::cluster::volumes::{InstanceState, VolumeId};
use crate::id::{DeploymentName, NodeName};
use crate::network::decide::addresses;
use crate::time::Timestamp;

const CHECK_BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(20));
/// An attempt may copy the entire database, so repeated failures slow down.
const ATTEMPT_BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(300));

/// A pair that is being changed. [`Self::store`] writes it back.
pub(super) struct PairDraft {
    pub(super) deployment: DeploymentName,
    pub(super) volume: String,
    pub(super) pair: SyncPair,
}

impl PairDraft {
    /// Returns the pair of a volume, or a new one.
    pub(super) fn of(state: &ClusterState, deployment: &DeploymentName, volume: &str) -> Self {
        let id = (deployment.clone(), volume.to_owned());
        let new = || SyncPair {
            since: state.clock,
            ..SyncPair::default()
        };

        Self {
            pair: state.sync_pair(&id).cloned().unwrap_or_else(new),
            deployment: id.0,
            volume: id.1,
        }
    }

    pub(super) fn store(self, state: &mut ClusterState) {
        let known = state.deployments.get(&self.deployment);

        if known.is_some_and(|known| known.sync_pairs.get(&self.volume) != Some(&self.pair)) {
            let deployment = Arc::make_mut(&mut state.deployments[&self.deployment]);
            deployment.sync_pairs.insert(self.volume, self.pair);
            deployment.ground = state.index;
        }
    }

    pub(super) fn on(&self, node: &NodeName) -> VolumeId {
        VolumeId::new(&self.deployment, &self.volume, node)
    }

    pub(super) fn enter(&mut self, phase: SyncPhase, now: Timestamp) {
        (self.pair.phase, self.pair.since) = (phase, now);
    }

    pub(super) fn set_data(&mut self, data: StandbyData) {
        if let Some(standby) = &mut self.pair.standby {
            standby.data = data;
        }
    }

    /// Ends the attempt. The standby's container is removed, and the primary stops waiting for it.
    pub(super) fn rest(&mut self, state: &mut ClusterState) {
        if self.pair.is_synchronous() {
            self.pair.complete_at = state.clock;
        }
        if let Some(replica) = self.pair.replica.take() {
            addresses::release(state, &replica);

            let data = self.pair.standby.as_ref().map(|standby| standby.data);
            let has_begun = !matches!(
                replica.state(),
                ReplicaState::Pending | ReplicaState::Pulling
            );
            if self.pair.phase >= SyncPhase::SwitchingOver {
                // Its report of a promotion may be on its way.
                self.set_data(StandbyData::Diverged);
            } else if has_begun && data != Some(StandbyData::Behind) {
                self.set_data(StandbyData::Unusable);
            }
        }

        (self.pair.login, self.pair.lag_bytes) = (None, None);
        if self.pair.phase != SyncPhase::Resting {
            self.enter(SyncPhase::Resting, state.clock);
        }
    }

    /// Ends the attempt, and delays the next one.
    pub(super) fn fail(&mut self, state: &mut ClusterState, reason: &str) {
        let backoff = if self.pair.phase > SyncPhase::Preparing {
            ATTEMPT_BACKOFF
        } else {
            CHECK_BACKOFF
        };
        self.rest(state);

        let last = self.pair.failure.as_ref();
        self.pair.failure = Some(failure(last, reason, backoff, state.clock));
        if let Some(request) = &mut self.pair.update {
            request.has_failed = true;
        }
    }

    /// Ends the attempt, and abandons the standby's data. It is deleted only if `is_spare`.
    pub(super) fn release_standby(&mut self, state: &mut ClusterState, is_spare: bool) {
        self.rest(state);
        let Some(standby) = self.pair.standby.take() else {
            return;
        };

        let event = match standby.data {
            StandbyData::Absent => Transition::Removed,
            _ if is_spare => Transition::MovedAway,
            _ => Transition::Replaced,
        };
        if self.has_instance(state, &standby.node) {
            transition(state, &self.on(&standby.node), event);
        }
    }

    pub(super) fn has_instance(&self, state: &ClusterState, node: &NodeName) -> bool {
        state.instance(&self.deployment, &self.volume, node) == Some(InstanceState::Standby)
    }
}

/// Gives up the standby of a volume whose data has been replaced. It cannot follow the new data.
pub(super) fn after_replacement(
    state: &mut ClusterState,
    deployment: &DeploymentName,
    volume: &str,
    is_spare: bool,
) {
    let mut draft = PairDraft::of(state, deployment, volume);

    if draft.pair.reached.take().is_some() || draft.pair.standby.is_some() {
        // A standby that could not follow may have what the replaced data lacked.
        let is_lost = state.loss(deployment, volume).is_some();
        draft.release_standby(state, is_spare && !is_lost && draft.pair.failure.is_none());
        draft.store(state);
    }
}
