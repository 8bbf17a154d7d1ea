//! Records the backups and standby copies of volumes.

use std::fmt::Display;
use std::time::Duration;

use super::copy_records::{URGENT_BACKOFF, change, failure, forget_backups, outdated};
use super::instances::{Transition, transition};
use super::{
    copy_findings, deadlines, losses, standby_records, sync_reports, transfers, update_data,
    wal_archive,
};
use crate::access::decide::events::record;
use crate::backoff::Backoff;
use crate::cluster::audit::EventType;
use crate::cluster::command::{Applied, Outcome};
use crate::cluster::node::Node;
use crate::cluster::queries::lost_volumes::is_missing;
use crate::cluster::state::ClusterState;
use crate::cluster::volume_copies::{
    CopyEvent, CopyKind, CopyRecord, CopyStep, StandbyCopy, Transfer,
};
use crate::cluster::volumes::{InstanceState, VolumeId};
use crate::cluster::wal_archive::WalArchive;
use crate::error::Error;
use crate::id::{DeploymentName, Identity, NodeName};
use crate::placement::volume_group::VolumeGroup;
use crate::time::Timestamp;
use crate::volumes::transfers::takeover;

const BACKUP_BACKOFF: Backoff = Backoff::new(Duration::from_secs(20), Duration::from_secs(3_600));

pub(crate) fn step(state: &mut ClusterState, by: &Identity, step: &CopyStep) -> Applied {
    match step {
        CopyStep::SetStore(store) => {
            let old = state.volume_copies.store.replace(store.clone());
            let place = store.destination.to_string();
            let has_moved = old.is_some_and(|old| old.destination.to_string() != place);
            change_all(state, |record| {
                record.failures.retain(|kind, _| *kind == CopyKind::Standby);
                if has_moved {
                    forget_backups(record);
                }
            });
            record(state, by, EventType::VolumeStoreSet, &[("store", &place)]);
        }
        CopyStep::Request {
            deployment,
            volumes,
        } => {
            let index = state.index;
            for volume in volumes {
                // A request that arrives after the removal of the node must not accept the loss.
                let is_gone = state.holders(deployment, volume).next().is_none();
                if is_gone || is_missing(state, deployment, volume) {
                    return Err(outdated());
                }
                if state.loss(deployment, volume).is_some() {
                    losses::forget_lost(state, deployment, volume);
                }
                change(state, deployment, volume, |record| {
                    record.requested = Some(index);
                    record.failures.retain(|kind, _| *kind == CopyKind::Standby);
                });
            }

            let names = Vec::from_iter(volumes.iter().map(String::as_str)).join(", ");
            let payload: &[(&str, &dyn Display)] = &[
                ("deployment", deployment),
                ("volumes", &names),
                ("outcome", &"requested"),
            ];
            record(state, by, EventType::VolumeBackup, payload);
        }
        CopyStep::Begin { transfers, .. } => {
            for transfer in transfers {
                transfers::begin(state, by, transfer)?;
            }
        }
        CopyStep::Cancel { transfer, .. } => transfers::cancel(state, by, *transfer)?,
        CopyStep::Report {
            node,
            deployment,
            event,
        } => report(state, node, deployment, event)?,
    }
    Ok(Outcome::Done)
}

