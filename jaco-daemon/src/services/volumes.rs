//! Backs up, restores and removes the volumes of this node.
//!
//! No container starts on a volume that is being filled, or that a crash left partially filled.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::future::join_all;
use jaco_core::cluster::queries::volume_grants::is_granted;
use jaco_core::cluster::queries::volume_users::volume_users;
use jaco_core::cluster::volume_copies::CopyFinding;
use jaco_core::cluster::volumes::{VolumeAccess, VolumeId, VolumeSource};
use jaco_core::id::ReplicaId;
use jaco_core::manifest::spec::VolumeSpec;
use jaco_core::node::containers::unnamed_volumes;
use jaco_core::ports::RuntimeError;
use jaco_core::ports::container_runtime::Archive;
use jaco_core::ports::volume_copies::VolumeHelpers;
use jaco_core::ports::volume_store::{LocalVolume, NodeVolumes, VolumeStore};
use jaco_core::ports::volume_worker::{WorkerJob, tree_stream};
use jaco_core::volumes::OwnedVolume;
use jaco_core::volumes::ownership::adopted;
use jaco_core::volumes::places::mark_filled;
use jaco_core::volumes::presence::{assigned, is_news};
use tokio::sync::watch;
use tokio::time::Instant;

use super::bind_copies::NodeBinds;
use super::exports::{ExportSource, VolumeExport};
use super::pauses::Pauses;
use super::repositories::NodeRepositories;
use super::single_job::{self, PeekedArchive};
use super::snapshot_store::DeploymentRepositories;
use super::unnamed_volumes::NodeUnnamedVolumes;
use super::volume_presence::VolumePresence;
use crate::config::Config;
use crate::member::LocalMember;
use crate::ports::VolumePorts;

/// Subdirectory of the data directory with a marker file for each volume that is being filled.
const FILLING: &str = "filling";
/// Subdirectory of the data directory with a marker file for each container paused by a copy.
const PAUSED: &str = "paused";
/// Maximum time to wait for the log entry that grants access to a volume.
const GRANT_TIMEOUT: Duration = Duration::from_secs(5);
/// Delay before retrying a failed engine call.
const RETRY_AFTER: Duration = Duration::from_secs(5);
/// Maximum time that a removal waits for a volume to become unused.
const HELPER_TIMEOUT: Duration = Duration::from_secs(8);
const HELPER_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Manages the volumes of this node.
pub(crate) struct VolumeService {
    member: LocalMember,
    store: Arc<dyn VolumeStore>,
    unnamed: Arc<NodeUnnamedVolumes>,
    helpers: Arc<dyn VolumeHelpers>,
    pub(crate) presence: VolumePresence,
    pub(crate) binds: NodeBinds,
    filling: PathBuf,
    /// Volumes that are being filled or were left partially filled.
    unfinished: watch::Sender<BTreeSet<String>>,
    pub(crate) pauses: Arc<Pauses>,
    repositories: Arc<NodeRepositories>,
    /// True once the helper containers of an earlier daemon have been removed.
    is_clean: watch::Sender<bool>,
}

impl VolumeService {
    /// Creates the service and finds the volumes that a crash left partially filled.
    pub(crate) fn new(
        config: &Config,
        member: &LocalMember,
        ports: &VolumePorts,
        unnamed: Arc<NodeUnnamedVolumes>,
        presence: VolumePresence,
        binds: NodeBinds,
        repositories: Arc<NodeRepositories>,
    ) -> Self {
        let filling = config.data_dir.join(FILLING);
        let unfinished = member.files.list(&filling).into_iter();
        let pauses = Pauses::new(
            Arc::clone(&member.executor),
            Arc::clone(&member.files),
            Arc::clone(&ports.store),
            Arc::clone(&ports.guard),
            config.data_dir.join(PAUSED),
        );

        Self {
            member: member.clone(),
            store: Arc::clone(&ports.store),
            helpers: Arc::clone(&ports.helpers),
            binds,
            unnamed,
            presence,
            filling,
            unfinished: watch::Sender::new(unfinished.collect()),
            pauses,
            repositories,
            is_clean: watch::Sender::new(false),
        }
    }

    /// Cleans up after a crash: resumes paused containers and removes partially filled volumes.
    /// Containers that need one of these volumes wait until it is removed.
    pub(crate) async fn clean_up(&self) {
        tokio::join!(self.pauses.resume_stale(), self.remove_unfinished());
    }

