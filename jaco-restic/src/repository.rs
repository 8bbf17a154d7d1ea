//! Runs the steps of a worker on the repository of one volume.

use std::path::PathBuf;
use std::sync::Arc;

use bytesize::ByteSize;
use jaco_core::cluster::volume_copies::VolumeSnapshot;
use jaco_core::ports::volume_copies::{WorkerReply, WorkerRequest, WorkerStep};
use jaco_core::time::Timestamp;
use rustic_core::jiff::tz::TimeZone;
use rustic_core::repofile::{KeyId, MasterKey, SnapshotFile, SnapshotId};
use rustic_core::{
    BackupOptions, ConfigOptions, Credentials, KeyOptions, LimitOption, OpenStatus, PruneOptions,
    Repository, RepositoryBackends, RepositoryOptions, jiff,
};
use sha2::{Digest, Sha256};

use crate::backend::{FileCalls, StagingBackend};
use crate::restore::SnapshotTree;
use crate::source::{DEPLOYMENT, VOLUME, VolumeSource};
use crate::{AnyResult, warnings};

/// The tag of a snapshot that holds the data that a restore replaced.
const REPLACED: &str = "replaced";
/// The name of the metadata cache, next to the directories of the volumes.
const CACHE: &str = ".cache";
/// The size of the files that hold the data. It bounds the memory of the worker and the daemon.
const PACK_SIZE: ByteSize = ByteSize::mib(8);
/// The limits and the mask of a chunk's size. They are a quarter of restic's, since databases
/// change single pages of large files.
const CHUNK_SIZES: [ByteSize; 3] = [ByteSize::kib(128), ByteSize::kib(256), ByteSize::mib(2)];
/// The share of unused data that a repository may have before its files are rewritten, in percent.
const MAX_UNUSED: u64 = 15;

pub(crate) struct VolumeRepository {
    backend: Arc<StagingBackend>,
    password: String,
    is_shared: bool,
    /// The directory below which the volume is mounted.
    directory: PathBuf,
    /// The newest snapshot that has not been published.
    prepared: Option<SnapshotFile>,
    /// The bytes that the prepared snapshots have added.
    added_bytes: u64,
}

impl VolumeRepository {
    pub(crate) fn new(files: Arc<dyn FileCalls>, of: &WorkerRequest, directory: PathBuf) -> Self {
        let root = format!("{}/{}", of.deployment, of.volume);
        Self {
            backend: Arc::new(StagingBackend::new(files, root)),
            password: of.password.clone(),
            is_shared: of.is_shared,
            directory,
            prepared: None,
            added_bytes: 0,
        }
    }

    pub(crate) fn run(&mut self, step: &WorkerStep) -> AnyResult<WorkerReply> {
        drop(warnings::check());
        let mut reply = WorkerReply::default();
        match step {
            WorkerStep::Capture {
                is_still,
                at,
                origin,
                is_replaced,
                deployment,
            } => {
                let time = jiff::Timestamp::from_millisecond(i64::try_from(at.0)?)?;
                let mut snapshot = SnapshotFile {
                    time: time.to_zoned(TimeZone::UTC),
                    hostname: origin.clone(),
                    ..SnapshotFile::default()
                };
                if *is_replaced {
                    snapshot.tags.add(REPLACED.to_owned());
                }
                self.capture(snapshot, deployment.clone(), *is_still)?;
            }
            WorkerStep::Commit => reply.snapshots.push(self.commit()?),
            WorkerStep::List if self.closed()?.config_id()?.is_none() => {}
            WorkerStep::List => {
                let snapshots = self.open()?.get_all_snapshots()?;
                reply.snapshots.extend(snapshots.iter().map(described));
                reply.snapshots.sort_by_key(|it| it.at);
            }
            WorkerStep::Forget(ids) => self.forget(ids)?,
            WorkerStep::Restore { id, trusts_times } => {
                self.tree(id)?.restore(&self.directory, *trusts_times)?;
            }
            WorkerStep::Compare(id) => self.tree(id)?.compare(&self.directory)?,
            WorkerStep::Deployment(id) => {
                let repository = self.open()?.to_indexed()?;
                let path = format!("{id}:{DEPLOYMENT}");
                let node = repository.node_from_snapshot_path(&path, |_| true)?;
                let mut text = Vec::new();
                repository.dump(&node, &mut text)?;
                reply.deployment = String::from_utf8(text)?;
            }
        }
        Ok(reply)
    }

    fn closed(&self) -> AnyResult<Repository<()>> {
        let backends = RepositoryBackends::new(Arc::clone(&self.backend) as _, None);
        // The cache of the first capture shortens the second, for which containers are paused.
        let options = RepositoryOptions::default().cache_dir(self.directory.with_file_name(CACHE));
        Ok(Repository::new(&options, &backends)?)
    }

