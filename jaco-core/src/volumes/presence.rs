//! Distinguishes a vanished volume from a new one.
//!
//! The state assigns a volume to a node before Docker creates it. The node therefore keeps a ledger
//! of the volumes that it has seen, in its data directory, which outlives Docker's disk. A volume
//! that is in the ledger and not in Docker is a loss, and is never created again as an empty one.
//!
//! Docker still lists a volume whose data is on a disk of its own that is not mounted. The ledger
//! recognizes this if it has seen the disk, or files that no container can have removed.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::OwnedVolume;
use super::host_disks::HostDisks;
use super::places::{PlaceHistory, VolumePlace};
use crate::cluster::queries::lost_volumes::{is_missing, is_needed_on, is_only_copy};
use crate::cluster::queries::volume_grants::{is_granted, is_just_adopted};
use crate::cluster::queries::volume_users::{mounted_volumes, volume_users};
use crate::cluster::volume_copies::{CopyFinding, TransferKind, TransferStage, VolumeSnapshot};
use crate::cluster::volumes::{InstanceState, VolumeAccess, VolumeId, VolumeLoss, VolumeSource};
use crate::cluster::{self, ClusterState};
use crate::id::{ClusterId, DeploymentName, NodeName, ReplicaId};
use crate::manifest::labels::TRANSFER_LABEL;
use crate::manifest::spec::VolumeSpec;
use crate::node::containers::labels::{CLUSTER_LABEL, DEPLOYMENT_LABEL};
use crate::time::Timestamp;

/// The precision with which Docker reports the time of a directory.
const TIME_PRECISION: Duration = Duration::from_secs(2);

/// Marks a volume that a transfer may create.
pub fn mark_created(volume: &mut VolumeSpec, transfer: u64) {
    volume
        .labels
        .insert(TRANSFER_LABEL.to_owned(), transfer.to_string());
}

/// Returns true if a transfer has created the volume with these labels.
pub fn was_created(labels: &BTreeMap<String, String>, transfer: u64) -> bool {
    labels.get(TRANSFER_LABEL) == Some(&transfer.to_string())
}

/// Returns true if the volume that an unfinished transfer has claimed holds no complete data.
/// `labels` is `None` once it has been discarded. A missing volume can return during its restore,
/// and is complete then.
pub fn is_incomplete(labels: Option<&BTreeMap<String, String>>, transfer: u64) -> bool {
    labels.is_none_or(|labels| was_created(labels, transfer))
}

/// The result of looking for a deployment's volume in Docker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Presence {
    /// It has the labels of the deployment.
    Labelled,
    /// It has no labels: it was adopted, or `docker run -v` has created an empty one.
    Unlabelled,
    /// It does not exist, or has another owner.
    Absent,
}

impl Presence {
    /// Returns the presence of a volume with these labels, or of none.
    pub fn of(
        labels: Option<&BTreeMap<String, String>>,
        cluster: &ClusterId,
        deployment: &DeploymentName,
    ) -> Self {
        let Some(labels) = labels else {
            return Self::Absent;
        };
        let has = |key: &str, value: &str| labels.get(key).is_some_and(|label| label == value);

        if labels.is_empty() {
            Self::Unlabelled
        } else if has(CLUSTER_LABEL, cluster.as_str()) && has(DEPLOYMENT_LABEL, deployment.as_str())
        {
            Self::Labelled
        } else {
            Self::Absent
        }
    }
}

/// The volumes that a node has seen in Docker, and has not removed itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeLedger {
    seen: BTreeMap<DeploymentName, BTreeMap<String, Presence>>,
    /// By the names of the volumes in Docker.
    #[serde(default)]
    places: BTreeMap<String, PlaceHistory>,
    /// The generation of each volume that no other node holds, by its name in Docker.
    #[serde(default)]
    generations: BTreeMap<String, Timestamp>,
    /// True for each volume that has a mark, and false if its data has been replaced since.
    #[serde(default)]
    marked: BTreeMap<String, bool>,
    /// The last sight of files in each volume, by its name in Docker.
    #[serde(default)]
    files: BTreeMap<String, SeenFiles>,
    /// The disks below the paths of the host.
    #[serde(default)]
    pub host_disks: HostDisks,
}

