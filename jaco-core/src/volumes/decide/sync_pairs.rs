//! Advances the pairs of primaries and synchronous standbys. `volumes::sync_pair` has the protocol.
//!
//! [`update`] runs after every command. The entry that records the loss of a primary therefore
//! also begins its failover, and no other decision comes in between.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use super::instances::{Transition, transition};
use super::records::retire_replica;
use super::standby_records::PairDraft;
use super::{takeovers, transfers};
use crate::cluster::deployment::{Deployment, Phase, Replica, ReplicaState};
use crate::cluster::queries::sync_pairs::{PrimaryState, has_exited};
use crate::cluster::state::ClusterState;
use crate::cluster::sync_pair::{StandbyData, StandbyInstance, SwitchRequest, SyncPhase};
use crate::cluster::volume_copies::{Transfer, TransferKind, TransferStage};
use crate::id::{DeploymentName, NodeName};
use crate::time::Timestamp;
use crate::volumes::sync_pair::standby_node;

/// Maximum time for a promotion, after which a primary that can run continues.
const PROMOTION_LIMIT: Duration = Duration::from_secs(60);
/// Maximum time for which an update waits for a standby of its revision.
const UPDATE_LIMIT: Duration = Duration::from_secs(120);

/// Brings all pairs in line with the rest of the state.
pub(crate) fn update(state: &mut ClusterState) {
    for (name, deployment) in &state.deployments.clone() {
        let wanted = deployment.synchronous_volumes().map(|(_, volume)| volume);
        let known = deployment.sync_pairs.keys().map(String::as_str);

        for volume in BTreeSet::from_iter(wanted.chain(known)) {
            let mut draft = PairDraft::of(state, name, volume);
            if advance(state, &mut draft) {
                draft.store(state);
            } else {
                remove(state, draft);
            }
        }
    }

    // A move or a promotion of this kind has no other way to end.
    for (id, transfer) in state.volume_copies.transfers.clone() {
        let has_pair = |volume: &str| {
            state
                .sync_pair(&(transfer.deployment.clone(), volume.to_owned()))
                .is_some()
        };
        if transfer.stage == TransferStage::Replicating && !transfer.names().all(has_pair) {
            transfers::abandon(state, id, "the volume no longer has a synchronous standby");
        }
    }
}

/// Returns the volume of a pair that the time alone would change.
pub fn overdue_pair(state: &ClusterState, now: Timestamp) -> Option<(DeploymentName, String)> {
    let mut later = state.clone();
    later.clock = now.max(state.clock);
    update(&mut later);

    state.deployments.iter().find_map(|(name, deployment)| {
        let changed = &later.deployments[name].sync_pairs;
        let mut pairs = deployment.sync_pairs.iter();
        let (volume, _) = pairs.find(|(volume, pair)| changed.get(*volume) != Some(pair))?;

        Some((name.clone(), volume.clone()))
    })
}

/// Records that an update waits for a switchover.
pub(crate) fn request_switchover(state: &mut ClusterState, name: &DeploymentName, volume: &str) {
    let Some(deployment) = state.deployments.get(name) else {
        return;
    };

    let mut draft = PairDraft::of(state, name, volume);
    draft.pair.update.get_or_insert(SwitchRequest {
        revision: deployment.current,
        since: state.clock,
        has_failed: false,
        is_rejected: false,
    });
    draft.store(state);
}

/// Ends the attempts whose standby is on a node that is being removed.
pub(crate) fn before_node_removal(state: &mut ClusterState, node: &NodeName) {
    for (name, deployment) in &state.deployments.clone() {
        for (volume, pair) in &deployment.sync_pairs {
            if pair
                .standby
                .as_ref()
                .is_some_and(|standby| standby.node == *node)
            {
                let mut draft = PairDraft::of(state, name, volume);
                draft.release_standby(state, true);
                draft.store(state);
            }
        }
    }
}

/// Ends all pairs of a state that is leaving its cluster.
pub(crate) fn remove_all(state: &mut ClusterState) {
    for (name, deployment) in &state.deployments.clone() {
        for volume in deployment.sync_pairs.keys() {
            remove(state, PairDraft::of(state, name, volume));
        }
    }
}

