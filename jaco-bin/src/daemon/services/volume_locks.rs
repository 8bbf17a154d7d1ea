//! Keeps containers from starting on a volume that is being replaced, or that has no lease.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use jaco_core::cluster::ClusterState;
use jaco_core::id::{DeploymentName, NodeName};
use jaco_core::ports::volume_copies::VolumeHelpers;
use jaco_core::volumes::standby::leases;
use parking_lot::Mutex;

/// File in the data directory that lists the volumes which transfers have created.
const INCOMING: &str = "incoming-volumes.json";

/// The deployment and the transfer of each volume that a transfer has created on this node, until
/// the node has seen that transfer end.
type IncomingVolumes = BTreeMap<String, (DeploymentName, u64)>;

pub(crate) struct VolumeLocks {
    node: NodeName,
    helpers: Arc<dyn VolumeHelpers>,
    file: PathBuf,
    incoming: Mutex<IncomingVolumes>,
    /// The uptime at which each lease expires.
    pub(crate) deadlines: Mutex<BTreeMap<String, Duration>>,
}

impl VolumeLocks {
    pub(crate) fn open(
        node: NodeName,
        data_dir: &Path,
        helpers: Arc<dyn VolumeHelpers>,
    ) -> io::Result<Self> {
        let file = data_dir.join(INCOMING);
        let incoming = match fs::read(&file) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => IncomingVolumes::new(),
            json => serde_json::from_slice(&json?)?,
        };
        Ok(Self {
            node,
            helpers,
            file,
            incoming: Mutex::new(incoming),
            deadlines: Mutex::default(),
        })
    }

    /// Returns true if no container may start on a volume now.
    pub(crate) fn is_locked(
        &self,
        state: &ClusterState,
        deployment: &DeploymentName,
        volume: &str,
    ) -> bool {
        state.volume_copies.is_locked(deployment, volume)
            || self.incoming.lock().contains_key(volume)
            || (leases(state, &self.node).contains_key(volume) && !self.has_lease(volume))
    }

    pub(crate) fn has_lease(&self, volume: &str) -> bool {
        let deadline = self.deadlines.lock().get(volume).copied();
        deadline.is_some_and(|at| self.helpers.uptime().is_ok_and(|now| now < at))
    }

    pub(crate) fn incoming(&self) -> IncomingVolumes {
        self.incoming.lock().clone()
    }

    /// Durably sets or clears the transfer that a volume belongs to.
    pub(crate) fn set_incoming(
        &self,
        volume: &str,
        transfer: Option<(DeploymentName, u64)>,
    ) -> io::Result<()> {
        let mut incoming = self.incoming.lock();
        let mut next = incoming.clone();
        next.remove(volume);
        next.extend(transfer.map(|it| (volume.to_owned(), it)));
        let partial = self.file.with_extension("partial");
        let mut file = File::create(&partial)?;
        file.write_all(&serde_json::to_vec(&next)?)?;
        file.sync_all()?;
        fs::rename(&partial, &self.file)?;
        File::open(self.file.with_file_name("."))?.sync_all()?;
        *incoming = next;
        Ok(())
    }
}