/// The fact that a volume was not empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct SeenFiles {
    at: Timestamp,
    /// True if no container has run on the volume since.
    is_idle: bool,
}

impl VolumeLedger {
    /// Records where a volume of `node` is, if it exists. Returns true if a disk with older data
    /// has taken its place, in which case it counts as absent.
    pub fn is_hidden(
        &mut self,
        state: &ClusterState,
        node: &NodeName,
        id: &OwnedVolume,
        place: Option<&VolumePlace>,
    ) -> bool {
        let (deployment, volume) = id;
        let mut holders = state.holders(deployment, volume);
        if !holders.any(|holder| holder == node) {
            return false;
        }

        let history = self.places.entry(volume.clone()).or_default();
        history.is_outdated(place, is_missing_on(state, node, id))
    }

    /// Returns true if a volume had a disk of its own, which is not at `place`.
    pub fn lacks_disk(&self, volume: &str, place: &VolumePlace) -> bool {
        let history = self.places.get(volume);
        history.is_some_and(|history| history.lacks_disk(place))
    }

    /// Records that a volume has files. `stopped` is the replica whose container has just stopped.
    pub fn record_files(
        &mut self,
        state: &ClusterState,
        id: &VolumeId,
        at: Timestamp,
        stopped: Option<&ReplicaId>,
    ) {
        let was_idle = self.files.get(&id.volume).is_some_and(|seen| seen.is_idle);
        let is_idle = stopped.map_or(was_idle, |stopped| is_last_user(state, id, stopped));

        self.files
            .insert(id.volume.clone(), SeenFiles { at, is_idle });
    }

    /// Records that a container is about to start on a volume, and may remove its files.
    pub fn record_start(&mut self, volume: &str) {
        if let Some(seen) = self.files.get_mut(volume) {
            seen.is_idle = false;
        }
    }

    /// Returns the time before which an empty volume of `node` must have been emptied to count as
    /// missing, or `None` if it has never had files. Later, its own service may have done that.
    pub fn files_known_until(
        &self,
        state: &ClusterState,
        node: &NodeName,
        id: &OwnedVolume,
    ) -> Option<Timestamp> {
        let seen = self.files.get(&id.1);
        let own = seen.map(|seen| {
            if seen.is_idle {
                Timestamp(u64::MAX)
            } else {
                seen.at
            }
        });

        own.max(had_data_at(state, node, id))
    }