pub(super) fn remove(state: &mut ClusterState, mut draft: PairDraft) {
    let (name, volume) = (&draft.deployment, &draft.volume);
    let is_spare = state.loss(name, volume).is_none()
        && state
            .holders(name, volume)
            .any(|holder| !state.is_lost(holder));

    draft.release_standby(state, is_spare);
    Arc::make_mut(&mut state.deployments[&draft.deployment])
        .sync_pairs
        .remove(&draft.volume);
}

/// Takes the steps that are due. Returns false if the pair has ended.
fn advance(state: &mut ClusterState, draft: &mut PairDraft) -> bool {
    let standby = draft.pair.standby.as_ref();
    if standby.is_some_and(|standby| !draft.has_instance(state, &standby.node)) {
        draft.release_standby(state, true);
    }

    let deployment = Arc::clone(&state.deployments[&draft.deployment]);
    note_replaced_primary(&deployment, draft);
    review_request(state, &deployment, draft);
    match draft.pair.phase {
        SyncPhase::Resting => {}
        SyncPhase::SwitchingOver | SyncPhase::FailingOver => {
            await_takeover(state, &deployment, draft);
        }
        _ => watch_attempt(state, &deployment, draft),
    }

    if let Some((id, transfer)) = own_transfer(state, draft) {
        follow_transfer(state, draft, id, &transfer);
    }
    draft.pair.phase != SyncPhase::Resting || begin_attempt(state, draft)
}

/// Records a primary that has gone without a takeover. A node may have missed its resets.
fn note_replaced_primary(deployment: &Deployment, draft: &mut PairDraft) {
    let primary = draft.pair.primary.iter();
    let gone = primary.filter(|primary| !deployment.replicas.contains_key(&primary.id));
    let addresses = BTreeSet::from_iter(gone.flat_map(|gone| gone.addresses.values().copied()));

    if !addresses.is_subset(&draft.pair.former_addresses) {
        draft.pair.former_addresses = addresses;
    }
}

/// Drops the request of an update that no longer waits, or fails it after too long a wait.
fn review_request(state: &ClusterState, deployment: &Deployment, draft: &mut PairDraft) {
    let server = deployment.server_on(&draft.volume);
    let is_waiting = server.is_some_and(|server| deployment.can_switch_over(server, &draft.volume));

    let update = &mut draft.pair.update;
    update.take_if(|request| !is_waiting || request.revision != deployment.current);
    if let Some(request) = update {
        request.has_failed |= state.clock.since(request.since) > UPDATE_LIMIT;
    }
}

/// Ends an attempt that has become pointless, or begins a takeover.
fn watch_attempt(state: &mut ClusterState, deployment: &Deployment, draft: &mut PairDraft) {
    let pair = &draft.pair;
    let primary_state = pair.primary_state(state, deployment, &draft.volume);
    let primary = deployment.primary_of(pair);

    let has_failed = match primary_state {
        PrimaryState::Crashed | PrimaryState::Lost => true,
        // A failover would not help if the standby fails the health check too.
        PrimaryState::Running => {
            primary.is_some_and(|primary| primary.state() == ReplicaState::Degraded)
                && pair.is_standby_up(state)
                && pair
                    .replica
                    .as_ref()
                    .is_some_and(|standby| standby.is_serving())
        }
        PrimaryState::Stopped => false,
    };
    if has_failed && pair.is_synchronous() && may_fail_over(state, deployment, draft) {
        draft.enter(SyncPhase::FailingOver, state.clock);
        return await_takeover(state, deployment, draft);
    }

    let Some(primary) = primary.filter(|_| primary_state == PrimaryState::Running) else {
        return draft.rest(state);
    };
    if pair.phase == SyncPhase::Ending {
        return;
    }

    // Only the primary's node ends a synchronous attempt. If all hosts have failed together, the
    // standby's report may come first, and the primary may never return.
    let node = pair.standby.as_ref().map(|standby| &standby.node);
    if let Some(node) = node.filter(|node| state.is_lost(node)) {
        if !pair.is_synchronous() {
            draft.fail(state, &format!("{node} is down"));
        }
        return;
    }

    let is_current = pair.replica.as_ref().is_none_or(|standby| {
        if pair.update.is_some_and(|request| !request.has_failed) {
            !deployment.is_outdated(standby)
        } else {
            standby.spec_hash == primary.spec_hash
        }
    });
    if primary.phase != Phase::Active {
        // The standby acknowledges the last commits of a primary that is being stopped.
    } else if !is_current || standby_node(state, deployment, &draft.volume).ok() != node {
        draft.rest(state);
    } else if pair.is_synchronous() {
        match (
            pair.phase,
            is_switchover_due(state, deployment, draft, primary),
        ) {
            (SyncPhase::Synchronous, true) => draft.pair.phase = SyncPhase::Checkpointing,
            (SyncPhase::Checkpointing, false) => draft.pair.phase = SyncPhase::Synchronous,
            _ => {}
        }
    }
}