fn report(
    state: &mut ClusterState,
    node: &NodeName,
    deployment: &DeploymentName,
    event: &CopyEvent,
) -> Result<(), Error> {
    let now = state.clock;

    match event {
        CopyEvent::BackedUp { snapshots, index } => {
            require_holder(state, node, deployment, snapshots.keys())?;
            update_data::after_backup(state, deployment, snapshots, *index);
            for (volume, snapshot) in snapshots {
                change(state, deployment, volume, |record| {
                    let answered = record.requested.filter(|requested| requested <= index);
                    // A requested backup is tested at once, even after a failed test.
                    if answered > record.answered {
                        record.failures.remove(&CopyKind::Test);
                    }

                    wal_archive::after_backup(&mut record.wal, snapshot);
                    record.backup = Some(snapshot.clone());
                    record.answered = answered;
                    record.failures.remove(&CopyKind::Backup);
                });
            }
        }
        CopyEvent::Tested { volume, snapshot } => change(state, deployment, volume, |record| {
            record.tested = Some(snapshot.clone());
            if record.answered == record.requested {
                (record.requested, record.answered) = (None, None);
            }
            record.failures.remove(&CopyKind::Test);
        }),
        CopyEvent::Replicated(copies) => {
            for (volume, copy) in copies {
                // A promotion may be reading the recorded snapshot, which this one would replace.
                let is_free = state.volume_copies.transfer(deployment, volume).is_none();
                if !is_free || copy.from != *node || !state.holds(deployment, volume, node) {
                    return Err(outdated());
                }
                if is_overtaken(state, deployment, volume, copy) {
                    return Err(outdated());
                }

                let joined_at = state.node(&copy.node)?.joined_at;
                if precedes_join(copy, joined_at, now) {
                    return Err(outdated());
                }

                change(state, deployment, volume, |record| {
                    record.standby = Some(copy.clone());
                    record.failures.remove(&CopyKind::Standby);
                });
            }
        }
        CopyEvent::Failed {
            volumes,
            kind,
            reason,
        } => {
            require_holder(state, node, deployment, volumes)?;
            if *kind == CopyKind::Backup {
                update_data::after_failed_backup(state, deployment, volumes, reason);
            }

            let backoff = match kind {
                CopyKind::Standby => URGENT_BACKOFF,
                CopyKind::Backup | CopyKind::Test => BACKUP_BACKOFF,
            };
            for volume in volumes {
                change(state, deployment, volume, |record| {
                    let failure = failure(record.failures.get(kind), reason, backoff, now);
                    record.failures.insert(*kind, failure);
                });
            }
        }
        CopyEvent::Fenced { since, promotion } => {
            if !is_fenced(state, node, *since, promotion) {
                return Err(outdated());
            }
            transfers::begin(state, &Identity::system(), promotion)?;
        }
        CopyEvent::StageEnded {
            transfer,
            stage,
            outcome,
        } => transfers::end_stage(state, node, *transfer, *stage, outcome)?,
        CopyEvent::Working {
            volumes,
            purpose,
            delay,
        } => deadlines::record_work(state, (node, deployment), volumes, *purpose, delay),
        CopyEvent::Overdue { transfer } => transfers::abandon_overdue(state, *transfer)?,
        CopyEvent::Found { volume, finding } => {
            let id = VolumeId::new(deployment, volume, node);
            copy_findings::apply(state, &id, finding)?;
        }
        CopyEvent::Wal { volume, event } => {
            wal_archive::apply(state, &VolumeId::new(deployment, volume, node), event)?;
        }
        CopyEvent::Sync {
            volume,
            attempt,
            event,
        } => {
            sync_reports::apply(
                state,
                &VolumeId::new(deployment, volume, node),
                *attempt,
                event,
            )?;
        }
        CopyEvent::MovedRemoved { volume } => {
            if state.instance(deployment, volume, node) == Some(InstanceState::Moved) {
                transition(
                    state,
                    &VolumeId::new(deployment, volume, node),
                    Transition::Removed,
                );
            }
        }
        CopyEvent::StandbyEnded { volume } => {
            let has_volume =
                state.holds(deployment, volume, node) && !is_missing(state, deployment, volume);
            change(state, deployment, volume, |record| {
                record
                    .standby
                    .take_if(|copy| has_volume || copy.node == *node);
                record.failures.remove(&CopyKind::Standby);
            });
        }
    }
    Ok(())
}

/// Rejects the report of a node that has returned after its volumes were taken over.
fn require_holder<'a>(
    state: &ClusterState,
    node: &NodeName,
    deployment: &DeploymentName,
    volumes: impl IntoIterator<Item = &'a String>,
) -> Result<(), Error> {
    let mut volumes = volumes.into_iter();
    if !volumes.any(|volume| state.holds(deployment, volume, node)) {
        return Err(outdated());
    }
    Ok(())
}

