use std::fmt::Display;

use super::copy_records::{URGENT_BACKOFF, change, failure, forget_backups, holds, outdated};
use super::events::record;
use super::transfers::forget_users;
use super::volumes::{record_bind_owners, record_written_bind};
use super::{adoption, lost_volumes};
use crate::v3::cluster::audit::EventType;
use crate::v3::cluster::copy_findings::CopyFinding;
use crate::v3::cluster::event_kind::EventKind;
use crate::v3::cluster::generations::is_forgotten;
use crate::v3::cluster::lost_volumes::{display_key, is_missing};
use crate::v3::cluster::per_node_losses;
use crate::v3::cluster::state::ClusterState;
use crate::v3::cluster::volume_copies::{CopyKind, FormerCopy};
use crate::v3::cluster::volumes::VolumeId;
use crate::v3::codec::messages::STANDBY_DAMAGED;
use crate::v3::error::Error;
use crate::v3::id::Identity;

const MAX_WARNING: usize = 500;

pub(super) fn apply(
    state: &mut ClusterState,
    id: &VolumeId,
    finding: &CopyFinding,
) -> Result<(), Error> {
    let (deployment, volume, node) = (&id.deployment, id.volume.as_str(), &id.node);
    let now = state.clock;
    let has_format_3 = state.has_format_3();

    match finding {
        CopyFinding::BindWritten => record_written_bind(state, id),
        CopyFinding::BindOwnersSet(owners) => record_bind_owners(state, id, owners),
        CopyFinding::VolumeRejoined => {
            adoption::take_back(state, id)?;
            audit(state, id, EventKind::VolumeFound, &[]);
        }
        CopyFinding::VolumeMissing | CopyFinding::VolumeOutdated => {
            require_settled(state, id)?;
            adoption::mark_outdated(state, id, *finding == CopyFinding::VolumeOutdated);
            change(state, deployment, volume, |record| {
                record.lost_with = Some(node.clone());
            });
            forget_users(state, deployment, &[volume]);
            audit(state, id, EventKind::VolumeMissing, &[]);
        }
        CopyFinding::PerNodeVolumeMissing => {
            require_settled(state, id)?;
            if state.enter_format_3() {
                lost_volumes::begin_per_node(state, id);
                audit(state, id, EventKind::VolumeMissing, &[]);
            }
        }
        CopyFinding::VolumeReturned
            if per_node_losses::is_missing(state, deployment, volume, node) =>
        {
            lost_volumes::end_per_node(state, id);
            audit(state, id, EventKind::VolumeFound, &[]);
        }
        CopyFinding::VolumeReturned if !holds(state, deployment, volume, node) => {
            change(state, deployment, volume, |record| {
                record
                    .former
                    .entry(node.clone())
                    .or_insert(FormerCopy::SetAside);
            });
        }
        CopyFinding::VolumeReturned => {
            require_settled(state, id)?;
            if is_missing(state, deployment, volume) {
                change(state, deployment, volume, |record| record.lost_with = None);
                audit(state, id, EventKind::VolumeFound, &[]);
            }
        }
        CopyFinding::StandbyDamaged => change(state, deployment, volume, |record| {
            if (record.standby.as_ref()).is_some_and(|copy| copy.node == *node) {
                let damage = failure(None, STANDBY_DAMAGED, URGENT_BACKOFF, now);
                record.failures.insert(CopyKind::Standby, damage);
            }
        }),
        CopyFinding::Unguarded => change(state, deployment, volume, |record| {
            if let Some(copy) = record.standby.as_mut().filter(|copy| copy.from == *node) {
                copy.fenced_after = None;
            }
        }),
        CopyFinding::VolumeMarked => {
            require_settled(state, id)?;
            adoption::record_mark(state, id);
        }
        CopyFinding::BackupFound(snapshot) => {
            require_settled(state, id)?;
            if is_forgotten(state, deployment, volume, snapshot) {
                change(state, deployment, volume, |record| {
                    record.backup = Some(snapshot.clone());
                });
            }
        }
        CopyFinding::BackupsGone => change(state, deployment, volume, |record| {
            forget_backups(record, has_format_3);
        }),
        CopyFinding::BackupsRemoved(count) => {
            audit(
                state,
                id,
                EventKind::VolumeBackupsExpired,
                &[("count", count)],
            );
        }
        CopyFinding::Inexact(warning) => {
            let warning: String = warning.chars().take(MAX_WARNING).collect();
            audit(
                state,
                id,
                EventType::VolumeTransfer.into(),
                &[("warning", &warning)],
            );
        }
    }
    Ok(())
}

fn require_settled(state: &ClusterState, id: &VolumeId) -> Result<(), Error> {
    let transfer = state.volume_copies.transfer(&id.deployment, &id.volume);
    if transfer.is_some() || !holds(state, &id.deployment, &id.volume, &id.node) {
        return Err(outdated());
    }
    Ok(())
}

fn audit(
    state: &mut ClusterState,
    id: &VolumeId,
    kind: EventKind,
    details: &[(&str, &dyn Display)],
) {
    let deployment = state.deployments.get(&id.deployment);
    let key = deployment.map(|deployment| display_key(deployment.spec(), &id.volume));
    let key = key.unwrap_or(&id.volume).to_owned();

    let payload: &[(&str, &dyn Display)] = &[
        ("deployment", &id.deployment),
        ("volumes", &key),
        ("node", &id.node),
    ];
    record(
        state,
        &Identity::system(),
        kind,
        &[payload, details].concat(),
    );
}
