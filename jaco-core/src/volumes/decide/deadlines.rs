//! Limits the time for which a transfer keeps services stopped while their data is unchanged.
//!
//! No fixed limit suits both a megabyte and a terabyte. The node that works on the stage therefore
//! postpones the deadline while its calls to the store or the other node succeed. If they fail or
//! hang, or the work never begins, the leader abandons the transfer.

use std::collections::BTreeSet;
use std::time::Duration;

use super::copy_records::change;

use crate::cluster::copy_delays::{CopyDelay, CopyPurpose};
use crate::cluster::state::ClusterState;
use crate::cluster::volume_copies::{Transfer, TransferKind, TransferStage};

use crate::id::{DeploymentName, NodeName};
use crate::time::Timestamp;

/// Maximum time without progress.
const STALL_LIMIT: Duration = Duration::from_secs(60);
/// Maximum time for the containers to drain and stop, in addition to their `stop_grace_period`.
const STOP_LIMIT: Duration = Duration::from_secs(300);

/// Returns the deadline of a transfer whose stage begins now.
pub(super) fn of_stage(state: &ClusterState, transfer: &Transfer) -> Option<Timestamp> {
    let limit = match (transfer.stage, transfer.kind) {
        (TransferStage::Stopping, _) => {
            let deployment = state.deployments.get(&transfer.deployment)?;
            let replicas = deployment.replicas.values();
            let services = replicas.filter_map(|replica| deployment.service_of(replica));
            let grace = services
                .filter_map(|service| service.container.stop_grace_period)
                .max();
            STOP_LIMIT.saturating_add(grace.unwrap_or_default())
        }
        // The source of a move keeps its data until the end.
        (TransferStage::Finishing, TransferKind::Move) => STALL_LIMIT,
        _ => return None,
    };
    Some(state.clock + limit)
}

pub(super) fn record_work(
    state: &mut ClusterState,
    (node, deployment): (&NodeName, &DeploymentName),
    volumes: &BTreeSet<String>,
    purpose: CopyPurpose,
    delay: &CopyDelay,
) {
    for volume in volumes {
        change(state, deployment, volume, |record| {
            record.delays.insert(purpose, delay.clone());
            record
                .delays
                .retain(|_, delay| *delay != CopyDelay::default());
        });

        if purpose == CopyPurpose::Transfer
            && let Some((id, transfer)) = state.volume_copies.transfer(deployment, volume)
            && transfer.actor() == Some(node)
            && let Some(deadline) = transfer.deadline
        {
            let renewed = state.clock + STALL_LIMIT;
            state.volume_copies.transfers[&id].deadline = Some(match delay.error {
                Some(_) => deadline.min(renewed),
                None => renewed,
            });
        }
    }
}