/// Returns true if the service should run, on data that no restore is replacing.
fn may_fail_over(state: &ClusterState, deployment: &Deployment, draft: &PairDraft) -> bool {
    let primary = draft.pair.primary.as_ref();
    let service = primary.and_then(|primary| deployment.spec().services.get(&primary.service));

    service.is_some_and(|service| service.replicas > 0)
        && !deployment.deleting
        && !state
            .volume_copies
            .is_locked(&draft.deployment, &draft.volume)
}

fn is_switchover_due(
    state: &ClusterState,
    deployment: &Deployment,
    draft: &PairDraft,
    primary: &Replica,
) -> bool {
    let Some(standby) = draft
        .pair
        .replica
        .as_ref()
        .filter(|standby| standby.is_serving())
    else {
        return false;
    };
    let is_wanted = match state
        .volume_copies
        .transfer(&draft.deployment, &draft.volume)
    {
        Some((_, transfer)) => {
            transfer.stage == TransferStage::Replicating && transfer.awaited_work(state).is_none()
        }
        None => {
            draft.pair.update.is_some_and(|request| !request.has_failed)
                || state.is_draining(&primary.node) && !state.is_draining(&standby.node)
        }
    };

    is_wanted && deployment.running_migrations(state).is_empty()
}

/// Stops the primary of a pair whose checkpoint is written.
pub(super) fn switch_over(state: &mut ClusterState, draft: &mut PairDraft) {
    let deployment = Arc::clone(&state.deployments[&draft.deployment]);
    let primary = deployment.primary_of(&draft.pair);

    if let Some(primary) = primary.filter(|primary| primary.phase == Phase::Active) {
        retire_replica(state, primary);
        draft.enter(SyncPhase::SwitchingOver, state.clock);
    }
}

/// Gives a takeover up if the standby cannot complete it, and the primary's node can continue.
fn await_takeover(state: &mut ClusterState, deployment: &Deployment, draft: &mut PairDraft) {
    let pair = &draft.pair;
    let primary = pair.primary_state(state, deployment, &draft.volume);

    if primary == PrimaryState::Lost {
        // A standby that has stopped may have returned with an old disk, and only the primary could
        // show that. An operator must choose between waiting and promoting it.
        let standby = pair.replica.as_ref();
        let is_at_rest =
            standby.is_some_and(|standby| has_exited(standby) && !state.is_lost(&standby.node));

        draft.pair.phase = SyncPhase::FailingOver;
        if deployment.deleting {
            draft.rest(state);
        } else if is_at_rest {
            draft.fail(state, "the standby has stopped too, and may lack commits");
        }
        return;
    }

    let is_stopping = pair.phase == SyncPhase::SwitchingOver && primary == PrimaryState::Running;
    let is_late = state.clock.since(pair.since) > PROMOTION_LIMIT && !is_stopping;
    if is_late || !pair.is_standby_up(state) || deployment.deleting {
        draft.fail(state, "the standby has failed to take over");
    }
}

