//! Advances transfers, which replace volumes by a copy.
//!
//! Invariants (`tests/volumes/transfers_props.rs`): a volume changes its node only in the entry
//! that completes a transfer; that entry removes the replicas on every other node; a volume that
//! may have newer data is never marked for removal.

use std::sync::Arc;

use super::copy_records::{URGENT_BACKOFF, change, failure, outdated};
use super::instances::{Transition, change_history, transition};
use super::records::{change_replica, forget_replica, retire_replica};
use super::{deadlines, guests, migrations, mounts, standby_records, update_data};
use crate::access::decide::events::record;
use crate::cluster::audit::EventType;
use crate::cluster::deployment::{Phase, Replica};
use crate::cluster::node::NodeCondition;
use crate::cluster::queries::lost_volumes::is_missing;
use crate::cluster::queries::volume_users::mounts_volume;
use crate::cluster::state::ClusterState;
use crate::cluster::volume_copies::{Arrival, SnapshotIds, Transfer, TransferKind, TransferStage};
use crate::cluster::volumes::{InstanceState, VolumeId, VolumeLoss};
use crate::cluster::wal_archive::WalArchive;
use crate::error::{Error, ErrorCode, ErrorKind};
use crate::id::{DeploymentName, Identity, NodeName};

/// Begins a transfer, unless the state has changed since it was planned. A restore replaces the
/// snapshots of a failing restore of the same volumes.
pub(crate) fn begin(state: &mut ClusterState, by: &Identity, new: &Transfer) -> Result<(), Error> {
    let deployment = &new.deployment;
    let mut running = new.names();
    if let Some((id, old)) = running.find_map(|it| state.volume_copies.transfer(deployment, it)) {
        let is_retry = [old.kind, new.kind] == [TransferKind::Restore; 2]
            && new.snapshots.keys().eq(old.snapshots.keys())
            && state.volume_copies.last_error(old).is_some()
            && old.stage != TransferStage::Sending
            && new.origin.is_none();
        if !is_retry {
            let message = format!(
                "a {} of this volume is in progress; see `jaco volume status`, or end it with \
                 `jaco volume cancel`",
                old.kind.as_str()
            );
            return Err(Error::new(ErrorCode::ValidationFailed, message)
                .of_kind(ErrorKind::TransferRunning)
                .with("field", "volume"));
        }
        let retry = Transfer {
            snapshots: new.snapshots.clone(),
            replays: new.replays.clone(),
            sources: new.sources.clone(),
            options: new.options,
            data_at: new.data_at,
            migrations: new.migrations.clone(),
            failure: None,
            ..old.clone()
        };
        audit(state, by, &retry, "began");
        state.volume_copies.transfers.insert(id, retry);
        return Ok(());
    }
    state.node(&new.to)?;
    guests::require_undisturbed(state, new)?;
    let is_current = match &new.from {
        None => (new.names()).all(|it| state.holders(deployment, it).next().is_none()),
        Some(from) => {
            let is_unreachable = state.node(from)?.condition == NodeCondition::Unreachable;
            let is_expected = if replaces_lost_node(new) {
                let is_stranded = state.is_lost(from) || has_missing_volume(state, new);
                is_unreachable || is_stranded
            } else {
                !is_unreachable
            };
            is_expected && new.names().any(|name| state.holds(deployment, name, from))
        }
    };
    let is_recorded = |(volume, id): (&String, &String)| {
        let record = state.volume_copies.record(deployment, volume);
        let copy = record.and_then(|it| it.standby.as_ref());
        copy.is_some_and(|copy| copy.snapshot.id == *id && copy.node == new.to)
    };
    let is_promotion = new.kind == TransferKind::Promotion;
    if !is_current || (is_promotion && !new.snapshots.iter().all(is_recorded)) {
        return Err(outdated());
    }
    start(state, by, new.clone());
    Ok(())
}

/// Records a transfer without checking it.
pub(super) fn start(state: &mut ClusterState, by: &Identity, mut transfer: Transfer) {
    transfer.deadline = deadlines::of_stage(state, &transfer);
    audit(state, by, &transfer, "began");
    if transfer.stage == TransferStage::Stopping {
        stop_users(state, &transfer);
    }
    if needs_place(state, &transfer) {
        // The scheduler then places the replicas on that node, where they wait for the data.
        let names: Vec<String> = transfer.names().map(str::to_owned).collect();
        mounts::record_placement(state, &transfer.deployment, &names, &transfer.to);
    }
    // One entry can begin several transfers, so ids are spaced out.
    let first = state.index << 16;
    let taken = state.volume_copies.transfers.range(first..).count() as u64;
    (state.volume_copies.transfers).insert(first + taken, transfer);
}