/// Returns true if `node` is in a position to know that the old containers have stopped.
fn is_fenced(
    state: &ClusterState,
    node: &NodeName,
    since: Timestamp,
    promotion: &Transfer,
) -> bool {
    let from = promotion
        .from
        .as_ref()
        .and_then(|name| state.nodes.get(name));
    let has_waited =
        promotion.to == *node && from.and_then(|from| from.unreachable_since) == Some(since);

    let is_guarded = promotion.names().all(|volume| {
        let record = state.volume_copies.record(&promotion.deployment, volume);
        let copy = record.and_then(|record| record.standby.as_ref());
        copy.is_some_and(|copy| copy.fenced_after.is_some())
    });
    is_guarded && has_waited || promotion.from.as_ref() == Some(node)
}

fn change_all(state: &mut ClusterState, each: impl Fn(&mut CopyRecord)) {
    for (deployment, records) in &state.volume_copies.records.clone() {
        for volume in records.keys() {
            change(state, deployment, volume, &each);
        }
    }
}

/// Drops what referred to a volume that an operator has removed or filled from an archive.
pub(crate) fn after_replacement(state: &mut ClusterState, id: &VolumeId) {
    let (deployment, volume) = (&id.deployment, id.volume.as_str());
    if let Some((number, transfer)) = state.volume_copies.transfer(deployment, volume)
        && transfer.from.as_ref() == Some(&id.node)
    {
        transfers::abandon(state, number, "the volume was removed");
    }
    standby_records::after_replacement(state, deployment, volume, true);
    let is_gone = state.holders(deployment, volume).next().is_none();
    let is_unused = is_gone && !state.deployments.contains_key(deployment);
    change(state, deployment, volume, |record| {
        record.standby.take_if(|copy| copy.from == id.node);
        record.wal = WalArchive::default();
        if is_unused {
            *record = CopyRecord::default();
        } else if is_gone {
            // The store's backups are those of another volume now, and hold the schedule.
            (record.backup, record.tested, record.arrival) = (None, None, None);
            record.standby = None;
        }
    });
}

/// Promotes the standby copies of a removed node's volumes, if their files ask for such copies, and
/// drops the copies that the node had. A default copy waits for a person: it may lack writes.
pub(crate) fn before_node_removal(state: &mut ClusterState, node: &Node) {
    let gone = &node.name;
    transfers::before_node_removal(state, gone);
    let lost_at = node.unreachable_since.unwrap_or(state.clock);
    let before = state.clone();

    for deployment in before.deployments.values() {
        for group in VolumeGroup::protected(&before, deployment) {
            if group.holder(&before) != Some(gone) {
                continue;
            }
            let mut copies = group.names().map(|it| (&deployment.name, it));
            if copies.any(|(name, it)| before.volume_copies.transfer(name, it).is_some()) {
                continue;
            }
            let mut policies = group
                .volumes
                .keys()
                .filter_map(|key| group.spec.policy(key));
            if policies.any(|policy| policy.standby.is_some() && !policy.is_standby_implied)
                && group.has_recent_standby(&before, lost_at)
                && let Ok(transfer) = takeover(&before, &group)
            {
                transfers::start(state, &Identity::system(), transfer);
            }
        }
    }
    transfers::forget_source(state, gone);
    change_all(state, |record| {
        record.standby.take_if(|copy| copy.node == *gone);
    });
}

/// Returns true for a report that arrives after that of a newer copy, which has deleted its
/// snapshot. Beyond the delay of a message, an earlier time means that a clock was set back.
fn is_overtaken(
    state: &ClusterState,
    deployment: &DeploymentName,
    volume: &str,
    copy: &StandbyCopy,
) -> bool {
    const MAX_DELAY: Duration = Duration::from_secs(30);

    let recent = state.clock - MAX_DELAY..state.clock + MAX_DELAY;
    let record = state.volume_copies.record(deployment, volume);

    record
        .and_then(|record| record.standby.as_ref())
        .filter(|recorded| recorded.from == copy.from && recent.contains(&recorded.snapshot.at))
        .is_some_and(|recorded| copy.snapshot.at < recorded.snapshot.at)
}

/// Returns true for a copy that went to an earlier member of the same name, whose removal has
/// deleted it. A slow clock looks the same, so a later report is accepted, and the new member then
/// reports the copy as missing.
fn precedes_join(copy: &StandbyCopy, joined_at: Timestamp, now: Timestamp) -> bool {
    const MAX_DELAY: Duration = Duration::from_secs(60);

    copy.snapshot.at < joined_at && now.since(joined_at) < MAX_DELAY
}
