//! Repositories with missing and damaged files.

use std::fs;

use jaco_core::ports::volume_copies::FileCall;
use jaco_core::ports::volume_worker::{JobFailureKind, WorkerJob};
use jaco_restic::CallError;

use crate::formats::restic;
use crate::support::MIB;
use crate::support::disk::Disk;
use crate::support::listing::assert_same;
use crate::support::random::noise;
use crate::support::store::MemoryStore;
use crate::support::volume::{Volume, capture, restored};
use crate::switch::assert_no_stage;

type Damage = fn(&MemoryStore, &str);

const REMOVE: Damage = |store, path| drop(store.files.lock().remove(path));
const CORRUPT: Damage = |store, path| store.corrupt(path);
const TRUNCATE: Damage = |store, path| {
    let mut files = store.files.lock();
    let file = files.get_mut(path).unwrap();
    file.truncate(file.len() / 2);
};

fn fill(volume: &Volume) {
    for number in 0..20 {
        volume.write(&format!("directory/{number}"), noise(number, 50_000));
    }
}

/// Fails every read of a file in a folder.
fn fail_reads(store: &MemoryStore, folder: &'static str) {
    store.before_calls(move |call| match call {
        FileCall::Read(path, _) if path.contains(folder) => {
            Err(CallError::Failed("Input/output error".to_owned()))
        }
        _ => Ok(()),
    });
}

#[test]
fn damaged_snapshot_never_replaces_live_data() {
    for damage in [REMOVE, CORRUPT, TRUNCATE] {
        let disk = Disk::in_memory("");
        let store = MemoryStore::on_node();
        let mut volume = Volume::new(&disk, &store);
        fill(&volume);
        let id = volume.back_up();
        volume.write("newer", "data");
        let live = volume.list();

        damage(&store, &store.largest_pack());
        for job in [WorkerJob::Verify, WorkerJob::Prepare, WorkerJob::Overwrite] {
            assert_eq!(volume.failure(job(id.clone())), JobFailureKind::Damaged);
            assert_same(&volume.list(), &live);
            assert_no_stage(&volume);
        }
    }
}

#[test]
fn prepared_snapshot_outlives_its_repository() {
    let disk = Disk::in_memory("");
    let store = MemoryStore::on_node();
    let mut volume = Volume::new(&disk, &store);
    fill(&volume);
    let (id, saved) = (volume.back_up(), volume.list());
    volume.write("later", "data");
    let later = volume.back_up();
    volume.job(WorkerJob::Prepare(id.clone()));

    for path in store.paths("data") {
        REMOVE(&store, &path);
    }

    let other = WorkerJob::Prepare(later);
    assert_eq!(volume.failure(other), JobFailureKind::Damaged);

    volume.job(WorkerJob::Prepare(id.clone()));
    volume.job(WorkerJob::Switch(id));
    assert_same(&volume.list(), &saved);
}

#[test]
fn outage_of_the_store_is_not_taken_for_damage() {
    let disk = Disk::in_memory("");
    let store = MemoryStore::on_node();
    let mut volume = Volume::new(&disk, &store);
    fill(&volume);
    let id = volume.back_up();
    let files = store.files.lock().clone();

    let forget = WorkerJob::Forget(Vec::new());
    for folder in ["/data/", "/snapshots/"] {
        fail_reads(&store, folder);
        for job in [
            WorkerJob::Verify(id.clone()),
            WorkerJob::Repair,
            forget.clone(),
        ] {
            assert_eq!(volume.failure(job), JobFailureKind::Other);
        }
    }
    assert!(*store.files.lock() == files);
}

