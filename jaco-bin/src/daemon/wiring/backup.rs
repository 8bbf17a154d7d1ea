//! Connects the archive format, the stores and the raft log for backups and restores.

use std::fs::File;
use std::sync::Arc;

use jaco_adapters::backup::repositories::RepositoryDirectory;
use jaco_adapters::backup::s3::ObjectStore;
use jaco_adapters::backup::{self, Backup};
use jaco_adapters::blobs::ContentStore;
use jaco_adapters::raft::{self, Voter};
use jaco_core::cluster::ClusterState;
use jaco_core::cluster::backup::destination::{Bucket, Destination, SECRET_KEY};
use jaco_core::cluster::backup::{BackupMeta, RESTORE_TERM_OFFSET};
use jaco_core::error::Error;
use jaco_core::ports::container_runtime::Archive;
use jaco_core::ports::volume_copies::RepositoryFiles;
use jaco_core::ports::{BlobStore, Sealer};
use jaco_daemon::config::Config;
use jaco_daemon::identity::{self, StateKeys};
use jaco_daemon::ports::{BackupError, BackupMedia};

use super::cryptography::sealer;

/// Exports as encrypted tar archives, and stores in directories or buckets.
pub(super) struct TarBackups {
    pub(super) sealer: Arc<dyn Sealer>,
    pub(super) blobs: Arc<dyn BlobStore>,
}

impl TarBackups {
    fn bucket(&self, bucket: &Bucket) -> Result<ObjectStore, BackupError> {
        let key = self
            .sealer
            .open_text(SECRET_KEY, &bucket.secret_key_sealed)?;
        Ok(ObjectStore::new(bucket, &key)?)
    }
}

impl BackupMedia for TarBackups {
    fn repositories(
        &self,
        destination: &Destination,
    ) -> Result<Arc<dyn RepositoryFiles>, BackupError> {
        Ok(match destination {
            Destination::Directory(path) => Arc::new(RepositoryDirectory(path.into())),
            Destination::Bucket(bucket) => Arc::new(self.bucket(bucket)?),
        })
    }

    fn write(&self, meta: &BackupMeta, state: &ClusterState) -> Result<Box<dyn Archive>, Error> {
        backup::write(
            Arc::clone(&self.sealer),
            meta,
            state,
            Arc::clone(&self.blobs),
        )
    }
}

/// Opens a backup and verifies all of it.
///
/// # Errors
///
/// Returns `backup_invalid` if the backup is corrupt or cannot be decrypted.
pub(in crate::daemon) fn open_backup(file: File, state_keys: &StateKeys) -> Result<Backup, Error> {
    Backup::open(Box::new(file), Arc::new(sealer(state_keys)))
}

/// Writes the initial blobs and raft log of a restored cluster's only member.
///
/// # Errors
///
/// Fails if the data directory cannot be written.
pub(in crate::daemon) async fn seed_data_dir(
    config: &Config,
    state_keys: &StateKeys,
    backup: &Backup,
    state: ClusterState,
    voter: Voter<'_>,
) -> anyhow::Result<()> {
    let sealer = Arc::new(sealer(state_keys));
    let directory = config.data_dir.join(identity::CONTENTS_DIR);
    let contents = ContentStore::open(&directory, Arc::clone(&sealer) as _)?;
    for hash in backup.hashes() {
        contents.put(backup.content(hash)?.to_vec()).await?;
    }
    let directory = config.data_dir.join(identity::LOG_DIR);
    let term = backup.meta.term + RESTORE_TERM_OFFSET;
    raft::seed(&directory, sealer, state, term, voter).await?;
    Ok(())
}
