//! Applies the reports of the nodes of a primary and its synchronous standby.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::copy_records::outdated;
use super::standby_records::PairDraft;
use super::{copy_findings, sync_pairs, takeovers};
use crate::cluster::addresses::AddressKeeper;
use crate::cluster::command::Observed;
use crate::cluster::deployment::{EXIT_CODE, Replica};
use crate::cluster::queries::sync_pairs::has_exited;
use crate::cluster::state::ClusterState;
use crate::cluster::sync_pair::{StandbyData, SyncEvent, SyncPhase};
use crate::cluster::volume_copies::CopyFinding;
use crate::cluster::volumes::VolumeId;
use crate::error::Error;
use crate::id::{NodeName, ReplicaId};
use crate::network::decide::addresses;

/// The exit code of either container if the primary's data lacks commits that it has had.
const OUTDATED_EXIT_CODE: &str = "78";
/// The exit code of a standby whose settings PostgreSQL rejects.
const SETTINGS_EXIT_CODE: &str = "64";

/// The number of a failed standby's last log lines that become the reason.
const REASON_LINES: usize = 3;

/// Applies an event of the node in `id`. Rejects an overtaken event: of a primary that
/// asks to continue alone and a standby that has been promoted, only the first succeeds.
pub(super) fn apply(
    state: &mut ClusterState,
    id: &VolumeId,
    attempt: u64,
    event: &SyncEvent,
) -> Result<(), Error> {
    use SyncPhase::{
        Checkpointing, Copying, Ending, Joining, Preparing, SwitchingOver, Synchronous,
    };

    if *event == SyncEvent::Overdue {
        return Ok(());
    }

    let mut draft = PairDraft::of(state, &id.deployment, &id.volume);
    let pair = &draft.pair;
    let reporter = match event {
        SyncEvent::Stuck | SyncEvent::Promoted => &pair.replica,
        _ => &pair.primary,
    };
    if pair.attempt != attempt || reporter.as_ref().is_none_or(|own| own.node != id.node) {
        return Err(outdated());
    }

    match (event, pair.phase) {
        (SyncEvent::Prepared(login), Preparing) => match place_standby(state, &mut draft) {
            Ok(()) => {
                draft.pair.login = Some(login.clone());
                draft.enter(Copying, state.clock);
            }
            Err(error) => draft.fail(state, &error.message),
        },
        (SyncEvent::Lagging(bytes), Copying) => draft.pair.lag_bytes = Some(*bytes),
        (SyncEvent::CaughtUp, Copying) => {
            draft.pair.complete_at = state.clock;
            draft.set_data(StandbyData::Behind);
            draft.enter(Joining, state.clock);
        }
        (SyncEvent::Confirmed, Joining) => {
            (draft.pair.failure, draft.pair.lag_bytes) = (None, None);
            draft.enter(Synchronous, state.clock);
        }
        (SyncEvent::Reached(position), Synchronous) => draft.pair.reached = Some(*position),
        (SyncEvent::Checkpointed, Checkpointing) => sync_pairs::switch_over(state, &mut draft),
        (
            SyncEvent::Failed(reason),
            Preparing | Copying | Joining | Synchronous | Checkpointing,
        ) => {
            draft.fail(state, reason);
        }
        (SyncEvent::Stalled, Synchronous | Checkpointing) if pair.is_standby_up(state) => {
            draft.enter(SyncPhase::FailingOver, state.clock);
        }
        (SyncEvent::Stuck, Copying | Joining) => {
            draft.fail(
                state,
                "the standby cannot follow the primary, and is copied again",
            );
            draft.set_data(StandbyData::Unusable);
        }
        (SyncEvent::Promoted, phase) if phase >= SwitchingOver => {
            takeovers::with_container(state, &mut draft);
        }
        (SyncEvent::Ended, Ending) => {
            sync_pairs::remove(state, draft);
            return Ok(());
        }
        _ => return Err(outdated()),
    }

    draft.store(state);
    Ok(())
}