#[test]
fn next_copy_heals_the_loss_of_any_file() {
    let disk = Disk::in_memory("");
    for damage in [REMOVE, TRUNCATE] {
        // The configuration, the snapshot, the index file, the trees and the data.
        for number in 0..5 {
            let store = MemoryStore::on_node();
            let mut volume = Volume::new(&disk, &store);
            fill(&volume);
            let first = volume.back_up();
            damage(&store, &store.paths("")[number]);

            let second = volume.back_up();
            volume.forget(&[&first]);
            assert_same(&restored(&disk, &store, &second), &volume.list());
            assert_eq!(volume.job(WorkerJob::Repair).damaged_files, 0);
        }
    }
}

#[test]
fn capture_stores_a_damaged_tree_again() {
    let disk = Disk::in_memory("");
    let store = MemoryStore::on_node();
    let mut volume = Volume::new(&disk, &store);
    fill(&volume);
    let first = volume.back_up();

    store.corrupt(&store.paths("data")[0]);
    for id in [volume.back_up(), first] {
        assert_same(&restored(&disk, &store, &id), &volume.list());
    }
}

#[test]
fn capture_needs_no_readable_parent_or_index() {
    for folder in ["/snapshots/", "/index/", "/data/"] {
        let disk = Disk::in_memory("");
        let store = MemoryStore::on_node();
        let mut volume = Volume::new(&disk, &store);
        fill(&volume);
        volume.back_up();

        fail_reads(&store, folder);
        let id = volume.back_up();
        store.remove_hook();
        assert_same(&restored(&disk, &store, &id), &volume.list());
    }
}

#[test]
fn commit_fails_if_a_pack_has_vanished() {
    let disk = Disk::in_memory("");
    let store = MemoryStore::on_node();
    let mut volume = Volume::new(&disk, &store);
    fill(&volume);
    volume.job(capture(true));

    REMOVE(&store, &store.largest_pack());
    volume.failure(WorkerJob::Commit);
    assert_eq!(store.paths("snapshots"), [""; 0]);
}

#[test]
fn repair_keeps_intact_blobs_for_older_snapshots() {
    let disk = Disk::in_memory("");
    let store = MemoryStore::shared();
    let mut volume = Volume::new(&disk, &store);
    volume.write("only-in-the-first", "small");
    volume.write("large", noise(1, 5 * MIB));
    let saved = volume.list();
    let first = volume.back_up();
    fs::remove_file(volume.path("only-in-the-first")).unwrap();

    store.corrupt(&store.largest_pack());
    assert_eq!(volume.job(WorkerJob::Repair).damaged_files, 1);
    let verify = WorkerJob::Verify(first.clone());
    assert_eq!(volume.failure(verify), JobFailureKind::Damaged);

    store.take_traffic();
    volume.back_up();
    let traffic = store.take_traffic();
    assert!(traffic.written < 3 * MIB, "{traffic:?}");
    assert_same(&restored(&disk, &store, &first), &saved);
    restic(&store, &["check", "--read-data"]);
}

#[test]
fn forget_frees_data_while_a_snapshot_is_incomplete() {
    let disk = Disk::in_memory("");
    let store = MemoryStore::on_node();
    let mut volume = Volume::new(&disk, &store);
    volume.write("file", noise(1, MIB));
    volume.back_up();
    REMOVE(&store, &store.largest_pack());

    volume.write("file", noise(2, MIB));
    let expired = volume.back_up();
    volume.forget(&[&expired]);
    assert!(store.size() < MIB / 2, "{}", store.size());
}

#[test]
fn store_keeps_all_data_while_a_tree_is_missing() {
    let disk = Disk::in_memory("");
    let store = MemoryStore::shared();
    let mut volume = Volume::new(&disk, &store);
    volume.write("file", noise(1, MIB));
    let first = volume.back_up();

    // The largest pack has the file's contents, and one of the others has the trees.
    for path in store.paths("data").iter().rev().skip(1) {
        REMOVE(&store, path);
    }

    let forget = WorkerJob::Forget(Vec::new());
    assert_eq!(volume.failure(forget), JobFailureKind::Damaged);
    volume.forget(&[&first]);
}