    /// Derives the repository's key from the password. That is a random value, so the slow
    /// derivation with which restic opens the same key is not needed here.
    fn credentials(&self) -> Credentials {
        let part = |name: &str| Sha256::digest(format!("jaco {name} {}", self.password)).to_vec();
        let mut key = MasterKey::default();
        let mut mac = part("mac");
        key.mac.r = mac.split_off(16);
        (key.mac.k, key.encrypt) = (mac, part("encrypt"));
        Credentials::Masterkey(key)
    }

    fn open(&self) -> AnyResult<Repository<OpenStatus>> {
        let closed = self.closed()?;
        if closed.config_id()?.is_none() {
            return Err("this node does not see the backups; is the store mounted on it?".into());
        }
        closed.open(&self.credentials()).map_err(|_| {
            "cannot decrypt the backups; set their password with `jaco volume store \
             --password-file`"
                .into()
        })
    }

    fn open_or_create(&self) -> AnyResult<Repository<OpenStatus>> {
        let closed = self.closed()?;
        let repository = if closed.config_id()?.is_some() {
            self.open()?
        } else {
            let [min, mask, max] = CHUNK_SIZES;
            let options = ConfigOptions::default()
                .set_chunk_min_size(min)
                .set_chunk_size(mask)
                .set_chunk_max_size(max)
                .set_datapack_size(PACK_SIZE)
                .set_datapack_growfactor(0_u32)
                .set_treepack_size(PACK_SIZE)
                .set_treepack_growfactor(0_u32);
            closed.init(&self.credentials(), &KeyOptions::default(), &options)?
        };
        if self.is_shared && repository.list::<KeyId>()?.next().is_none() {
            repository.add_key(&self.password, &KeyOptions::default())?;
        }
        Ok(repository)
    }

    fn tree(&self, id: &str) -> AnyResult<SnapshotTree> {
        SnapshotTree::new(self.open()?.to_indexed()?, id)
    }

    fn capture(
        &mut self,
        snapshot: SnapshotFile,
        deployment: Option<String>,
        is_still: bool,
    ) -> AnyResult<()> {
        let repository = self.open_or_create()?.to_indexed_ids()?;
        let mut options = BackupOptions::default().no_scan(true);
        let parent = self.prepared.take();
        let parent = parent.map(|it| it.id.to_hex().as_str().to_owned());
        options.parent_opts.parents.extend(parent);
        let source = VolumeSource::new(&self.directory, deployment)?;
        let snapshot = repository.archive(&options, &source, snapshot, &[VOLUME.into()])?;
        self.added_bytes += described(&snapshot).added_bytes;
        if !is_still {
            warnings::allow_missing_files();
        }
        warnings::check()?;
        if is_still && !source.is_unchanged()? {
            return Err("the files changed while their containers were paused or stopped".into());
        }
        self.prepared = Some(snapshot);
        Ok(())
    }

    fn commit(&mut self) -> AnyResult<VolumeSnapshot> {
        let snapshot = self.prepared.take().ok_or("no snapshot was prepared")?;
        self.backend.publish(&snapshot.id)?;
        Ok(VolumeSnapshot {
            added_bytes: std::mem::take(&mut self.added_bytes),
            ..described(&snapshot)
        })
    }

    fn forget(&self, ids: &[String]) -> AnyResult<()> {
        let repository = self.open()?;
        let ids: Vec<SnapshotId> = ids.iter().map(|it| it.parse()).collect::<Result<_, _>>()?;
        repository.delete_snapshots(&ids)?;
        // In a shared repository, unused data is only marked, and deleted a day later: a backup of
        // another node may be about to use it.
        let options = PruneOptions::default()
            .max_unused(LimitOption::Percentage(MAX_UNUSED))
            .max_repack(LimitOption::Unlimited)
            .fast_repack(true)
            .instant_delete(!self.is_shared);
        let plan = repository.prune_plan(&options)?;
        // The data of a snapshot that could not be read would count as unused.
        warnings::check()?;
        Ok(repository.prune(&options, plan)?)
    }
}

fn described(snapshot: &SnapshotFile) -> VolumeSnapshot {
    let summary = snapshot.summary.as_ref();
    let millis = snapshot.time.timestamp().as_millisecond();
    VolumeSnapshot {
        id: snapshot.id.to_hex().as_str().to_owned(),
        at: Timestamp(u64::try_from(millis).unwrap_or_default()),
        bytes: summary.map_or(0, |it| it.total_bytes_processed),
        added_bytes: summary.map_or(0, |it| it.data_added_packed),
        origin: snapshot.hostname.clone(),
        is_replaced: snapshot.tags.contains(REPLACED),
    }
}

#[cfg(test)]
mod tests;