    async fn remove_unfinished(&self) {
        let left = self.unfinished.borrow().clone();
        let _changes: Vec<_> = left
            .iter()
            .map(|name| self.presence.begin_change(name))
            .collect();

        while let Err(error) = self.store.close_all().await {
            tracing::debug!(subsystem = "runtime", %error, "failed to remove unfinished volume \
                copies");
            tokio::time::sleep(RETRY_AFTER).await;
        }
        self.is_clean.send_replace(true);

        join_all(left.iter().map(|name| self.discard(name))).await;
    }

    /// Removes a partially filled volume. No container starts on it until then.
    async fn discard(&self, name: &str) {
        while let Err(error) = self.store.remove_volume(name).await {
            tracing::warn!(subsystem = "runtime", volume = name, %error, "failed to remove \
                partially restored volume");
            tokio::time::sleep(RETRY_AFTER).await;
        }
        self.unnamed.forget(name);
        self.end_filling(name).await;
    }

    /// Returns the first of `volumes` that is being filled.
    pub(crate) fn first_unfinished(&self, volumes: &BTreeSet<String>) -> Option<String> {
        self.unfinished
            .borrow()
            .intersection(volumes)
            .next()
            .cloned()
    }

    /// Returns the replicas that are paused while their volume is copied.
    pub(crate) fn paused(&self) -> BTreeSet<ReplicaId> {
        self.pauses.shown()
    }

    /// Waits until a new helper container would not be taken for one of an earlier daemon.
    pub(crate) async fn cleaned_up(&self) {
        let _ = self
            .is_clean
            .subscribe()
            .wait_for(|is_clean| *is_clean)
            .await
            .is_ok();
    }

    /// Waits until a replica is not paused, and defers new pauses until the result is dropped.
    pub(super) async fn defer_pauses(&self, replica: &ReplicaId) -> impl Send + use<> {
        self.pauses.defer(replica).await
    }

    /// Returns true if a volume is empty. Creates it if it does not exist.
    pub(crate) async fn is_empty(
        &self,
        id: &OwnedVolume,
        volume: &VolumeSpec,
    ) -> Result<bool, RuntimeError> {
        self.presence.check_adoption(id).await?;
        self.store.is_empty(volume).await
    }

    /// Records that a transfer or an archive has replaced the data of a volume.
    pub(crate) fn mark_replaced(&self, id: &OwnedVolume) -> Result<(), RuntimeError> {
        self.presence.mark_replaced(id)
    }

    /// Resumes all containers that were paused by a copy.
    pub(crate) async fn end_pauses(&self) {
        self.pauses.end_all().await;
    }

    /// Reads a volume without a grant in the log.
    pub(crate) async fn export(
        &self,
        id: &VolumeId,
        live: bool,
    ) -> Result<Box<dyn Archive>, String> {
        let name = self.engine_name(id);
        if !self.belongs_to(id, &name).await? {
            return Err(VolumeError::Engine(RuntimeError::VolumeNotOwned(name)).into());
        }

        let is_lost = self.unnamed.is_lost(&name).await;
        if is_lost.map_err(VolumeError::Engine)? {
            return Err(VolumeError::Missing.into());
        }

        self.cleaned_up().await;
        let labels = self
            .store
            .labels(&name)
            .await
            .map_err(VolumeError::Engine)?;
        let volume = VolumeSpec {
            engine_name: name,
            labels: labels.unwrap_or_default(),
            ..VolumeSpec::default()
        };
        let source = if live || volume_users(&self.member.state(), id).is_empty() {
            ExportSource::Files(volume)
        } else {
            ExportSource::Volume(volume)
        };
        Ok(self.volume_export(id).start(source))
    }

    /// Reads a snapshot of a volume from the store.
    pub(crate) async fn export_backup(
        &self,
        id: &VolumeId,
        store: DeploymentRepositories,
        snapshot: String,
    ) -> Box<dyn Archive> {
        self.cleaned_up().await;

        let source = ExportSource::Backup { store, snapshot };
        self.volume_export(id).start(source)
    }

    fn volume_export(&self, id: &VolumeId) -> VolumeExport {
        VolumeExport {
            member: self.member.clone(),
            helpers: Arc::clone(&self.helpers),
            repositories: Arc::clone(&self.repositories),
            pauses: Arc::clone(&self.pauses),
            id: id.clone(),
        }
    }

    /// Waits until this node's state shows that `access` to the volume was granted.
    async fn grant(&self, id: &VolumeId, access: VolumeAccess) -> Result<(), VolumeError> {
        let granted = self.member.until(|state| is_granted(state, id, access));
        let granted = tokio::time::timeout(GRANT_TIMEOUT, granted).await;
        granted.map_err(|_| VolumeError::NotGranted)
    }

