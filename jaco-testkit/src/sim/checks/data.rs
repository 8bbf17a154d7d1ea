//! Checks what databases find in their volumes.
//!
//! Each write stores a new serial number in all volumes of its container. Before that, it
//! must find the previous one, on whichever host it runs. Only two things excuse an older number: a
//! promotion or restore, if the data is as recent as the cluster has stated, and a user who has
//! accepted the loss.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use jaco_core::cluster::Command;
use jaco_core::cluster::command::NewNode;
use jaco_core::cluster::volume_copies::{CopyStep, Transfer, TransferKind};
use jaco_core::id::NodeName;
use jaco_core::ports::container_runtime::{ContainerRequest, ContainerStatus};
use jaco_core::time::Timestamp;

use super::rule::{Broken, Commit, hold};
use crate::sim::manifests::SimContainer;
use crate::sim::world::host::SimHost;

#[derive(Default)]
pub(crate) struct DataHistory {
    serial: u64,
    /// The serial number at the last promotion, restore or accepted loss.
    pub(crate) rewound_at: u64,
    deployments: BTreeMap<String, DeploymentData>,
    /// The transfers that an operator has begun, which do not wait for a lease.
    manual: BTreeSet<u64>,
    /// The removed hosts. Their containers run until they learn of that.
    removed: BTreeSet<NodeName>,
}

#[derive(Default)]
struct DeploymentData {
    /// The host and ID of the container that has written last.
    writer: Option<(Arc<SimHost>, String)>,
    /// The hosts whose data an operator has replaced.
    abandoned: BTreeSet<NodeName>,
    volumes: BTreeMap<String, VolumeData>,
}

#[derive(Default)]
struct VolumeData {
    latest: u64,
    overwritten_at: BTreeMap<u64, Timestamp>,
    /// The time before which no write is lost, if the volume was replaced since the last write.
    stated_time: Option<Timestamp>,
    may_be_empty: bool,
}

/// Returns the serial number in a volume or a snapshot: 0 if it is empty.
pub(crate) fn serial_in(data: &[u8]) -> u64 {
    data.try_into().map_or(0, u64::from_le_bytes)
}

/// Returns the key of a volume's history. A deployment has at most one unnamed volume.
fn history_key(deployment: &str, volume: &str) -> String {
    if deployment == "ledger" {
        String::new()
    } else {
        volume.to_owned()
    }
}

impl DataHistory {
    /// Records removals and transfers. Returns the kinds of the transfers that have completed.
    pub(crate) fn note(&mut self, commit: &Commit<'_>) -> Vec<TransferKind> {
        let copies = &commit.after.volume_copies;
        match commit.proposal.command.plain() {
            Command::NodeRemove { node, .. }
            | Command::NodeJoin {
                node: NewNode { name: node, .. },
                ..
            } => {
                self.removed.insert(node.clone());
                self.removed
                    .retain(|node| !commit.after.nodes.contains_key(node));
                for data in self.deployments.values_mut() {
                    data.abandoned.retain(|node| !self.removed.contains(node));
                }
            }
            Command::VolumeCopies(CopyStep::Begin { .. }) => {
                let earlier = &commit.before.volume_copies.transfers;
                self.manual.extend(
                    copies
                        .transfers
                        .keys()
                        .filter(|id| !earlier.contains_key(*id)),
                );
            }
            _ => {}
        }

        let mut completed = Vec::new();
        for (id, transfer) in &commit.before.volume_copies.transfers {
            let mut arrivals = transfer
                .names()
                .filter_map(|name| copies.record(&transfer.deployment, name)?.arrival.as_ref());
            if arrivals.any(|arrival| arrival.transfer == *id) {
                self.note_arrival(*id, transfer);
                completed.push(transfer.kind);
            }
        }
        completed
    }

    /// Records that an operator lets a lost volume start empty.
    pub(crate) fn accept_loss(&mut self, deployment: &str, volume: &str) {
        self.rewound_at = self.serial;
        let data = self.deployments.entry(deployment.to_owned()).or_default();
        data.abandoned.clear();
        data.volumes
            .entry(history_key(deployment, volume))
            .or_default()
            .may_be_empty = true;
    }

    /// Returns true if this container was the last to write the data of its deployment.
    pub(crate) fn has_written(&self, id: &str) -> bool {
        self.deployments
            .values()
            .filter_map(|data| data.writer.as_ref())
            .any(|(_, writer)| writer == id)
    }

    pub(crate) fn write(
        &mut self,
        host: &Arc<SimHost>,
        id: &str,
        container: &ContainerRequest,
        clock_error: Duration,
    ) -> Result<(), Broken> {
        let replica = &container.name;
        let data = self
            .deployments
            .entry(container.deployment().to_owned())
            .or_default();
        let counts = |host: &SimHost| {
            !self.removed.contains(&host.name) && !data.abandoned.contains(&host.name)
        };
        if !counts(host) {
            return Ok(());
        }

        if let Some((other, other_id)) = data.writer.replace((Arc::clone(host), id.to_owned())) {
            let runs = other.machine.runtime.status(&other_id) == Some(ContainerStatus::Running);
            hold!(
                other_id == id || !runs || !counts(&other),
                "two writers: {replica} on {}, and another on {}",
                host.name,
                other.name
            );
        }

        self.serial += 1;
        let disk = &host.machine.runtime.volumes;
        for name in container.volumes.values().map(|volume| &volume.engine_name) {
            let volume = data
                .volumes
                .entry(history_key(container.deployment(), name))
                .or_default();
            let found = serial_in(&disk.data(name).unwrap_or_default());
            hold!(
                found == volume.latest || volume.may_rewind_to(found, clock_error),
                "lost data: {replica} on {} finds write {found} in {name}, not {}",
                host.name,
                volume.latest
            );

            volume.overwritten_at.insert(found, host.clock.truth());
            volume.may_be_empty &= found != 0;
            volume.stated_time = None;
            volume.latest = self.serial;
            disk.set_data(name, self.serial.to_le_bytes().into());
        }
        Ok(())
    }

    fn note_arrival(&mut self, id: u64, transfer: &Transfer) {
        let data = self
            .deployments
            .entry(transfer.deployment.to_string())
            .or_default();
        if transfer.kind != TransferKind::Move {
            self.rewound_at = self.serial;
            data.abandoned
                .extend(transfer.from.clone().filter(|_| self.manual.contains(&id)));
            for name in transfer.names() {
                let key = history_key(transfer.deployment.as_str(), name);
                let volume = data.volumes.entry(key).or_default();
                volume.stated_time = volume.stated_time.into_iter().chain(transfer.data_at).min();
                volume.may_be_empty |= transfer.kind == TransferKind::Restore
                    && !transfer.snapshots.contains_key(name);
            }
        }
        data.abandoned.remove(&transfer.to);
    }
}

impl VolumeData {
    fn may_rewind_to(&self, serial: u64, clock_error: Duration) -> bool {
        let first_lost_at = self.overwritten_at.get(&serial);
        let is_recent = |stated| first_lost_at.is_none_or(|at| *at + clock_error >= stated);
        self.stated_time.is_some_and(is_recent) || self.may_be_empty && serial == 0
    }
}
