//! The volumes of this node: copies them out, fills and removes them.
//!
//! No container starts on a volume that is being filled, nor on what is left of it after a crash.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::future::join_all;
use jaco_core::cluster::apply::{is_granted, volume_users};
use jaco_core::cluster::volumes::{VolumeAccess, VolumeId};
use jaco_core::id::{ClusterId, NodeName, ReplicaId};
use jaco_core::manifest::spec::VolumeSpec;
use jaco_core::ports::container_runtime::Archive;
use jaco_core::ports::volume_store::{LocalVolume, NodeVolumes, VolumeStore};
use jaco_core::ports::{Consensus, RuntimeError};
use jaco_core::volumes::ownership::adopted;
use tokio::sync::watch;

use super::pauses::{MAX_STALL, Pauses, while_paused};
use super::unnamed_volumes::NodeUnnamedVolumes;
use crate::daemon::config::Config;

/// The directory of the data directory with a file for each volume that is being filled.
const FILLING: &str = "filling";
/// The directory of the data directory with a file for each container that a copy has paused.
const PAUSED: &str = "paused";
/// How long this node waits for the entry that lets somebody have a volume.
const GRANT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long it waits before it asks its engine again.
const RETRY_AFTER: Duration = Duration::from_secs(5);

/// The volumes of this node.
pub(crate) struct VolumeService {
    cluster: ClusterId,
    node: NodeName,
    consensus: Arc<dyn Consensus>,
    store: Arc<dyn VolumeStore>,
    unnamed: Arc<NodeUnnamedVolumes>,
    filling: PathBuf,
    /// The volumes that are not whole.
    unfinished: watch::Sender<BTreeSet<String>>,
    pauses: Arc<Pauses>,
}

impl VolumeService {
    /// Finds out which volumes a crash has left half filled.
    pub(crate) fn new(
        config: &Config,
        cluster: ClusterId,
        consensus: Arc<dyn Consensus>,
        store: Arc<dyn VolumeStore>,
        unnamed: Arc<NodeUnnamedVolumes>,
    ) -> Self {
        let filling = config.data_dir.join(FILLING);
        let left = std::fs::read_dir(&filling).into_iter().flatten();
        let names = left.flatten().map(|entry| entry.file_name());
        let unfinished = names.filter_map(|name| name.into_string().ok());
        let pauses = Pauses::new(Arc::clone(&store), config.data_dir.join(PAUSED));
        Self {
            cluster,
            node: NodeName::new(&config.hostname),
            consensus,
            store,
            unnamed,
            filling,
            unfinished: watch::Sender::new(unfinished.collect()),
            pauses,
        }
    }

    /// Removes what a crash has left. Containers that need one of those volumes wait for it.
    pub(crate) async fn clean_up(&self) {
        tokio::join!(self.pauses.continue_left(), self.remove_left());
    }

    async fn remove_left(&self) {
        let left = self.unfinished.borrow().clone();
        while let Err(error) = self.store.close_all().await {
            tracing::debug!(subsystem = "runtime", %error, "clean up copies of volumes");
            tokio::time::sleep(RETRY_AFTER).await;
        }
        join_all(left.iter().map(|name| self.discard(name))).await;
    }

    /// Removes a volume that was filled in part. Until it is gone, no container starts on it.
    async fn discard(&self, name: &str) {
        while let Err(error) = self.store.remove_volume(name).await {
            tracing::warn!(subsystem = "runtime", volume = name, %error, "remove half a volume");
            tokio::time::sleep(RETRY_AFTER).await;
        }
        self.end_filling(name);
    }

    /// The first of these volumes that is being filled.
    pub(crate) fn first_unfinished(&self, volumes: &BTreeSet<String>) -> Option<String> {
        self.unfinished
            .borrow()
            .intersection(volumes)
            .next()
            .cloned()
    }

    /// Waits until all of these volumes are whole.
    pub(crate) async fn wait_for(&self, volumes: BTreeSet<String>) {
        let mut unfinished = self.unfinished.subscribe();
        // The sender lives as long as the member.
        let are_whole = unfinished.wait_for(|it| it.is_disjoint(&volumes));
        let _ = are_whole.await.is_ok();
    }

    /// The replicas that are paused while their volume is copied.
    pub(crate) fn paused(&self) -> BTreeSet<ReplicaId> {
        self.pauses.shown()
    }

    /// Continues the containers that copies have paused.
    pub(crate) async fn end_pauses(&self) {
        self.pauses.end_all().await;
    }

