//! The repositories that this node keeps for standby copies, exports and volumes that move here.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use jaco_core::cluster::ClusterState;
use jaco_core::cluster::volume_copies::{CopyFinding, CopyKind};
use jaco_core::hash::sha256_hex;
use jaco_core::id::DeploymentName;
use jaco_core::node::health::host::{standby_reserve, temporary_reserve};
use jaco_core::ports::volume_copies::{FileCall, FileListing, RepositoryFiles};
use jaco_core::ports::{BackupStoreError, DataDisk};
use jaco_core::volumes::OwnedVolume;
use jaco_core::volumes::standby::{accepts_writes, is_repairable, is_spare, keeps_repository};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::member::LocalMember;

/// Subdirectory of [`STANDBY_DIR`] for a repository that is being deleted.
const REMOVED: &str = ".removed";
/// The folder for the repositories of exports. No deployment has a name in upper case.
pub(super) const EXPORTS: &str = "EXPORT";
/// Minimum time since its last use before a repository is deleted, so that it does not disappear
/// between the end of a copy and its record.
const IDLE_TIME: Duration = Duration::from_secs(60);

pub(crate) struct NodeRepositories {
    pub(crate) member: LocalMember,
    pub(crate) directory: PathBuf,
    pub(crate) files: Arc<dyn RepositoryFiles>,
    pub(crate) disk: Arc<dyn DataDisk>,
    pub(crate) used_at: Mutex<BTreeMap<PathBuf, Instant>>,
    /// The number of exports so far. Each one in progress holds a reference.
    pub(crate) exports: Arc<AtomicU64>,
}

/// The claim of an export on its repository in [`EXPORTS`].
pub(super) struct ExportFolder {
    pub(super) name: String,
    _claim: Arc<AtomicU64>,
}

impl NodeRepositories {
    /// Reserves a repository. Each export has its own, so that a slow download delays no other.
    pub(super) fn export_folder(&self) -> ExportFolder {
        ExportFolder {
            name: self.exports.fetch_add(1, Ordering::Relaxed).to_string(),
            _claim: Arc::clone(&self.exports),
        }
    }

    pub(super) async fn end_export(&self, folder: ExportFolder) {
        // The sweep tries again.
        let path = self.directory.join(EXPORTS).join(&folder.name);
        let _ = self.delete(&path).await;
    }

    fn is_exporting(&self, deployment: &DeploymentName) -> bool {
        deployment.as_str() == EXPORTS && Arc::strong_count(&self.exports) > 1
    }

    /// Deletes the repositories that are no longer needed.
    pub(crate) async fn sweep(&self) -> io::Result<()> {
        let removed = self.directory.join(REMOVED);
        for (deployment, folder) in self.entries(&self.directory) {
            let deployment = DeploymentName::new(deployment);
            for (volume, path) in self.entries(&folder) {
                self.delete(&removed).await?;

                let state = self.member.state();
                let node = &self.member.name;
                let mut used_at = self.used_at.lock();
                used_at.retain(|_, at| at.elapsed() < IDLE_TIME);
                if !used_at.contains_key(&path)
                    && !self.is_exporting(&deployment)
                    && !keeps_repository(&state, node, &deployment, &volume)
                {
                    // A repository must never be seen with some of its files missing.
                    self.member.files.rename(&path, &removed)?;
                }
            }
        }

        self.delete(&removed).await
    }

    /// Reports the standby copies that have vanished from this node, so that they are sent again.
    pub(crate) async fn report_missing(&self) {
        let member = &self.member;
        let state = member.state();
        let mut missing = Vec::new();

        for (deployment, records) in &state.volume_copies.records {
            let folder = self.directory.join(deployment.as_str());
            for (volume, record) in records {
                let id = (deployment.clone(), volume.clone());
                if is_repairable(&state, &member.name, &id)
                    && !record.failures.contains_key(&CopyKind::Standby)
                    && !member.files.exists(&folder.join(volume).join("config"))
                {
                    missing.push(id);
                }
            }
        }

        for id in &missing {
            member
                .report_finding(id, &CopyFinding::StandbyDamaged)
                .await;
        }
    }

    /// Deletes the repositories of a node that is removed, given the last state before that. One
    /// that may be the only copy of its volume stays.
    pub(crate) async fn leave(&self, state: Option<&ClusterState>) {
        for (deployment, folder) in self.entries(&self.directory) {
            let deployment = DeploymentName::new(deployment);
            for (volume, path) in self.entries(&folder) {
                let id = (deployment.clone(), volume);
                let is_spare = state.is_some_and(|state| is_spare(state, &self.member.name, &id));

                if !is_spare || self.delete(&path).await.is_err() {
                    tracing::warn!(subsystem = "runtime", path = %path.display(),
                        "a standby copy remains on this host");
                }
            }
        }
    }

    /// Checks the files of all standby copies. Removes damaged ones, which the next copy replaces.
    /// Returns the sizes of the files.
    pub(crate) async fn scrub(&self) -> Vec<u64> {
        let mut sizes = Vec::new();
        for (deployment, folder) in self.entries(&self.directory) {
            for (volume, _) in self.entries(&folder) {
                let id = (DeploymentName::new(&deployment), volume);
                match self.scrub_repository(&id).await {
                    Ok(checked) => sizes.extend(checked),
                    Err(error) => tracing::warn!(subsystem = "runtime", volume = id.1, %error,
                        "failed to check standby copy"),
                }
            }
        }
        sizes
    }

