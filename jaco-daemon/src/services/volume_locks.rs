//! Keeps containers from starting on a volume that is lost, is being replaced or has no lease.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use jaco_core::cluster::ClusterState;
use jaco_core::id::{DeploymentName, NodeName};
use jaco_core::manifest::spec::VolumeSpec;
use jaco_core::ports::volume_copies::VolumeHelpers;
use jaco_core::volumes::OwnedVolume;
use jaco_core::volumes::presence::is_recorded_missing;
use jaco_core::volumes::standby::owned_leases;
use parking_lot::Mutex;

use super::durable_file::DurableFile;
use crate::member::LocalMember;

/// Files in the data directory for the two records of [`VolumeLocks`].
const INCOMING: &str = "incoming-volumes.json";
const PREPARED: &str = "prepared-volumes.json";

pub(crate) struct VolumeLocks {
    node: NodeName,
    helpers: Arc<dyn VolumeHelpers>,
    /// The deployment and the transfer of each volume that a transfer has created on this node,
    /// until the node has seen that transfer end.
    pub(crate) incoming: DurableFile<BTreeMap<String, (DeploymentName, u64)>>,
    /// The volumes next to which a snapshot may have been unpacked, until that tree is removed.
    pub(crate) prepared: DurableFile<BTreeMap<String, (DeploymentName, VolumeSpec)>>,
    /// The uptime at which each lease expires.
    pub(crate) deadlines: Mutex<BTreeMap<OwnedVolume, Duration>>,
}

impl VolumeLocks {
    pub(crate) fn open(
        member: &LocalMember,
        data_dir: &Path,
        helpers: Arc<dyn VolumeHelpers>,
    ) -> io::Result<Self> {
        Ok(Self {
            node: member.name.clone(),
            helpers,
            incoming: DurableFile::open(&member.files, data_dir.join(INCOMING))?,
            prepared: DurableFile::open(&member.files, data_dir.join(PREPARED))?,
            deadlines: Mutex::default(),
        })
    }

    /// Returns true if no container may start on a volume now.
    pub(crate) fn is_locked(&self, state: &ClusterState, id: &OwnedVolume) -> bool {
        let (deployment, volume) = id;

        state.volume_copies.is_locked(deployment, volume)
            || is_recorded_missing(state, id)
            || self.is_incoming(volume)
            || (owned_leases(state, &self.node).contains_key(id) && !self.has_lease(id))
    }

    pub(crate) fn has_lease(&self, id: &OwnedVolume) -> bool {
        let deadline = self.deadlines.lock().get(id).copied();
        deadline.is_some_and(|at| self.helpers.uptime().is_ok_and(|now| now < at))
    }

    pub(crate) fn is_incoming(&self, volume: &str) -> bool {
        self.incoming.read(|incoming| incoming.contains_key(volume))
    }
}