    /// Waits until the log of this node lets somebody do this.
    async fn grant(&self, id: &VolumeId, access: VolumeAccess) -> Result<(), VolumeError> {
        let granted = async {
            loop {
                let state = self.consensus.snapshot();
                if is_granted(&state, id, access) {
                    return;
                }
                self.consensus.applied_after(state.index).await;
            }
        };
        let granted = tokio::time::timeout(GRANT_TIMEOUT, granted).await;
        granted.map_err(|_| VolumeError::NotGranted)
    }

    fn end_filling(&self, name: &str) {
        let _ = std::fs::remove_file(self.filling.join(name));
        self.unfinished.send_modify(|it| {
            it.remove(name);
        });
    }

    /// Makes sure that a volume has nothing in it, and notes that it is about to change.
    async fn begin_filling(&self, volume: &VolumeSpec) -> Result<(), VolumeError> {
        if !self
            .store
            .is_empty(volume)
            .await
            .map_err(VolumeError::Engine)?
        {
            return Err(VolumeError::NotEmpty);
        }
        // After a crash, a volume that is noted here is removed: it had nothing in it.
        let noted = std::fs::create_dir_all(&self.filling)
            .and_then(|()| std::fs::write(self.filling.join(&volume.engine_name), ""));
        noted.map_err(VolumeError::Marker)
    }
}

/// The reason why an operation on a volume failed.
#[derive(Debug, thiserror::Error)]
enum VolumeError {
    #[error("access to this volume has not been granted")]
    NotGranted,
    #[error("it has data already: remove it first")]
    NotEmpty,
    #[error("it was given another volume")]
    WrongVolume,
    #[error("it is being filled already")]
    Busy,
    #[error("note that it is being filled: {0}")]
    Marker(std::io::Error),
    #[error(transparent)]
    Engine(RuntimeError),
}

/// [`NodeVolumes`] returns text, because its errors are sent to other members.
impl From<VolumeError> for String {
    fn from(error: VolumeError) -> Self {
        error.to_string()
    }
}

#[async_trait]
impl NodeVolumes for VolumeService {
    async fn list(&self) -> Result<Vec<LocalVolume>, String> {
        let mut volumes = self
            .store
            .list(&self.cluster)
            .await
            .map_err(VolumeError::Engine)?;
        let unlabelled = self.store.unlabelled().await.map_err(VolumeError::Engine)?;
        let state = self.consensus.snapshot();
        volumes.extend(
            unlabelled
                .iter()
                .filter_map(|name| adopted(&state, &self.node, name)),
        );
        volumes.extend(self.unnamed.adopted());
        Ok(volumes)
    }

    async fn read(&self, id: &VolumeId, live: bool) -> Result<Box<dyn Archive>, String> {
        self.grant(id, VolumeAccess::Backup).await?;
        let name = self.unnamed.engine_name(id);
        let state = self.consensus.snapshot();
        let users: Vec<ReplicaId> = if live {
            Vec::new()
        } else {
            volume_users(&state, id).into_iter().cloned().collect()
        };
        if users.is_empty() {
            return Ok(self.store.read(&name).await.map_err(VolumeError::Engine)?);
        }
        let paused = self.pauses.begin(users).await;
        let archive = self.store.read(&name).await.map_err(VolumeError::Engine)?;
        Ok(while_paused(archive, paused, MAX_STALL))
    }

    async fn fill(
        &self,
        id: &VolumeId,
        volume: &VolumeSpec,
        archive: Box<dyn Archive>,
    ) -> Result<(), String> {
        self.grant(id, VolumeAccess::Restore).await?;
        let name = &volume.engine_name;
        if *name != id.volume {
            return Err(VolumeError::WrongVolume.into());
        }
        let is_first = |it: &mut BTreeSet<String>| it.insert(name.to_owned());
        if !self.unfinished.send_if_modified(is_first) {
            return Err(VolumeError::Busy.into());
        }
        if let Err(reason) = self.begin_filling(volume).await {
            self.end_filling(name);
            return Err(reason.into());
        }
        let filled = self.store.fill(name, archive).await;
        match &filled {
            Ok(()) => self.end_filling(name),
            Err(_) => self.discard(name).await,
        }
        Ok(filled.map_err(VolumeError::Engine)?)
    }

    async fn remove(&self, id: &VolumeId) -> Result<(), String> {
        self.grant(id, VolumeAccess::Remove).await?;
        let name = self.unnamed.engine_name(id);
        self.store
            .remove_volume(&name)
            .await
            .map_err(VolumeError::Engine)?;
        self.unnamed.forget(&name);
        Ok(())
    }
}