/// Returns true if the transfer takes volumes away from a node that cannot take part.
fn replaces_lost_node(transfer: &Transfer) -> bool {
    transfer.kind != TransferKind::Move && !transfer.is_in_place()
}

fn has_missing_volume(state: &ClusterState, transfer: &Transfer) -> bool {
    let mut names = transfer.names();
    names.any(|name| is_missing(state, &transfer.deployment, name))
}

pub(super) fn cancel(state: &mut ClusterState, by: &Identity, id: u64) -> Result<(), Error> {
    let transfer = state.volume_copies.transfers.get(&id);
    let transfer = transfer.cloned().ok_or_else(outdated)?;
    if transfer.is_in_place() && transfer.stage == TransferStage::Finishing {
        let message = "the data is being replaced already; wait, or restore another snapshot";
        return Err(Error::new(ErrorCode::ValidationFailed, message)
            .of_kind(ErrorKind::TransferRunning)
            .with("field", "volume"));
    }
    abandon(state, id, &format!("cancelled by {by}"));

    if transfer.kind == TransferKind::Promotion {
        // `promote_after` would begin the same promotion again.
        for volume in transfer.names() {
            change(state, &transfer.deployment, volume, |record| {
                if let Some(copy) = &mut record.standby {
                    copy.fenced_after = None;
                }
            });
        }
    }
    Ok(())
}

pub(super) fn abandon_overdue(state: &mut ClusterState, id: u64) -> Result<(), Error> {
    let copies = &state.volume_copies;
    let overdue = copies.overdue(state.clock).find(|(due, _)| *due == id);
    let (_, transfer) = overdue.ok_or_else(outdated)?;

    let mut reason = "it made no progress while the service was stopped".to_owned();
    if let Some(error) = copies.last_error(transfer) {
        reason += &format!(": {error}");
    }
    abandon(state, id, &reason);
    Ok(())
}

/// Ends a transfer without a change. Its target removes what it has loaded.
pub(super) fn abandon(state: &mut ClusterState, id: u64, reason: &str) {
    let Some(transfer) = state.volume_copies.transfers.remove(&id) else {
        return;
    };
    for volume in transfer.names() {
        change(state, &transfer.deployment, volume, |record| {
            record.abandoned = Some((id, reason.to_owned()));
        });
    }
    if needs_place(state, &transfer) {
        record_loss(state, &transfer);
    } else if has_missing_volume(state, &transfer) {
        // Replicas that wait for the transfer would block `jaco volume remove`.
        let mut missing: Vec<&str> = transfer.names().collect();
        missing.retain(|name| is_missing(state, &transfer.deployment, name));
        forget_users(state, &transfer.deployment, &missing);
    }

    let failure = format!("{}: {reason}", Vec::from_iter(transfer.names()).join(", "));
    for other in update_data::after_failed_transfer(state, &transfer, &failure) {
        abandon(state, other, &format!("the rollback failed at {failure}"));
    }

    abandon_where(
        state,
        &format!("the restore failed at {failure}"),
        |other| other.is_of_same_refresh(&transfer) && other.stage < TransferStage::Finishing,
    );

    let outcome = format!("abandoned: {reason}");
    audit(state, &Identity::system(), &transfer, &outcome);
}

/// Returns true if the transfer creates volumes that no member has any more.
fn needs_place(state: &ClusterState, transfer: &Transfer) -> bool {
    let from = transfer.from.as_ref();

    transfer.stage != TransferStage::Replicating
        && from.is_none_or(|node| !state.nodes.contains_key(node))
}

/// Keeps services from starting on the target of an abandoned transfer, which has no data for them.
fn record_loss(state: &mut ClusterState, transfer: &Transfer) {
    let (deployment, to) = (&transfer.deployment, &transfer.to);
    let names: Vec<&str> = transfer.names().collect();
    forget_users(state, deployment, &names);

    for volume in names {
        let event = match state.loss(deployment, volume) {
            Some((node, _)) if node != to => Transition::Removed,
            _ => Transition::Lost(VolumeLoss::Missing),
        };
        transition(state, &VolumeId::new(deployment, volume, to), event);
    }
}

/// Removes the replicas that mount a lost volume. The scheduler places no new ones until it is
/// back.
pub(super) fn forget_users(state: &mut ClusterState, deployment: &DeploymentName, names: &[&str]) {
    for user in mounting(state, deployment, names) {
        forget_replica(state, deployment, &user.id);
    }
    state.ground = state.index;
}

fn abandon_where(state: &mut ClusterState, reason: &str, is_over: impl Fn(&Transfer) -> bool) {
    for (id, transfer) in &state.volume_copies.transfers.clone() {
        if is_over(transfer) {
            abandon(state, *id, reason);
        }
    }
}

