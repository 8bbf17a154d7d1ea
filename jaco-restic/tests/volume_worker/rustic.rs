//! Exchanges repositories with rustic, which earlier workers were built on: `make check
//! NAME=rustic`.

use std::fs;
use std::sync::Arc;

use aws_lc_rs::digest::{SHA256, digest};
use bytes::Bytes;
use jaco_core::ports::volume_copies::FileCall;
use jaco_core::ports::volume_worker::WorkerJob;
use jaco_restic::FileCalls;
use rustic_core::repofile::{MasterKey, SnapshotFile};
use rustic_core::{
    BackupOptions, BytesList, CheckOptions, ConfigOptions, Credentials, FileType, Id, KeyOptions,
    PathList, PruneOptions, ReadBackend, Repository, RepositoryBackends, RepositoryOptions,
    RusticResult, WriteBackend,
};

use crate::support::MIB;
use crate::support::changes::change_randomly;
use crate::support::disk::{Disk, bind};
use crate::support::listing::assert_same;
use crate::support::random::{Random, noise};
use crate::support::store::{MemoryStore, REPOSITORY};
use crate::support::volume::{PASSWORD, Volume, restored};

#[test]
fn repositories_of_earlier_workers_are_restored_and_reused() {
    let disk = Disk::in_memory("");
    for seed in 0..4 {
        let store = MemoryStore::on_node();
        let mut volume = Volume::new(&disk, &store);
        volume.write("large", noise(seed, 8 * MIB));
        change_randomly(&volume.path(""), &mut Random(seed), 150);

        let earlier = back_up_with_rustic(&store, &volume);
        assert_same(&restored(&disk, &store, &earlier), &volume.list());

        // The files are cut at the same places.
        volume.back_up();
        let snapshots = volume.job(WorkerJob::List).snapshots;
        let new = snapshots.iter().find(|snapshot| snapshot.id != earlier);
        assert!(new.unwrap().added_bytes < new.unwrap().bytes / 4, "{new:?}");
    }
}

#[test]
fn earlier_workers_can_check_and_prune_a_repository() {
    let disk = Disk::in_memory("");
    let store = MemoryStore::shared();
    let mut volume = Volume::new(&disk, &store);
    let mut random = Random(1);
    change_randomly(&volume.path(""), &mut random, 150);
    let first = volume.back_up();
    change_randomly(&volume.path(""), &mut random, 50);
    let second = volume.back_up();
    volume.forget(&[&first]);

    let repository = rustic(&store).open(&credentials()).unwrap();
    let checked = repository.check(CheckOptions::default().read_data(true));
    checked.unwrap().is_ok().unwrap();

    let options = PruneOptions::default();
    let plan = repository.prune_plan(&options).unwrap();
    repository.prune(&options, plan).unwrap();
    assert_same(&restored(&disk, &store, &second), &volume.list());
}

/// Creates a repository with the settings of release 0.1.0, and returns the ID of its snapshot.
fn back_up_with_rustic(store: &Arc<MemoryStore>, volume: &Volume) -> String {
    let mut config = ConfigOptions::default();
    config.set_chunk_min_size = "128KiB".parse().ok();
    config.set_chunk_size = "256KiB".parse().ok();
    config.set_chunk_max_size = "2MiB".parse().ok();
    let repository = rustic(store).init(&credentials(), &KeyOptions::default(), &config);
    let repository = repository.unwrap().to_indexed_ids().unwrap();

    let mounts = volume.home().join("mounts");
    fs::create_dir_all(mounts.join("volume")).unwrap();
    bind(&volume.path(""), &mounts.join("volume"));

    let mut options = BackupOptions::default();
    options.as_path = Some("/".into());
    let source = PathList::from_iter([mounts]);
    let snapshot = repository.backup(&options, &source, SnapshotFile::default());
    snapshot.unwrap().id.to_hex().as_str().to_owned()
}

fn credentials() -> Credentials {
    let part = |name: &str| {
        let hash = digest(&SHA256, format!("jaco {name} {PASSWORD}").as_bytes());
        hash.as_ref().to_vec()
    };

    let mut key = MasterKey::default();
    key.mac.k = part("mac");
    key.mac.r = key.mac.k.split_off(16);
    key.encrypt = part("encrypt");
    Credentials::Masterkey(key)
}

fn rustic(store: &Arc<MemoryStore>) -> Repository<()> {
    let backends = RepositoryBackends::new(Arc::new(RusticBackend(Arc::clone(store))), None);
    Repository::new(&RepositoryOptions::default().no_cache(true), &backends).unwrap()
}

struct RusticBackend(Arc<MemoryStore>);

impl RusticBackend {
    fn call(&self, call: FileCall, data: &[u8]) -> Bytes {
        self.0.call(call, data).unwrap().into()
    }
}

fn path(kind: FileType, id: &Id) -> String {
    let folder = format!("{REPOSITORY}/{}", kind.dirname());
    let id = id.to_hex().as_str().to_owned();
    match kind {
        FileType::Config => folder,
        FileType::Pack => format!("{folder}/{id:.2}/{id}"),
        _ => format!("{folder}/{id}"),
    }
}

impl ReadBackend for RusticBackend {
    fn location(&self) -> String {
        REPOSITORY.to_owned()
    }

    fn list_with_size(&self, kind: FileType) -> RusticResult<Vec<(Id, u32)>> {
        let files = self.0.paths(kind.dirname()).into_iter().map(|path| {
            let id = path.rsplit('/').next().unwrap().parse().unwrap_or_default();
            (id, self.0.files.lock()[&path].len() as u32)
        });
        Ok(files.collect())
    }

    fn read_full(&self, kind: FileType, id: &Id) -> RusticResult<Bytes> {
        Ok(self.call(FileCall::Read(path(kind, id), None), &[]))
    }

    fn read_partial(
        &self,
        kind: FileType,
        id: &Id,
        _cacheable: bool,
        offset: u32,
        length: u32,
    ) -> RusticResult<Bytes> {
        Ok(self.call(
            FileCall::Read(path(kind, id), Some((offset.into(), length))),
            &[],
        ))
    }

    fn warmup_path(&self, kind: FileType, id: &Id) -> String {
        path(kind, id)
    }
}

impl WriteBackend for RusticBackend {
    fn write_bytes(&self, kind: FileType, id: &Id, _: bool, data: BytesList) -> RusticResult<()> {
        self.call(FileCall::Write(path(kind, id)), &data.slice().concat());
        Ok(())
    }

    fn remove(&self, kind: FileType, id: &Id, _cacheable: bool) -> RusticResult<()> {
        self.call(FileCall::Remove(path(kind, id)), &[]);
        Ok(())
    }
}
