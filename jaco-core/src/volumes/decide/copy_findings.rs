//! Applies what nodes have found out about volumes and their copies.

use std::fmt::Display;

use super::copy_records::{URGENT_BACKOFF, change, failure, forget_backups, holds, outdated};
use super::transfers::forget_users;
use super::volumes::{record_bind_owners, record_written_bind};
use super::{adoption, lost_volumes};
use crate::access::decide::events::record;
use crate::cluster;
use crate::cluster::audit::EventType;
use crate::cluster::backup::schedule::BackupFailure;
use crate::cluster::queries::generations::is_forgotten;
use crate::cluster::queries::lost_volumes::{display_key, is_missing};
use crate::cluster::state::ClusterState;
use crate::cluster::volume_copies::{CopyFinding, CopyKind, FormerCopy};
use crate::cluster::volumes::VolumeId;
use crate::error::Error;
use crate::id::Identity;

/// Maximum length of a recorded warning, in characters.
const MAX_WARNING: usize = 500;

/// Applies a finding of the node in `id`.
pub(super) fn apply(
    state: &mut ClusterState,
    id: &VolumeId,
    finding: &CopyFinding,
) -> Result<(), Error> {
    let (deployment, volume, node) = (&id.deployment, id.volume.as_str(), &id.node);
    let now = state.clock;

    match finding {
        CopyFinding::BindWritten => record_written_bind(state, id),
        CopyFinding::BindOwnersSet(owners) => record_bind_owners(state, id, owners),
        CopyFinding::VolumeRejoined => {
            adoption::take_back(state, id)?;
            audit(state, id, EventType::VolumeFound, &[]);
        }
        CopyFinding::VolumeMissing | CopyFinding::VolumeOutdated => {
            require_settled(state, id)?;
            adoption::mark_outdated(state, id, *finding == CopyFinding::VolumeOutdated);
            change(state, deployment, volume, |record| {
                record.lost_with = Some(node.clone());
            });
            forget_users(state, deployment, &[volume]);
            audit(state, id, EventType::VolumeMissing, &[]);
        }
        CopyFinding::PerNodeVolumeMissing => {
            require_settled(state, id)?;
            lost_volumes::begin_per_node(state, id);
            audit(state, id, EventType::VolumeMissing, &[]);
        }
        CopyFinding::VolumeReturned
            if cluster::queries::per_node_losses::is_missing(state, deployment, volume, node) =>
        {
            lost_volumes::end_per_node(state, id);
            audit(state, id, EventType::VolumeFound, &[]);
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
                audit(state, id, EventType::VolumeFound, &[]);
            }
        }
        CopyFinding::StandbyDamaged => change(state, deployment, volume, |record| {
            if (record.standby.as_ref()).is_some_and(|copy| copy.node == *node) {
                let reason = "it was damaged on its node, and is being sent again";
                let damage = BackupFailure {
                    is_damage: true,
                    ..failure(None, reason, URGENT_BACKOFF, now)
                };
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
            forget_backups(record);
        }),
        CopyFinding::BackupsRemoved(count) => {
            audit(
                state,
                id,
                EventType::VolumeBackupsExpired,
                &[(
                    "outcome",
                    &format!("retention removed {count} from the store"),
                )],
            );
        }
        CopyFinding::Inexact(warning) => {
            let warning: String = warning.chars().take(MAX_WARNING).collect();
            audit(
                state,
                id,
                EventType::VolumeTransfer,
                &[("warning", &warning)],
            );
        }
    }
    Ok(())
}

/// Fails unless the node holds the volume, and no transfer is replacing it.
fn require_settled(state: &ClusterState, id: &VolumeId) -> Result<(), Error> {
    let transfer = state.volume_copies.transfer(&id.deployment, &id.volume);
    if transfer.is_some() || !holds(state, &id.deployment, &id.volume, &id.node) {
        return Err(outdated());
    }
    Ok(())
}

/// Records an event. It has no key `volume`, with which a node would take it for a grant of access.
fn audit(
    state: &mut ClusterState,
    id: &VolumeId,
    kind: EventType,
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