/// Abandons the transfers that a node's loss interrupts, or that its return makes unnecessary.
pub(crate) fn after_condition(state: &mut ClusterState, node: &NodeName, now: NodeCondition) {
    let is_from = |it: &Transfer| it.from.as_ref() == Some(node);
    match now {
        NodeCondition::Reachable => after_return(state, node),
        NodeCondition::Unreachable => {
            abandon_where(state, &format!("{node} is unreachable"), |it| {
                let is_needed = is_from(it) && it.stage < TransferStage::Finishing;
                is_needed || (it.kind == TransferKind::Move && it.to == *node)
            });
        }
    }
}

/// Abandons the transfers that replace the volumes of a node, once it or its engine is back.
pub(crate) fn after_return(state: &mut ClusterState, node: &NodeName) {
    let before = state.clone();
    let reason = format!("{node} has returned with newer data");

    abandon_where(state, &reason, |transfer| {
        transfer.from.as_ref() == Some(node)
            && replaces_lost_node(transfer)
            && !has_missing_volume(&before, transfer)
    });
}

pub(super) fn before_node_removal(state: &mut ClusterState, node: &NodeName) {
    abandon_where(state, &format!("{node} was removed"), |it| {
        let is_needed = it.from.as_ref() == Some(node) && it.stage < TransferStage::Finishing;
        is_needed || it.to == *node
    });
}

/// Keeps a new member with the name of a removed one from passing for the source of its transfers.
pub(super) fn forget_source(state: &mut ClusterState, node: &NodeName) {
    for (id, mut transfer) in state.volume_copies.transfers.clone() {
        transfer.from.take_if(|from| from == node);
        state.volume_copies.transfers.insert(id, transfer);
    }
}

pub(super) fn end_stage(
    state: &mut ClusterState,
    node: &NodeName,
    id: u64,
    stage: TransferStage,
    outcome: &Result<SnapshotIds, String>,
) -> Result<(), Error> {
    let transfer = state.volume_copies.transfers.get(&id);
    let transfer = transfer.filter(|it| it.stage == stage && it.actor() == Some(node));
    let mut transfer = transfer.cloned().ok_or_else(outdated)?;
    let is_move = transfer.kind == TransferKind::Move;
    let is_optional = is_move || transfer.deployment.is_preview();
    let last_failure = transfer.failure.take();
    match (outcome, stage) {
        // Until its volumes are overwritten, the service is better off running again.
        (Err(reason), _) if is_optional || stage < TransferStage::Finishing => {
            let reason = failure(None, reason, URGENT_BACKOFF, state.clock).reason;
            abandon(state, id, &format!("{node}: {reason}"));
            return Ok(());
        }
        (Err(reason), _) => {
            let last = last_failure.as_ref();
            transfer.failure = Some(failure(last, reason, URGENT_BACKOFF, state.clock));
        }
        (Ok(sent), TransferStage::Sending) => {
            (transfer.stage, transfer.snapshots) = (TransferStage::Loading, sent.clone());
            // The new snapshots are in the repositories of its own volumes.
            transfer.sources.clear();
            transfer.replays.clear();
        }
        // The stage is repeated after that work, and then has nothing left to load.
        (Ok(_), _) if transfer.awaited_work(state).is_some() => {}
        (Ok(_), TransferStage::Loading) => {
            transfer.stage = TransferStage::Stopping;
            stop_users(state, &transfer);
        }
        (Ok(sent), TransferStage::Stopping) => {
            transfer.stage = TransferStage::Finishing;
            if is_move {
                transfer.snapshots.clone_from(sent);
            }
        }
        (Ok(loaded), TransferStage::Finishing) if *loaded == transfer.snapshots => {
            complete(state, id, &transfer);
            return Ok(());
        }
        (Ok(_), TransferStage::Replicating | TransferStage::Finishing) => return Err(outdated()),
    }
    transfer.deadline = deadlines::of_stage(state, &transfer);
    state.volume_copies.transfers.insert(id, transfer);
    Ok(())
}

/// Returns the replicas on any node that mount a volume of the transfer.
fn users(state: &ClusterState, transfer: &Transfer) -> Vec<Arc<Replica>> {
    let names: Vec<&str> = transfer.names().collect();
    mounting(state, &transfer.deployment, &names)
}

pub(super) fn mounting(
    state: &ClusterState,
    name: &DeploymentName,
    names: &[&str],
) -> Vec<Arc<Replica>> {
    let Some(deployment) = state.deployments.get(name) else {
        return Vec::new();
    };
    let mounts = |replica: &&Arc<Replica>| {
        let mut names = names.iter();
        names.any(|volume| mounts_volume(deployment, replica, volume))
    };
    let replicas = deployment.replicas.values();
    replicas.filter(mounts).cloned().collect()
}