/// Stores a node's observation if it is that of a standby.
pub(crate) fn observe(state: &mut ClusterState, node: &NodeName, seen: &Observed) {
    let deployment = state.deployments.get(&seen.deployment);
    let mut pairs = deployment
        .into_iter()
        .flat_map(|deployment| &deployment.sync_pairs);
    let Some((volume, _)) = pairs.find(|(_, pair)| pair.has_replica(&seen.replica)) else {
        return;
    };

    let mut draft = PairDraft::of(state, &seen.deployment, volume);
    let Some(replica) = draft.pair.replica.as_mut().filter(|own| own.node == *node) else {
        return;
    };
    Arc::make_mut(replica)
        .observed
        .clone_from(&seen.observation);

    let standby = Arc::clone(replica);
    let code = exit_code(&standby);
    if code == Some(OUTDATED_EXIT_CODE) && draft.pair.phase == SyncPhase::Copying {
        return stop_outdated_primary(state, draft);
    }

    if has_exited(&standby) && !draft.pair.is_synchronous() {
        if code == Some(SETTINGS_EXIT_CODE)
            && let Some(request) = &mut draft.pair.update
        {
            request.is_rejected |= request.revision == standby.revision;
        }
        draft.fail(
            state,
            &format!("the standby on {node} has failed: {}", reason(seen)),
        );

        let has_crashed = !seen.observation.is_stopped_by_boot()
            && seen.observation.container_id.is_some()
            && code != Some(SETTINGS_EXIT_CODE);
        if has_crashed {
            draft.set_data(StandbyData::Unusable);
        }
    }
    draft.store(state);
}

/// Marks the volume of a server as outdated if it has refused to start on that data.
pub(crate) fn after_observation(state: &mut ClusterState, replica: &Replica) {
    if exit_code(replica) == Some(OUTDATED_EXIT_CODE)
        && let Some((volume, pair)) = state.deployments[&replica.deployment].pair_of(replica)
        && pair.reached.is_some()
    {
        let id = VolumeId::new(&replica.deployment, volume, &replica.node);
        mark_outdated(state, &id);
    }
}

fn exit_code(replica: &Replica) -> Option<&str> {
    let cause = replica.observed.cause.as_ref()?;
    cause.details.get(EXIT_CODE).map(String::as_str)
}

fn reason(seen: &Observed) -> String {
    let lines = &seen.last_lines[seen.last_lines.len().saturating_sub(REASON_LINES)..];
    let cause = seen
        .observation
        .cause
        .iter()
        .map(|cause| cause.message.as_str());

    Vec::from_iter(cause.chain(lines.iter().map(|line| line.text.trim()))).join("; ")
}

/// Creates the standby's container, of the primary's revision or that of a waiting update.
fn place_standby(state: &mut ClusterState, draft: &mut PairDraft) -> Result<(), Error> {
    let name = &draft.deployment;
    let deployment = Arc::clone(&state.deployments[name]);
    let primary = deployment.primary_of(&draft.pair).ok_or_else(outdated)?;
    let node = &draft.pair.standby.as_ref().ok_or_else(outdated)?.node;

    let service = &primary.service;
    let revision = match draft.pair.update {
        Some(request) if !request.has_failed => deployment.current,
        _ => primary.revision,
    };
    let spec = deployment.revisions[&revision]
        .spec
        .services
        .get(service)
        .ok_or_else(outdated)?;

    let counters = &mut Arc::make_mut(&mut state.deployments[name]).counters;
    let number = counters.entry(service.clone()).or_default();
    *number += 1;
    let id = (
        ReplicaId::new(format!("{name}-{service}-{number}")),
        *number,
    );

    let mut replica = Replica::placed(id, (name, revision), (service, spec), node, state.clock);
    let keeper = AddressKeeper {
        deployment: name.clone(),
        service: service.clone(),
        node: node.clone(),
    };
    let networks = spec.networks.keys().cloned();
    replica.addresses =
        addresses::allocate(state, &keeper, networks, &BTreeMap::new(), &replica.id)?;
    replica.began_as_standby = true;

    draft.pair.replica = Some(Arc::new(replica));
    Ok(())
}

/// Keeps the data of a standby that is ahead of its primary, and lets an operator choose between
/// the two.
fn stop_outdated_primary(state: &mut ClusterState, mut draft: PairDraft) {
    let primary = draft.pair.primary.as_ref();
    let id = primary.map(|primary| draft.on(&primary.node));

    draft.fail(state, "the standby has commits that the primary lacks");
    draft.set_data(StandbyData::Behind);
    draft.store(state);

    if let Some(id) = id {
        mark_outdated(state, &id);
    }
}

/// During a transfer this is refused, and the next start finds the same.
fn mark_outdated(state: &mut ClusterState, id: &VolumeId) {
    drop(copy_findings::apply(
        state,
        id,
        &CopyFinding::VolumeOutdated,
    ));
}