    async fn scrub_repository(&self, id: &OwnedVolume) -> Result<Vec<u64>, BackupStoreError> {
        let member = &self.member;
        let (paths, sizes): (Vec<_>, Vec<_>) = self.hashed_files(id).await?.into_iter().unzip();
        let mut is_damaged = false;

        for path in paths {
            // Even a damaged file is worth keeping once its source is gone.
            if self.is_damaged(&path).await && is_repairable(&member.state(), &member.name, id) {
                tracing::warn!(
                    subsystem = "runtime",
                    path,
                    "removing damaged file of standby copy"
                );
                self.files.call(&FileCall::Remove(path), Vec::new()).await?;
                is_damaged = true;
            }
        }

        if is_damaged {
            member
                .report_finding(id, &CopyFinding::StandbyDamaged)
                .await;
        }
        Ok(sizes)
    }

    /// Returns the paths and sizes of a repository's files that are named after their hash.
    async fn hashed_files(
        &self,
        (deployment, volume): &OwnedVolume,
    ) -> Result<FileListing, BackupStoreError> {
        let mut paths = Vec::new();
        for folder in ["snapshots", "index", "data"] {
            let root = format!("{deployment}/{volume}/{folder}");
            let listed = self
                .files
                .call(&FileCall::List(root.clone()), Vec::new())
                .await?;
            let listing: FileListing = serde_json::from_slice(&listed).map_err(io::Error::from)?;

            paths.extend(listing.iter().map(|(name, size)| match folder {
                "data" => (format!("{root}/{name:.2}/{name}"), *size),
                _ => (format!("{root}/{name}"), *size),
            }));
        }
        Ok(paths)
    }

    async fn is_damaged(&self, path: &str) -> bool {
        let read = FileCall::Read(path.to_owned(), None);
        match self.files.call(&read, Vec::new()).await {
            Ok(bytes) => {
                let hashed = self
                    .member
                    .executor
                    .unblock(move || sha256_hex(&bytes))
                    .await;
                hashed.is_ok_and(|hash| !path.ends_with(&hash))
            }
            // Other errors are about the daemon, or about a file that a newer copy has replaced.
            Err(BackupStoreError::Io(error)) => error.raw_os_error() == Some(libc::EIO),
            Err(_) => false,
        }
    }

    fn entries(&self, directory: &Path) -> Vec<(String, PathBuf)> {
        let names = self.member.files.list(directory).into_iter();
        names
            .filter(|name| name != REMOVED)
            .map(|name| (name.clone(), directory.join(name)))
            .collect()
    }

    async fn delete(&self, path: &Path) -> io::Result<()> {
        let files = Arc::clone(&self.member.files);
        let path = path.to_owned();
        let removed = self
            .member
            .executor
            .unblock(move || files.remove(&path))
            .await;
        removed.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }

    /// Fails unless the disk has room for a file, in addition to its reserve.
    fn require_room(&self, bytes: u64, is_temporary: bool) -> io::Result<()> {
        let reserve = self.disk.usage().map_or(0, |disk| {
            if is_temporary {
                temporary_reserve(disk)
            } else {
                standby_reserve(disk)
            }
        });

        self.disk.require_room(bytes + reserve).map_err(|error| {
            let node = &self.member.name;
            let reason = match error.kind() {
                io::ErrorKind::StorageFull => format!(
                    "{node} has no room for the copy, which must leave {} MB of its disk free",
                    reserve / 1_000_000
                ),
                _ => format!("the disk of {node}: {error}"),
            };
            io::Error::new(error.kind(), reason)
        })
    }
}

#[async_trait]
impl RepositoryFiles for NodeRepositories {
    async fn call(&self, call: &FileCall, data: Vec<u8>) -> Result<Vec<u8>, BackupStoreError> {
        let (deployment, volume) = call.repository().ok_or(BackupStoreError::NotFound)?;
        let path = self.directory.join(deployment).join(volume);
        let config = path.join("config");
        self.used_at.lock().insert(path, Instant::now());

        let state = self.member.state();
        let node = &self.member.name;
        let deployment = DeploymentName::new(deployment);
        let is_allowed = if self.is_exporting(&deployment) {
            true
        } else if call.is_change() {
            // Without its `config`, the repository was deleted after the writer opened it.
            let is_intact = self.member.files.exists(&config)
                || call.path().is_some_and(|path| config.ends_with(path));
            is_intact && accepts_writes(&state, node, &deployment, volume)
        } else {
            keeps_repository(&state, node, &deployment, volume)
        };
        if !is_allowed {
            let reason = format!("{node} does not expect a copy of this volume");
            return Err(io::Error::other(reason).into());
        }

        if matches!(call, FileCall::Write(_)) {
            let is_move = state.volume_copies.transfer(&deployment, volume).is_some();
            self.require_room(data.len() as u64, is_move || self.is_exporting(&deployment))?;
        }

        self.files.call(call, data).await
    }
}
