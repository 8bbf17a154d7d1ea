//! Records the backups and standby copies of volumes.

use std::collections::BTreeSet;
use std::time::Duration;

use super::copy_records::{URGENT_BACKOFF, change, failure, holds, outdated};
use super::events::record;
use super::transfers;
use crate::backoff::Backoff;
use crate::cluster::audit::EventType;
use crate::cluster::command::{Applied, Outcome};
use crate::cluster::state::ClusterState;
use crate::cluster::volume_copies::{CopyEvent, CopyKind, CopyRecord, CopyStep, FormerCopy};
use crate::cluster::volumes::VolumeId;
use crate::error::Error;
use crate::id::{DeploymentName, Identity, NodeName};
use crate::volumes::group::VolumeGroup;
use crate::volumes::transfers::promotion;

const BACKUP_BACKOFF: Backoff = Backoff::new(Duration::from_secs(20), Duration::from_secs(3_600));

pub(super) fn step(state: &mut ClusterState, by: &Identity, step: &CopyStep) -> Applied {
    match step {
        CopyStep::SetStore(store) => {
            let old = state.volume_copies.store.replace(store.clone());
            let place = store.destination.to_string();
            let has_moved = old.is_some_and(|old| old.destination.to_string() != place);
            change_all(state, |_, _, record| {
                record.failures.retain(|kind, _| *kind == CopyKind::Standby);
                if has_moved {
                    (record.backup, record.tested, record.answered) = (None, None, None);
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
                change(state, deployment, volume, |record| {
                    (record.requested, record.lost_with) = (Some(index), None);
                    record.failures.retain(|kind, _| *kind == CopyKind::Standby);
                });
            }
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
            for (volume, snapshot) in snapshots {
                change(state, deployment, volume, |record| {
                    record.backup = Some(snapshot.clone());
                    record.answered = record.requested.filter(|requested| requested <= index);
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
                if !is_free || copy.from != *node || !holds(state, deployment, volume, node) {
                    return Err(outdated());
                }
                state.node(&copy.node)?;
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
            let from = promotion.from.as_ref().and_then(|it| state.nodes.get(it));
            if promotion.to != *node || from.and_then(|it| it.unreachable_since) != Some(*since) {
                return Err(outdated());
            }
            transfers::begin(state, &Identity::system(), promotion)?;
        }
        CopyEvent::StageEnded {
            transfer,
            stage,
            outcome,
        } => transfers::end_stage(state, node, *transfer, *stage, outcome)?,
        CopyEvent::MovedRemoved { volume } => change(state, deployment, volume, |record| {
            (record.former).retain(|it, copy| it != node || *copy != FormerCopy::Moved);
        }),
        CopyEvent::StandbyEnded { volume } => change(state, deployment, volume, |record| {
            record.standby.take_if(|copy| copy.node == *node);
            record.failures.remove(&CopyKind::Standby);
        }),
    }
    Ok(())
}

fn change_all(state: &mut ClusterState, each: impl Fn(&DeploymentName, &str, &mut CopyRecord)) {
    for (deployment, records) in &state.volume_copies.records.clone() {
        for volume in records.keys() {
            change(state, deployment, volume, |it| each(deployment, volume, it));
        }
    }
}

/// Drops what referred to a volume that an operator has removed or filled from an archive.
pub(super) fn after_replacement(state: &mut ClusterState, id: &VolumeId) {
    let (deployment, volume) = (&id.deployment, id.volume.as_str());
    if let Some((number, transfer)) = state.volume_copies.transfer(deployment, volume)
        && transfer.from.as_ref() == Some(&id.node)
    {
        transfers::abandon(state, number, "the volume was removed");
    }
    let is_gone = state.holders(deployment, volume).next().is_none();
    let is_unused = is_gone && !state.deployments.contains_key(deployment);
    change(state, deployment, volume, |record| {
        if record.former.remove(&id.node).is_none() {
            record.standby.take_if(|copy| copy.from == id.node);
            record.lost_with = None;
        }
        if is_unused {
            *record = CopyRecord {
                former: std::mem::take(&mut record.former),
                ..CopyRecord::default()
            };
        }
    });
}

/// Promotes the standby copies of a removed node's volumes, so that their services do not start
/// empty, and drops the copies that the node had.
pub(super) fn before_node_removal(state: &mut ClusterState, gone: &NodeName) {
    transfers::before_node_removal(state, gone);
    let before = state.clone();
    let mut lost = BTreeSet::new();
    for deployment in before.deployments.values() {
        for group in VolumeGroup::protected(deployment) {
            if group.holder(&before) != Some(gone) {
                continue;
            }
            let mut copies = group.names().map(|it| (&deployment.name, it));
            if copies.any(|(name, it)| before.volume_copies.transfer(name, it).is_some()) {
                continue;
            }
            match promotion(&before, &group) {
                Ok(transfer) => transfers::start(state, &Identity::system(), transfer),
                Err(_) => lost.extend(group.names().map(|it| (&deployment.name, it.to_owned()))),
            }
        }
    }
    change_all(state, |deployment, volume, record| {
        record.former.remove(gone);
        record.standby.take_if(|copy| copy.node == *gone);
        if record.backup.is_some() && lost.contains(&(deployment, volume.to_owned())) {
            record.lost_with = Some(gone.clone());
        }
    });
}