    /// Returns the Docker name of a volume, which differs from that in a command for one without a
    /// name, and for a bind that the node has yet to report.
    fn engine_name(&self, id: &VolumeId) -> String {
        let state = self.member.state();
        let owned = (id.deployment.clone(), id.volume.clone());

        self.binds
            .record
            .read(|record| {
                Some(
                    record
                        .unverified(&state, &id.node, &owned)?
                        .volume
                        .engine_name
                        .clone(),
                )
            })
            .or_else(|| self.unnamed.record().engine_name_of(id))
            .unwrap_or_else(|| id.recorded(&state).volume)
    }

    /// Checks that this node's volumes exist, and reports the names that the state lacks.
    pub(crate) async fn check_all(&self) -> Result<(), RuntimeError> {
        let node = &self.member.name;

        for id in assigned(&self.member.state(), node) {
            let state = self.member.state();
            let Some(volume) = state.volume(&id.0, &id.1) else {
                continue;
            };
            let name = match volume.source {
                VolumeSource::Unnamed => {
                    self.unnamed.record().sole(&state, node, &id.0, &volume.key)
                }
                _ => Some(
                    self.binds
                        .locate(&id)?
                        .map_or_else(|| id.1.clone(), |found| found.engine_name),
                ),
            };

            if let Some(name) = name
                && is_news(&state, node, &id, &name)
                && self.store.labels(&name).await?.is_some()
            {
                self.member
                    .report_finding(&id, &CopyFinding::Located(name))
                    .await;
            }
        }
        self.presence.check_all().await
    }

    /// Unpacks a tar archive or the stream of an import.
    async fn unpack(
        &self,
        volume: &VolumeSpec,
        archive: Box<dyn Archive>,
    ) -> Result<(), RuntimeError> {
        let archive = PeekedArchive::new(archive, tree_stream::MAGIC.len())
            .await
            .map(Box::new)
            .map_err(RuntimeError::Refused)?;

        if archive.start.starts_with(tree_stream::MAGIC) {
            single_job::run(&*self.helpers, volume, WorkerJob::Import, Some(archive)).await
        } else {
            self.store.fill(&volume.engine_name, archive).await
        }
    }

    /// Returns true if the Docker volume `name` exists, and belongs to the deployment of `id`.
    async fn belongs_to(&self, id: &VolumeId, name: &str) -> Result<bool, VolumeError> {
        // The node's own record has mapped the key to its name.
        if name != id.volume {
            return Ok(true);
        }

        let owned = (id.deployment.clone(), name.to_owned());
        self.presence
            .is_owned(&owned)
            .await
            .map_err(VolumeError::Engine)
    }

    /// Opens a volume to containers. A marker that came back after a power loss would have
    /// the volume removed, with all that they have written.
    async fn end_filling(&self, name: &str) {
        let marker = self.filling.join(name);
        let is_marked = self.member.files.exists(&marker);
        while is_marked && let Err(error) = self.member.files.remove_durably(&marker) {
            tracing::warn!(subsystem = "runtime", volume = name, %error, "failed to unmark volume");
            tokio::time::sleep(RETRY_AFTER).await;
        }

        self.unfinished.send_modify(|unfinished| {
            unfinished.remove(name);
        });
    }

    /// Checks that a volume is empty and marks it as being filled.
    async fn begin_filling(
        &self,
        id: &OwnedVolume,
        volume: &VolumeSpec,
    ) -> Result<(), VolumeError> {
        if !self
            .is_empty(id, volume)
            .await
            .map_err(VolumeError::Engine)?
        {
            return Err(VolumeError::NotEmpty);
        }

        // A marked volume is removed after a crash. That is safe because it was empty.
        let files = &self.member.files;
        files
            .create_directory(&self.filling)
            .and_then(|()| files.sync_parent(&self.filling))
            .and_then(|()| files.write(&self.filling.join(&volume.engine_name), &[]))
            .and_then(|()| files.sync(&self.filling))
            .map_err(VolumeError::Marker)
    }
}

/// The reason why an operation on a volume failed.
#[derive(Debug, thiserror::Error)]
enum VolumeError {
    #[error("access to this volume has not been granted")]
    NotGranted,
    #[error("the volume is not empty: remove it first")]
    NotEmpty,
    #[error("the volume is missing in Docker; mount its disk again, or remove the volume")]
    Missing,
    #[error("the request is for a different volume")]
    WrongVolume,
    #[error("the volume is already being restored")]
    Busy,
    #[error("cannot mark the volume as being restored: {0}")]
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
    async fn labels(&self, id: &VolumeId) -> Result<Option<BTreeMap<String, String>>, String> {
        let labels = self.store.labels(&id.volume).await;

        Ok(labels.map_err(VolumeError::Engine)?)
    }

