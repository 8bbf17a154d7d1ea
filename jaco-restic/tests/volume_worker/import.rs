//! Imports of folders that change while they are copied.

use std::path::Path;
use std::sync::Arc;

use jaco_core::ports::volume_copies::FileCall;
use jaco_core::ports::volume_worker::{JobFailure, JobRequest, WorkerJob};
use jaco_restic::{CallError, FileCalls, RootIds, Worker, WorkerHost, write_stream};
use parking_lot::Mutex;

use crate::support::MIB;
use crate::support::changes::{change_randomly, rewrite_unnoticeably};
use crate::support::disk::Disk;
use crate::support::listing::{Listing, assert_same};
use crate::support::random::{Random, noise};
use crate::support::store::MemoryStore;
use crate::support::volume::Volume;

struct SentStream(Mutex<Option<Vec<u8>>>);

impl FileCalls for SentStream {
    fn call(&self, _: FileCall, _: &[u8]) -> Result<Vec<u8>, CallError> {
        self.0.lock().take().ok_or(CallError::Missing)
    }
}

fn send(folder: &Path, change: impl FnOnce()) -> Vec<u8> {
    let mut stream = Vec::new();
    write_stream(folder, &[], &mut stream, Some(change)).unwrap();
    stream
}

fn receive(disk: &Disk, stream: Vec<u8>) -> Result<Listing, JobFailure> {
    let target = Volume::new(disk, &MemoryStore::shared());
    let host = WorkerHost {
        volumes: target.home().ancestors().nth(2).unwrap().to_owned(),
        root_ids: RootIds::default(),
    };

    Worker::new(Arc::new(SentStream(Mutex::new(Some(stream)))), host).perform(&JobRequest::new(
        "shop",
        "db",
        "",
        WorkerJob::Import,
    ))?;
    Ok(target.list())
}

#[test]
fn import_equals_a_random_tree_that_has_changed() {
    let disk = Disk::in_memory("");
    for seed in 0..20 {
        let source = Volume::new(&disk, &MemoryStore::shared());
        let folder = source.path("");
        let mut random = Random(seed);
        change_randomly(&folder, &mut random, 100);

        let stream = send(&folder, || change_randomly(&folder, &mut random, 50));
        assert_same(&receive(&disk, stream).unwrap(), &source.list());
    }
}

#[test]
fn last_pass_sends_only_changed_blocks() {
    let disk = Disk::in_memory("");
    let source = Volume::new(&disk, &MemoryStore::shared());
    source.write("table", noise(1, 8 * MIB));

    let stream = send(&source.path(""), || {
        rewrite_unnoticeably(&source.path("table"), 70_000, b"row").unwrap();
        std::fs::rename(source.path("table"), source.path("renamed")).unwrap();
    });
    assert!(stream.len() < 9 * MIB);
    assert_same(&receive(&disk, stream).unwrap(), &source.list());
}

#[test]
fn damaged_or_incomplete_stream_fails() {
    let disk = Disk::in_memory("");
    let source = Volume::new(&disk, &MemoryStore::shared());
    source.write("table", noise(1, MIB));
    let mut stream = send(&source.path(""), || {});

    assert!(receive(&disk, stream[..stream.len() - 9].to_vec()).is_err());

    stream[1_000] ^= 1;
    let failure = receive(&disk, stream).err().unwrap();
    assert!(
        failure.message.contains("has not arrived intact"),
        "{failure}"
    );
}