    /// Records a volume of `node`, and returns the finding if it has vanished or returned.
    pub fn observe(
        &mut self,
        state: &ClusterState,
        node: &NodeName,
        id: &OwnedVolume,
        presence: Presence,
    ) -> Option<CopyFinding> {
        let (deployment, volume) = id;

        // A transfer creates volumes itself, so none counts as returned while it runs. A loss does
        // count, because containers can start in its first stages.
        let is_settled = state.volume_copies.transfer(deployment, volume).is_none();

        let record = state.volume_copies.record(deployment, volume);
        if is_settled && presence == Presence::Labelled && self.has_rejoined(state, node, id) {
            return Some(CopyFinding::VolumeRejoined);
        }

        let recorded = state
            .volume(deployment, volume)
            .filter(|volume| volume.home().is_some())?;
        let instance = state.instance(deployment, volume, node);
        if !state.holds(deployment, volume, node) {
            // The volume was missing when another node took over, so it was not set aside then.
            let record = record.filter(|_| {
                !matches!(
                    instance,
                    Some(InstanceState::SetAside | InstanceState::Moved | InstanceState::Standby)
                )
            })?;
            let is_newer = match &record.arrival {
                Some(arrival) => arrival.kind != TransferKind::Move,
                // It is from the other side of a fork.
                None => state.epoch.clone().began_at.is_some(),
            };
            return (is_settled && is_newer && presence == Presence::Labelled)
                .then_some(CopyFinding::VolumeReturned);
        }

        let seen = self.seen(id);
        if is_missing_on(state, node, id) {
            if instance == Some(InstanceState::Lost(VolumeLoss::Outdated))
                && presence != Presence::Absent
            {
                return None;
            }

            // A restored cluster has no ledger, and an adopted volume has no labels.
            let is_adopted =
                presence == Presence::Unlabelled && seen.is_none() && state.restored_at.is_some();
            let is_back = presence == Presence::Labelled || Some(presence) == seen || is_adopted;
            return (is_settled && is_back).then_some(CopyFinding::VolumeReturned);
        }

        // A volume without labels comes from `docker run -v`, and is empty unless an operator has
        // restored it by hand.
        let here = VolumeId::new(deployment, volume, node);
        let is_substitute = presence == Presence::Unlabelled
            && seen == Some(Presence::Labelled)
            && !is_just_adopted(state, &here);
        if presence != Presence::Absent && !is_substitute {
            let volumes = self.seen.entry(deployment.clone()).or_default();
            volumes.insert(volume.clone(), presence);

            if recorded.holders().count() == 1 {
                let newest = cluster::queries::generations::newest(state, deployment, volume);
                self.generations.entry(volume.clone()).or_insert(newest);
            }
            return self
                .is_behind(state, id)
                .then_some(CopyFinding::VolumeOutdated);
        }

        // The state covers a lost ledger, except while an operator removes the volume. Replicas
        // with their own volumes without a name need not have the one that the state names.
        let was_mounted = instance == Some(InstanceState::Ready)
            && recorded.source != VolumeSource::Unnamed
            && !is_granted(state, &here, VolumeAccess::Remove);
        let copy = record.and_then(|record| record.standby.as_ref());
        let has_existed = seen.is_some()
            || was_mounted
            || copy.is_some_and(|copy| copy.from == *node)
            || !self.marked.contains_key(volume)
                && cluster::queries::generations::is_marked(state, deployment, volume, node);

        let owner = state.deployments.get(deployment).filter(|_| has_existed)?;
        if is_only_copy(owner, volume, recorded, node) && !is_missing(state, deployment, volume) {
            return Some(CopyFinding::VolumeMissing);
        }

        // A scale-down leaves volumes that may be pruned, so only a replica makes this a loss.
        (is_needed_on(owner, volume, node)).then_some(CopyFinding::PerNodeVolumeMissing)
    }

    /// Returns the generation of a volume that turns out to have no mark. If it had one, its disk
    /// is from before that.
    pub fn unmarked_generation(
        &self,
        state: &ClusterState,
        node: &NodeName,
        (deployment, volume): &OwnedVolume,
    ) -> Option<Timestamp> {
        let own = self.marked.get(volume).copied();

        own.unwrap_or_else(|| {
            cluster::queries::generations::is_marked(state, deployment, volume, node)
        })
        .then(Timestamp::default)
    }

    /// Records the generation that is marked next to a volume. The state must be from before the
    /// mark was read, since a copy may have advanced both.
    pub fn record_mark(
        &mut self,
        before: &ClusterState,
        (deployment, volume): &OwnedVolume,
        mark: Timestamp,
    ) {
        let generation = self.generations.entry(volume.clone()).or_insert(mark);

        if cluster::queries::generations::is_behind(before, deployment, volume, mark) {
            *generation = mark.min(*generation);
        }
    }

    /// Returns the finding if the state has forgotten the backup in a receipt.
    pub fn record_receipt(
        &mut self,
        state: &ClusterState,
        (deployment, volume): &OwnedVolume,
        receipt: &VolumeSnapshot,
    ) -> Option<CopyFinding> {
        if !cluster::queries::generations::is_forgotten(state, deployment, volume, receipt) {
            return None;
        }

        // Data of unknown age must not pass for that of this backup.
        let known = cluster::queries::generations::newest(state, deployment, volume);
        self.generations.entry(volume.clone()).or_insert(known);
        Some(CopyFinding::BackupFound(receipt.clone()))
    }