/// Returns the move or the promotion that waits for the pair.
fn own_transfer(state: &ClusterState, draft: &PairDraft) -> Option<(u64, Transfer)> {
    let (id, transfer) = state
        .volume_copies
        .transfer(&draft.deployment, &draft.volume)?;

    (transfer.stage == TransferStage::Replicating).then(|| (id, transfer.clone()))
}

/// Completes an operator's promotion, and abandons a transfer that cannot complete.
fn follow_transfer(state: &mut ClusterState, draft: &mut PairDraft, id: u64, transfer: &Transfer) {
    let pair = &draft.pair;
    if pair.phase != SyncPhase::Resting {
        return;
    }

    let deployment = &state.deployments[&draft.deployment];
    let has_failed = pair.since == state.clock;
    let obstacle = if transfer.kind == TransferKind::Promotion {
        if pair.usable_standby() == Some(&transfer.to) {
            return takeovers::with_data(state, draft);
        }
        "the standby's data is incomplete".to_owned()
    } else if let Some(failure) = pair.failure.as_ref().filter(|_| has_failed) {
        failure.reason.clone()
    } else if deployment.server_on(&draft.volume).is_none() {
        "the database has stopped".to_owned()
    } else if let Err(reason) = standby_node(state, deployment, &draft.volume) {
        reason
    } else {
        return;
    };
    transfers::abandon(state, id, &obstacle);
}

/// Begins the next attempt if one can succeed. Returns false if none is wanted any more.
fn begin_attempt(state: &mut ClusterState, draft: &mut PairDraft) -> bool {
    let deployment = Arc::clone(&state.deployments[&draft.deployment]);
    let is_wanted = deployment
        .synchronous_volumes()
        .any(|(_, volume)| volume == draft.volume);
    let Some(server) = deployment.server_on(&draft.volume) else {
        return is_wanted;
    };

    // A server that still waits for its standby needs the pair until it has stopped doing so.
    if state.is_lost(&server.node) {
        return !deployment.deleting;
    }
    if !is_wanted {
        (draft.pair.attempt, draft.pair.primary) = (state.index, Some(Arc::clone(server)));
        draft.enter(SyncPhase::Ending, state.clock);
        return true;
    }

    let is_moving = own_transfer(state, draft).is_some();
    let is_held_back = draft
        .pair
        .failure
        .as_ref()
        .is_some_and(|failure| state.clock < failure.next_attempt_at && !is_moving);
    if !server.is_serving()
        || is_held_back
        || state
            .volume_copies
            .is_locked(&draft.deployment, &draft.volume)
    {
        return true;
    }

    let Ok(node) = standby_node(state, &deployment, &draft.volume).cloned() else {
        return true;
    };
    let standby = draft.pair.standby.as_ref();
    if standby.is_some_and(|standby| standby.node != node)
        || is_converted(&deployment, draft, server)
    {
        draft.release_standby(state, true);
        draft.pair.primary = Some(Arc::clone(server));
    }

    // A node must first remove the data that it had.
    if draft.pair.standby.is_none()
        && state
            .instance(&draft.deployment, &draft.volume, &node)
            .is_none()
    {
        transition(state, &draft.on(&node), Transition::Paired);
        draft.pair.standby = Some(StandbyInstance {
            node: node.clone(),
            data: StandbyData::Absent,
        });
    }
    if draft.pair.standby.is_some() && !state.is_lost(&node) {
        (draft.pair.attempt, draft.pair.primary) = (state.index, Some(Arc::clone(server)));
        draft.enter(SyncPhase::Preparing, state.clock);
    }
    true
}

/// Returns true if a server may have converted the data since the last attempt.
fn is_converted(deployment: &Deployment, draft: &PairDraft, server: &Replica) -> bool {
    let steps = |replica: &Replica| {
        deployment
            .service_of(replica)
            .map(|spec| spec.conversion_steps())
    };
    let own = steps(server).unwrap_or_default();

    !own.is_empty()
        && draft
            .pair
            .primary
            .as_ref()
            .is_some_and(|last| steps(last) != Some(own))
}