    async fn list(&self) -> Result<Vec<LocalVolume>, String> {
        // A restore that has just been committed changes which volumes are the cluster's.
        if self.member.state().deployments.is_empty() {
            let _ = self.member.consensus.catch_up().await;
        }

        let mut volumes = self
            .presence
            .list_complete()
            .await
            .map_err(VolumeError::Engine)?;

        // An interrupted import must not count as data.
        volumes.retain(|volume| !self.unfinished.borrow().contains(&volume.name));

        let unlabelled = self.store.unlabelled().await.map_err(VolumeError::Engine)?;
        let state = self.member.consensus.snapshot();
        volumes.extend(
            unlabelled
                .iter()
                .filter_map(|name| adopted(&state, &self.member.name, name)),
        );

        let unlisted = self.unnamed.unlisted(&state, &volumes).await;
        volumes.extend(unlisted.map_err(VolumeError::Engine)?);

        let unnamed = self.unnamed.record();
        for volume in &mut volumes {
            if let Some(key) = unnamed.listed_key(&volume.name) {
                volume.key = key;
            }
        }

        volumes.extend(
            self.binds
                .record
                .read(|record| record.unlisted(&state, &self.member.name)),
        );
        Ok(volumes)
    }

    async fn read(&self, id: &VolumeId, live: bool) -> Result<Box<dyn Archive>, String> {
        self.grant(id, VolumeAccess::Backup).await?;
        self.export(id, live).await
    }

    async fn fill(
        &self,
        id: &VolumeId,
        volume: &VolumeSpec,
        archive: Box<dyn Archive>,
    ) -> Result<(), String> {
        self.grant(id, VolumeAccess::Restore).await?;
        let name = &volume.engine_name;
        let imported = unnamed_volumes::imported(id, volume);
        if *name != id.volume && imported.is_none() {
            return Err(VolumeError::WrongVolume.into());
        }

        self.cleaned_up().await;
        let is_first = |unfinished: &mut BTreeSet<String>| unfinished.insert(name.to_owned());
        if !self.unfinished.send_if_modified(is_first) {
            return Err(VolumeError::Busy.into());
        }

        let owned = (id.deployment.clone(), name.clone());
        let mut marked = volume.clone();
        mark_filled(&mut marked, self.member.consensus.snapshot().index);

        let _change = self.presence.begin_change(name);
        if let Err(reason) = self.begin_filling(&owned, &marked).await {
            self.end_filling(name).await;
            return Err(reason.into());
        }

        let filled = async {
            self.unpack(volume, archive).await?;
            self.mark_replaced(&owned)?;
            imported.map_or(Ok(()), |found| {
                self.unnamed.add(&self.member.state(), &found)
            })
        }
        .await;
        match &filled {
            Ok(()) => self.end_filling(name).await,
            Err(_) => {
                let _removal = self.presence.begin_removal(&owned);
                self.discard(name).await;
            }
        }
        Ok(filled.map_err(VolumeError::Engine)?)
    }

    async fn remove(&self, id: &VolumeId) -> Result<(), String> {
        self.grant(id, VolumeAccess::Remove).await?;
        let name = self.engine_name(id);
        let owned = (id.deployment.clone(), name.clone());
        let removal = self.presence.begin_removal(&owned);
        let _removal = removal.map_err(VolumeError::Engine)?;

        // For the volume of another owner, only the caller's record of it is dropped.
        if self.belongs_to(id, &name).await? {
            // A helper may be reading the volume's mark, and Docker refuses until it has ended.
            let deadline = Instant::now() + HELPER_TIMEOUT;
            while let Err(error) = self.store.remove_volume(&name).await {
                if !matches!(error, RuntimeError::Refused(_)) || Instant::now() > deadline {
                    return Err(VolumeError::Engine(error).into());
                }
                tokio::time::sleep(HELPER_POLL_INTERVAL).await;
            }
        }
        if name != id.volume
            || self
                .presence
                .is_absent(&owned)
                .await
                .map_err(VolumeError::Engine)?
        {
            self.unnamed.forget(&name);
            self.binds.forget(&name).map_err(VolumeError::Engine)?;
        }
        Ok(())
    }
}
