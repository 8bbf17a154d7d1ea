//! The takeover: a synchronous standby becomes the primary, and its node holds the volume.

use std::fmt::Display;
use std::sync::Arc;

use super::copy_records::change;
use super::instances::{Transition, change_history, transition};
use super::records::forget_replica;
use super::standby_records::PairDraft;
use super::{lineage, transfers};
use crate::access::decide::events::record;
use crate::cluster::audit::EventType;
use crate::cluster::deployment::Replica;
use crate::cluster::queries::generations::newest;
use crate::cluster::state::ClusterState;
use crate::cluster::sync_pair::{StandbyData, StandbyInstance, SyncPhase};
use crate::cluster::volume_copies::{Arrival, TransferKind, TransferStage};
use crate::cluster::volumes::{InstanceState, VolumeLoss};
use crate::id::{Identity, NodeName};

/// Records the standby's promoted container as the service's replica.
pub(super) fn with_container(state: &mut ClusterState, draft: &mut PairDraft) {
    let Some(standby) = draft.pair.replica.take() else {
        return;
    };
    with_data(state, draft);

    let replica = Replica {
        seen_at: state.clock,
        ..Replica::clone(&standby)
    };
    lineage::inherit(state, &replica);
    Arc::make_mut(&mut state.deployments[&draft.deployment])
        .replicas
        .insert(replica.id.clone(), Arc::new(replica));
}

/// Hands the volume to the standby's node. The next container there promotes its data.
pub(super) fn with_data(state: &mut ClusterState, draft: &mut PairDraft) {
    let phase = draft.pair.phase;
    let is_complete = draft.pair.is_synchronous();
    let complete_at = draft.pair.complete_at;

    draft.rest(state);
    let Some(StandbyInstance { node: to, .. }) = draft.pair.standby.take() else {
        return;
    };
    remove_users(state, draft);

    let (name, volume) = (draft.deployment.clone(), draft.volume.clone());
    let instances = state
        .volume(&name, &volume)
        .map(|volume| volume.instances.clone());
    transition(state, &draft.on(&to), Transition::Accepted);
    for (node, instance) in instances.into_iter().flatten() {
        let event = match instance.state {
            InstanceState::Standby | InstanceState::Moved | InstanceState::SetAside => continue,
            InstanceState::Lost(VolumeLoss::Outdated) => Transition::Replaced,
            InstanceState::Lost(_) => Transition::Removed,
            InstanceState::Ready if is_complete && state.nodes.contains_key(&node) => {
                let data = match phase {
                    SyncPhase::SwitchingOver => StandbyData::Behind,
                    _ => StandbyData::Diverged,
                };
                draft.pair.standby = Some(StandbyInstance {
                    node: node.clone(),
                    data,
                });
                Transition::Paired
            }
            _ => Transition::Replaced,
        };
        transition(state, &draft.on(&node), event);
    }

    // The earlier backups were taken on another node, so this one has no mark of them.
    let generation = newest(state, &name, &volume);
    change_history(state, &name, &volume, |history| {
        (history.marked_by, history.adopted) = (None, Some(generation));
    });

    let arrival = Arrival {
        transfer: end_transfer(state, draft, &to).unwrap_or(state.index << 16),
        kind: match phase {
            SyncPhase::SwitchingOver => TransferKind::Move,
            _ => TransferKind::Promotion,
        },
        node: to,
        at: state.clock,
        data_at: (!is_complete).then_some(complete_at),
    };
    audit(state, draft, &arrival);
    change(state, &name, &volume, |record| {
        record.failures.clear();
        record.arrival = Some(arrival);
    });

    // The log continues on a new timeline, so only empty data is known to be outdated.
    if let Some(reached) = &mut draft.pair.reached {
        reached.offset = 0;
    }
    (draft.pair.update, draft.pair.failure) = (None, None);
    state.ground = state.index;
}

/// Drops the old primary, and the replica that may have been placed to replace it.
fn remove_users(state: &mut ClusterState, draft: &mut PairDraft) {
    let mut users = transfers::mounting(state, &draft.deployment, &[&draft.volume]);
    users.retain(|user| !user.has_ended());

    let former = draft.pair.primary.iter().chain(&users);
    draft.pair.former_addresses = former
        .flat_map(|replica| replica.addresses.values())
        .copied()
        .collect();

    for user in &users {
        forget_replica(state, &draft.deployment, &user.id);
    }
    Arc::make_mut(&mut state.deployments[&draft.deployment])
        .drop_kept_users(&draft.volume, |_| true);
}

/// Ends the volume's transfer. Returns its ID if the takeover has completed it.
fn end_transfer(state: &mut ClusterState, draft: &PairDraft, to: &NodeName) -> Option<u64> {
    let (id, transfer) = state
        .volume_copies
        .transfer(&draft.deployment, &draft.volume)?;

    if transfer.stage != TransferStage::Replicating || transfer.to != *to {
        transfers::abandon(state, id, &format!("the standby on {to} has taken over"));
        return None;
    }
    state.volume_copies.transfers.remove(&id);
    change(state, &draft.deployment, &draft.volume, |record| {
        record.abandoned = None;
    });
    Some(id)
}

fn audit(state: &mut ClusterState, draft: &PairDraft, arrival: &Arrival) {
    let known = state.volume(&draft.deployment, &draft.volume);
    let key = known.map_or(&draft.volume, |volume| &volume.key).clone();
    let kind = match (arrival.kind, arrival.data_at) {
        (TransferKind::Move, _) => "switchover",
        (_, None) => "failover",
        (_, Some(_)) => "promotion",
    };
    let data_at = arrival
        .data_at
        .map_or_else(|| "current".to_owned(), |at| at.to_string());

    let payload: &[(&str, &dyn Display)] = &[
        ("deployment", &draft.deployment),
        ("volumes", &key),
        ("kind", &kind),
        ("node", &arrival.node),
        ("data_at", &data_at),
        ("outcome", &"completed"),
    ];
    record(
        state,
        &Identity::system(),
        EventType::VolumeTransfer,
        payload,
    );
}