    /// Returns true if neither the state nor a volume has had the backup in a receipt.
    pub fn lacks_backup(
        &self,
        state: &ClusterState,
        (deployment, volume): &OwnedVolume,
        receipt: &VolumeSnapshot,
    ) -> bool {
        cluster::queries::generations::is_forgotten(state, deployment, volume, receipt)
            && self.generations.get(volume) < Some(&receipt.at)
    }

    /// Records a copy of a volume, after it is marked and before the cluster records it. Returns
    /// the finding if the cluster does not know of the mark yet.
    pub fn record_copy(
        &mut self,
        state: &ClusterState,
        node: &NodeName,
        (deployment, volume): &OwnedVolume,
        at: Timestamp,
    ) -> Option<CopyFinding> {
        let generation = self.generations.entry(volume.clone()).or_default();
        *generation = at.max(*generation);
        self.marked.insert(volume.clone(), true);

        (!cluster::queries::generations::is_marked(state, deployment, volume, node))
            .then_some(CopyFinding::VolumeMarked)
    }

    /// Returns true if the cluster has a copy of a volume that this disk has never taken.
    pub fn is_behind(&self, state: &ClusterState, (deployment, volume): &OwnedVolume) -> bool {
        self.generations.get(volume).is_some_and(|own| {
            cluster::queries::generations::is_behind(state, deployment, volume, *own)
        })
    }

    /// Returns true if a volume was lost with an earlier member of this name. Without its
    /// generation, it could be older than a copy that it would then displace.
    fn has_rejoined(
        &self,
        state: &ClusterState,
        node: &NodeName,
        (deployment, volume): &OwnedVolume,
    ) -> bool {
        let record = state.volume_copies.record(deployment, volume);

        state.loss(deployment, volume) == Some((node, VolumeLoss::NodeRemoved))
            && (record.is_none_or(|record| record.standby.is_none() && record.backup.is_none())
                || self.generations.contains_key(volume))
    }

    /// Returns how a volume was last seen.
    pub fn seen(&self, (deployment, volume): &OwnedVolume) -> Option<Presence> {
        self.seen.get(deployment)?.get(volume).copied()
    }

    /// Drops a volume that the node is about to remove.
    pub fn forget(&mut self, id: &OwnedVolume) {
        // The volume of another deployment stays, and so must its generation.
        let is_foreign =
            self.seen(id).is_none() && self.seen.values().any(|seen| seen.contains_key(&id.1));

        if !is_foreign {
            self.forget_contents(id);
            self.places.remove(&id.1);
        }
    }

    /// Drops how a volume was seen, because a transfer has replaced its data.
    pub fn forget_contents(&mut self, (owner, volume): &OwnedVolume) {
        self.retain(|deployment, name| deployment != owner || name != volume);
        self.generations.remove(volume);
        self.files.remove(volume);
        self.marked.insert(volume.clone(), false);
    }

    /// Drops the volumes that the state no longer assigns to `node`.
    pub fn prune(&mut self, state: &ClusterState, node: &NodeName) {
        let is_here = |deployment: &DeploymentName, name: &str| {
            state.holders(deployment, name).any(|holder| holder == node)
        };

        self.retain(is_here);
        self.places
            .retain(|name, _| state.volumes.keys().any(|owner| is_here(owner, name)));

        self.files
            .retain(|name, _| state.volumes.keys().any(|owner| is_here(owner, name)));
        self.generations.retain(|name, _| {
            state.volumes.keys().any(|owner| {
                state.holders(owner, name).eq([node])
                    || state
                        .loss(owner, name)
                        .is_some_and(|(former, _)| former == node)
            })
        });
        self.marked
            .retain(|name, _| state.volumes.keys().any(|owner| is_here(owner, name)));
    }

    fn retain(&mut self, stays: impl Fn(&DeploymentName, &str) -> bool) {
        self.seen.retain(|deployment, volumes| {
            volumes.retain(|name, _| stays(deployment, name));
            !volumes.is_empty()
        });
    }
}

