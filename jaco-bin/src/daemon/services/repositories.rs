//! The repositories that this node keeps for standby copies and for volumes that move here.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use jaco_core::id::DeploymentName;
use jaco_core::ports::volume_copies::{FileCall, RepositoryFiles};
use jaco_core::ports::{BackupStoreError, DataDisk};
use jaco_core::volumes::standby::{accepts_writes, keeps_repository};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::daemon::member::LocalMember;

/// Subdirectory of the data directory with a repository in `<deployment>/<volume>` for each volume.
pub(crate) const STANDBY_DIR: &str = "standby";
/// Subdirectory of [`STANDBY_DIR`] for a repository that is being deleted.
const REMOVED: &str = ".removed";
/// Minimum time since its last use before a repository is deleted, so that it does not disappear
/// between the end of a copy and its record.
const IDLE_TIME: Duration = Duration::from_secs(60);

pub(crate) struct NodeRepositories {
    pub(crate) member: LocalMember,
    pub(crate) directory: PathBuf,
    pub(crate) files: Arc<dyn RepositoryFiles>,
    pub(crate) disk: Arc<dyn DataDisk>,
    pub(crate) used_at: Mutex<BTreeMap<PathBuf, Instant>>,
}

impl NodeRepositories {
    /// Deletes the repositories that are no longer needed.
    pub(crate) async fn sweep(&self) -> io::Result<()> {
        let removed = self.directory.join(REMOVED);
        for (deployment, folder) in entries(&self.directory) {
            let deployment = DeploymentName::new(deployment);
            for (volume, path) in entries(&folder) {
                delete(&removed).await?;
                let (state, node) = (self.member.state(), &self.member.name);
                let mut used_at = self.used_at.lock();
                used_at.retain(|_, at| at.elapsed() < IDLE_TIME);
                if !used_at.contains_key(&path)
                    && !keeps_repository(&state, node, &deployment, &volume)
                {
                    // A repository must never be seen with some of its files missing.
                    std::fs::rename(&path, &removed)?;
                }
            }
        }
        delete(&removed).await
    }
}

fn entries(directory: &Path) -> Vec<(String, PathBuf)> {
    let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
    let named = entries.filter_map(|it| Some((it.file_name().into_string().ok()?, it.path())));
    named.filter(|(name, _)| name != REMOVED).collect()
}

async fn delete(path: &Path) -> io::Result<()> {
    match tokio::fs::remove_dir_all(path).await {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        done => done,
    }
}

#[async_trait]
impl RepositoryFiles for NodeRepositories {
    async fn call(&self, call: &FileCall, data: Vec<u8>) -> Result<Vec<u8>, BackupStoreError> {
        let (deployment, volume) = call.repository().ok_or(BackupStoreError::NotFound)?;
        let path = self.directory.join(deployment).join(volume);
        let config = path.join("config");
        self.used_at.lock().insert(path, Instant::now());
        let (state, node) = (self.member.state(), &self.member.name);
        let deployment = DeploymentName::new(deployment);
        let is_allowed = if call.is_change() {
            // Without its `config`, the repository was deleted after the writer opened it.
            let is_intact = config.exists() || call.path().is_some_and(|it| config.ends_with(it));
            is_intact && accepts_writes(&state, node, &deployment, volume)
        } else {
            keeps_repository(&state, node, &deployment, volume)
        };
        if !is_allowed {
            let reason = format!("{node} does not expect a copy of this volume");
            return Err(io::Error::other(reason).into());
        }
        if matches!(call, FileCall::Write(_)) {
            let room = self.disk.require_room(data.len() as u64);
            room.map_err(|error| io::Error::other(format!("the disk of {node}: {error}")))?;
        }
        self.files.call(call, data).await
    }
}