/// Stops the containers. The scheduler replaces them with replicas that wait for the volumes.
fn stop_users(state: &mut ClusterState, transfer: &Transfer) {
    let mut stopping = users(state, transfer);
    let mut undone = update_data::undone_replicas(state, transfer);
    undone.retain(|replica| !stopping.contains(replica));
    stopping.extend(undone);

    for user in stopping {
        if user.phase == Phase::Active && !user.has_completed() && !user.has_ended() {
            retire_replica(state, &user);
        }
    }
    state.ground = state.index;
}

fn complete(state: &mut ClusterState, id: u64, transfer: &Transfer) {
    let (deployment, to) = (&transfer.deployment, &transfer.to);
    for user in users(state, transfer).iter().filter(|it| it.node != *to) {
        if user.has_completed() || user.has_ended() {
            // A completed job must not run again, and its next run must be where the data is. A run
            // that has ended keeps its record.
            change_replica(state, deployment, &user.id, |it| it.node.clone_from(to));
        } else {
            forget_replica(state, deployment, &user.id);
        }
    }
    let names: Vec<String> = transfer.names().map(str::to_owned).collect();
    for volume in &names {
        standby_records::after_replacement(
            state,
            deployment,
            volume,
            !replaces_lost_node(transfer),
        );
        hand_over(state, transfer, volume);
        guests::follow(state, transfer, volume);
    }

    let arrival = Arrival {
        transfer: id,
        kind: transfer.kind,
        node: to.clone(),
        at: state.clock,
        data_at: transfer.data_at,
    };
    for volume in &names {
        let mut arrival = arrival.clone();
        if !transfer.snapshots.contains_key(volume) {
            arrival.data_at = None;
        }

        change(state, deployment, volume, |record| {
            (record.standby, record.abandoned) = (None, None);
            record.failures.clear();
            if transfer.kind != TransferKind::Move {
                record.wal = WalArchive::default();
            }
            record.arrival = Some(arrival);
        });
    }
    state.volume_copies.transfers.remove(&id);
    state.ground = state.index;

    if let Some(deployment) = state.deployments.get_mut(deployment).map(Arc::make_mut) {
        for volume in &names {
            deployment.drop_kept_users(volume, |node| node != to);
        }
    }
    if transfer.kind != TransferKind::Move {
        migrations::after_transfer(state, transfer);
    }
    update_data::after_transfer(state, transfer);
    audit(state, &Identity::system(), transfer, "completed");
}

/// Makes the target of a transfer the only holder of a volume.
fn hand_over(state: &mut ClusterState, transfer: &Transfer, volume: &str) {
    let name = &transfer.deployment;
    transition(
        state,
        &VolumeId::new(name, volume, &transfer.to),
        Transition::Accepted,
    );

    let instances = state
        .volume(name, volume)
        .map(|volume| volume.instances.clone());
    for (node, instance) in instances.into_iter().flatten() {
        let event = match instance.state {
            _ if node == transfer.to => continue,
            InstanceState::Moved | InstanceState::SetAside => continue,
            // Its node reports it if it returns.
            InstanceState::Lost(_) => Transition::Removed,
            _ if transfer.kind == TransferKind::Move && transfer.from.as_ref() == Some(&node) => {
                Transition::MovedAway
            }
            _ => Transition::Replaced,
        };
        transition(state, &VolumeId::new(name, volume, &node), event);
    }

    // Older data has the project's files of its own time.
    let mut revisions = state
        .deployments
        .get(name)
        .into_iter()
        .flat_map(|deployment| deployment.revisions.values());
    let revision = transfer
        .data_at
        .and_then(|at| revisions.rfind(|revision| revision.at <= at));
    let files_of = revision.map(|revision| revision.number);

    let now = state.clock;
    change_history(state, name, volume, |history| {
        history.marked_by = None;
        history.files_of = history
            .files_of
            .map(|own| files_of.map_or(own, |older| older.min(own)));

        // The snapshot of a restore outranks all backups up to now.
        if let Some(snapshot) = transfer.snapshots.get(volume)
            && transfer.kind == TransferKind::Restore
        {
            history.restored = Some((snapshot.clone(), now));
            history.replayed_to = transfer.replays.get(volume).map(|replay| replay.until);
        }
    });
}

fn audit(state: &mut ClusterState, by: &Identity, transfer: &Transfer, outcome: &str) {
    let keys: Vec<&str> = transfer.volumes.keys().map(String::as_str).collect();
    let (keys, kind) = (keys.join(", "), transfer.kind.as_str());
    let data_at = transfer.data_at.map(|at| at.to_string());
    let data_at = data_at.as_deref().unwrap_or("current");
    let payload: &[(&str, &dyn std::fmt::Display)] = &[
        ("deployment", &transfer.deployment),
        ("volumes", &keys),
        ("kind", &kind),
        ("node", &transfer.to),
        ("data_at", &data_at),
        ("outcome", &outcome),
    ];
    record(state, by, EventType::VolumeTransfer, payload);
}