/// Returns the volumes of a replica that JACO manages.
pub fn mounted_by(state: &ClusterState, replica: &ReplicaId) -> Vec<OwnedVolume> {
    let Ok(replica) = state.replica(replica) else {
        return Vec::new();
    };

    mounted_volumes(&state.deployments[&replica.deployment], replica)
        .map(|volume| (replica.deployment.clone(), volume.to_owned()))
        .collect()
}

/// Returns true if no replica but `replica` mounts a volume, or is about to.
pub fn is_last_user(state: &ClusterState, id: &VolumeId, replica: &ReplicaId) -> bool {
    volume_users(state, id).iter().all(|user| *user == replica)
}

/// Returns true if a volume of `node` has a copy with which it can be compared.
pub fn is_comparable(
    state: &ClusterState,
    node: &NodeName,
    (deployment, volume): &OwnedVolume,
) -> bool {
    // A move reads the volume until its last stage. Other transfers replace it.
    let is_source = state
        .volume_copies
        .transfer(deployment, volume)
        .is_none_or(|(_, transfer)| {
            transfer.kind == TransferKind::Move && transfer.stage < TransferStage::Finishing
        });

    cluster::queries::generations::newest(state, deployment, volume) > Timestamp::default()
        && state.holders(deployment, volume).eq([node])
        && is_source
}

/// Returns the time at which a copy found data in a volume of `node`, if one did.
pub fn had_data_at(
    state: &ClusterState,
    node: &NodeName,
    (deployment, volume): &OwnedVolume,
) -> Option<Timestamp> {
    let record = state.volume_copies.record(deployment, volume)?;

    // Another node has continued from a copy, and the volume has not been seen here since.
    if state
        .holders(deployment, volume)
        .all(|holder| holder != node)
    {
        let data_at = record.arrival.as_ref()?.data_at;
        return data_at.filter(|_| state.instance(deployment, volume, node).is_none());
    }

    let copy = record.standby.as_ref()?;
    (copy.from == *node && copy.snapshot.bytes > 0).then_some(copy.snapshot.at)
}

/// Returns true if a volume was empty before it had data, and has been since. It is then another
/// directory, since a service that removes the last file updates the time.
pub fn is_mount_point(empty_since: Timestamp, had_data_at: Timestamp) -> bool {
    had_data_at.since(empty_since) > TIME_PRECISION
}

/// Returns the volumes that the state assigns to a node.
pub fn assigned(state: &ClusterState, node: &NodeName) -> Vec<OwnedVolume> {
    let all = state.volumes.keys().flat_map(|deployment| {
        let volumes = state.managed_volumes(deployment);
        volumes.map(|(name, _)| (deployment.clone(), name.to_owned()))
    });

    all.filter(|(deployment, name)| state.holds(deployment, name, node))
        .collect()
}

/// Returns true if the state should learn that `node` has a volume's data under the name `located`.
/// Instances on several nodes may differ in their names, and keep them to themselves.
pub fn is_news(
    state: &ClusterState,
    node: &NodeName,
    (deployment, volume): &OwnedVolume,
    located: &str,
) -> bool {
    let instance = state.instance(deployment, volume, node);

    if located == volume {
        instance == Some(InstanceState::Unverified)
    } else {
        instance.is_some_and(InstanceState::is_usable)
            && state.holders(deployment, volume).eq([node])
    }
}

/// Returns true while a volume is recorded as missing on its node.
pub fn is_recorded_missing(state: &ClusterState, (deployment, volume): &OwnedVolume) -> bool {
    is_missing(state, deployment, volume)
}

/// Returns true while a volume is recorded as missing on this node.
pub fn is_missing_on(
    state: &ClusterState,
    node: &NodeName,
    (deployment, volume): &OwnedVolume,
) -> bool {
    let instance = state.instance(deployment, volume, node);

    instance.is_some_and(|instance| instance.is_held() && !instance.is_usable())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn volume_that_returns_during_its_restore_is_complete() {
        let labels = BTreeMap::from([(TRANSFER_LABEL.to_owned(), "7".to_owned())]);

        assert!(is_incomplete(None, 7));
        assert!(is_incomplete(Some(&labels), 7));
        assert!(!is_incomplete(Some(&labels), 8));
    }
}
