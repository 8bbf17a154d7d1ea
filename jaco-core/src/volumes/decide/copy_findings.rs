//! Applies what nodes have found out about volumes and their copies.

use std::fmt::Display;

use super::copy_records::{URGENT_BACKOFF, change, failure, forget_backups, outdated};
use super::instances::{Transition, change_history, replan, transition};
use super::transfers::forget_users;
use super::{losses, names};
use crate::access::decide::events::record;
use crate::cluster::audit::EventType;
use crate::cluster::copy_failure::BackupFailure;
use crate::cluster::queries::generations::is_forgotten;
use crate::cluster::queries::lost_volumes::display_key;
use crate::cluster::state::ClusterState;
use crate::cluster::volume_copies::{CopyFinding, CopyKind};
use crate::cluster::volumes::{InstanceState, VolumeId, VolumeLoss};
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
        CopyFinding::Located(name) => {
            require_settled(state, id)?;
            names::locate(state, id, name)?;
        }
        CopyFinding::VolumeRejoined => {
            losses::take_back(state, id)?;
            audit(state, id, EventType::VolumeFound, &[]);
        }
        CopyFinding::VolumeMissing => lose(state, id, VolumeLoss::Missing)?,
        CopyFinding::VolumeOutdated => lose(state, id, VolumeLoss::Outdated)?,
        CopyFinding::PerNodeVolumeMissing => lose(state, id, VolumeLoss::MissingPerNode)?,
        // Another node has taken over while it was missing.
        CopyFinding::VolumeReturned if !state.holds(deployment, volume, node) => {
            transition(state, id, Transition::Replaced);
        }
        CopyFinding::VolumeReturned => {
            require_settled(state, id)?;
            if let Some(InstanceState::Lost(_)) = state.instance(deployment, volume, node) {
                transition(state, id, Transition::Accepted);
                replan(state, deployment);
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
            change_history(state, deployment, volume, |history| {
                history.marked_by = Some(node.clone());
            });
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
        CopyFinding::BackupsMissing => change(state, deployment, volume, |record| {
            let reason = "the store no longer has its backups";
            let missing = failure(None, reason, URGENT_BACKOFF, now);
            record.failures.entry(CopyKind::Test).or_insert(missing);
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

fn lose(state: &mut ClusterState, id: &VolumeId, loss: VolumeLoss) -> Result<(), Error> {
    require_settled(state, id)?;

    if loss == VolumeLoss::MissingPerNode {
        losses::begin_per_node(state, id);
    } else {
        transition(state, id, Transition::Lost(loss));
        forget_users(state, &id.deployment, &[&id.volume]);
    }
    audit(state, id, EventType::VolumeMissing, &[]);
    Ok(())
}

/// Fails unless the node holds the volume, and no transfer is replacing it.
fn require_settled(state: &ClusterState, id: &VolumeId) -> Result<(), Error> {
    let transfer = state.volume_copies.transfer(&id.deployment, &id.volume);
    if transfer.is_some() || !state.holds(&id.deployment, &id.volume, &id.node) {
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
