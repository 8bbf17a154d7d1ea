//! Taking snapshots of volumes that change.

use std::fs::{self, File};
use std::io::Write;
use std::path::PathBuf;
use std::time::SystemTime;

use jaco_core::ports::volume_copies::FileCall;
use jaco_core::ports::volume_worker::{JobFailureKind, WorkerJob};
use jaco_restic::CallError;
use rustix::fs::{CWD, RenameFlags, renameat_with};

use crate::support::MIB;
use crate::support::changes::rewrite_unnoticeably;
use crate::support::disk::Disk;
use crate::support::listing::assert_same;
use crate::support::random::noise;
use crate::support::store::MemoryStore;
use crate::support::volume::{DEPLOYMENT, Volume, capture, restored};

/// The size of a file of which a pack is uploaded before all of it has been read.
const SEVERAL_PACKS: usize = 24 * MIB;

/// Runs `change` with the number of each pack that is uploaded.
fn on_upload(store: &MemoryStore, mut change: impl FnMut(u64) + Send + 'static) {
    let mut uploads = 0;
    store.before_calls(move |call| {
        if matches!(call, FileCall::Write(path) if path.contains("/data/")) {
            change(uploads);
            uploads += 1;
        }
        Ok(())
    });
}

#[test]
fn second_snapshot_adds_only_the_changes() {
    let disk = Disk::in_memory("");
    let store = MemoryStore::on_node();
    let mut volume = Volume::new(&disk, &store);
    let contents = noise(1, 12 * MIB);
    volume.write("large", &contents);
    let first = volume.back_up();

    volume.write("large", [b"inserted", &contents[..]].concat());
    let second = volume.back_up();
    let snapshots = volume.job(WorkerJob::List).snapshots;
    assert_eq!([&snapshots[0].id, &snapshots[1].id], [&first, &second]);
    assert!(snapshots[1].added_bytes < snapshots[0].added_bytes / 3);

    let described = volume.job(WorkerJob::Deployment(second));
    assert_eq!(described.deployment, DEPLOYMENT);
}

#[test]
fn forget_frees_the_data_of_old_snapshots() {
    let disk = Disk::in_memory("");
    let store = MemoryStore::on_node();
    let mut volume = Volume::new(&disk, &store);
    volume.write("kept", noise(0, MIB));

    let mut newest = volume.back_up();
    for round in 1..45 {
        volume.write("replaced", noise(round, MIB / 8));
        volume.write(&format!("log-{round}"), noise(round << 8, 20_000));
        let previous = std::mem::replace(&mut newest, volume.back_up());
        volume.forget(&[&previous]);
    }

    assert!(store.size() < 3 * MIB, "{}", store.size());
    assert!(store.paths("index").len() < 10 && store.paths("data").len() < 35);
    assert_same(&restored(&disk, &store, &newest), &volume.list());
}

#[test]
fn store_keeps_unused_data_for_a_backup_in_progress() {
    let disk = Disk::in_memory("");
    let store = MemoryStore::shared();
    let mut volume = Volume::new(&disk, &store);
    volume.write("file", noise(1, MIB));
    let first = volume.back_up();

    volume.job(capture(true));
    let mut other_node = Volume::new(&disk, &store);
    other_node.forget(&[&first]);
    let second = volume.commit();

    assert_same(&restored(&disk, &store, &second), &volume.list());
    other_node.forget(&[]);
    assert_same(&restored(&disk, &store, &second), &volume.list());
}

#[test]
fn file_may_become_a_directory_and_back() {
    let disk = Disk::in_memory("");
    let store = MemoryStore::on_node();
    let mut volume = Volume::new(&disk, &store);
    volume.write("cache", "1");
    volume.back_up();

    fs::remove_file(volume.path("cache")).unwrap();
    volume.write("cache/a", "2");
    assert_same(&restored(&disk, &store, &volume.back_up()), &volume.list());

    fs::remove_dir_all(volume.path("cache")).unwrap();
    volume.write("cache", "3");
    assert_same(&restored(&disk, &store, &volume.back_up()), &volume.list());
}

#[test]
fn swapped_directories_are_noticed() {
    let disk = Disk::in_memory("");
    let store = MemoryStore::on_node();
    let mut volume = Volume::new(&disk, &store);
    for (path, contents) in [("live/f", "old"), ("next/f", "new")] {
        volume.write(path, contents);
        let file = File::open(volume.path(path)).unwrap();
        file.set_modified(SystemTime::UNIX_EPOCH).unwrap();
    }
    volume.back_up();

    let [live, next] = ["live", "next"].map(|name| volume.path(name));
    renameat_with(CWD, live, CWD, next, RenameFlags::EXCHANGE).unwrap();
    assert_same(&restored(&disk, &store, &volume.back_up()), &volume.list());
}

#[test]
fn file_replaced_after_the_listing_is_complete() {
    for new_size in [5 * MIB, 7 * MIB] {
        let disk = Disk::in_memory("");
        let store = MemoryStore::on_node();
        let mut volume = Volume::new(&disk, &store);
        volume.write("big", noise(1, SEVERAL_PACKS));
        volume.write("dump", noise(2, 6 * MIB));

        let [temporary, dump] = ["tmp", "dump"].map(|name| volume.path(name));
        on_upload(&store, move |upload| {
            if upload == 0 {
                fs::write(&temporary, noise(3, new_size)).unwrap();
                fs::rename(&temporary, &dump).unwrap();
            }
        });
        volume.job(capture(false));

        let dump = PathBuf::from("dump");
        let files = restored(&disk, &store, &volume.commit());
        assert_eq!(files[&dump], volume.list()[&dump]);
    }
}

#[test]
fn file_renamed_after_the_listing_is_found() {
    let disk = Disk::in_memory("");
    let store = MemoryStore::on_node();
    let mut volume = Volume::new(&disk, &store);
    volume.write("big", noise(1, SEVERAL_PACKS));
    volume.write("old-name", noise(2, 5 * MIB));

    let [old, new] = ["old-name", "new-name"].map(|name| volume.path(name));
    on_upload(&store, move |_| drop(fs::rename(&old, &new)));
    volume.job(capture(false));
    assert_same(&restored(&disk, &store, &volume.commit()), &volume.list());
}

#[test]
fn file_changed_during_its_read_is_read_again() {
    let disk = Disk::in_memory("");
    let store = MemoryStore::on_node();
    let mut volume = Volume::new(&disk, &store);
    volume.write("table", noise(1, SEVERAL_PACKS));

    let table = volume.path("table");
    on_upload(&store, move |upload| {
        if upload == 0 {
            rewrite_unnoticeably(&table, 0, b"changed").unwrap();
        }
    });
    volume.job(capture(false));
    assert_same(&restored(&disk, &store, &volume.commit()), &volume.list());
}

#[test]
fn file_that_keeps_changing_is_reported() {
    let disk = Disk::in_memory("");
    let store = MemoryStore::on_node();
    let mut volume = Volume::new(&disk, &store);
    volume.write("table", noise(0, SEVERAL_PACKS));

    let table = volume.path("table");
    on_upload(&store, move |upload| {
        rewrite_unnoticeably(&table, 0, &noise(upload + 1, SEVERAL_PACKS)).unwrap();
    });
    assert_eq!(
        volume.try_job(capture(false)).unwrap().warnings,
        [r#""table" kept changing while it was read, so its copy may be inconsistent"#]
    );
}

#[test]
fn growing_log_is_copied_up_to_a_line() {
    let disk = Disk::in_memory("");
    let store = MemoryStore::on_node();
    let mut volume = Volume::new(&disk, &store);
    volume.write("log", noise(1, SEVERAL_PACKS));

    let mut log = File::options()
        .append(true)
        .open(volume.path("log"))
        .unwrap();
    on_upload(&store, move |_| log.write_all(b"line\n").unwrap());
    volume.job(capture(false));

    let mut target = Volume::new(&disk, &store);
    target.restore(&volume.commit());
    let copy = fs::read(target.path("log")).unwrap();
    assert!(copy.ends_with(b"line\n"));
    assert!(fs::read(volume.path("log")).unwrap().starts_with(&copy));
}

#[test]
fn change_to_a_stopped_volume_leaves_no_snapshot() {
    let disk = Disk::in_memory("");
    let store = MemoryStore::on_node();
    let mut volume = Volume::new(&disk, &store);
    volume.write("file", "first");

    let file = volume.path("file");
    on_upload(&store, move |_| fs::write(&file, "other").unwrap());
    volume.failure(capture(true));
    volume.failure(WorkerJob::Commit);
    assert_eq!(volume.job(WorkerJob::List).snapshots, []);
}

#[test]
fn interrupted_upload_resumes() {
    let disk = Disk::in_memory("");
    let store = MemoryStore::on_node();
    let mut volume = Volume::new(&disk, &store);
    volume.write("large", noise(1, SEVERAL_PACKS));

    let mut uploads = 0;
    store.before_calls(move |call| {
        uploads += usize::from(matches!(call, FileCall::Write(path) if path.contains("/data/")));
        let outage = CallError::Failed("server returned 503".to_owned());
        if uploads > 2 { Err(outage) } else { Ok(()) }
    });
    assert_eq!(volume.failure(capture(true)), JobFailureKind::Other);

    store.remove_hook();
    store.take_traffic();
    let id = volume.back_up();
    let traffic = store.take_traffic();
    assert!(traffic.written < 9 * MIB, "{traffic:?}");
    assert_same(&restored(&disk, &store, &id), &volume.list());
}

#[test]
fn required_repository_is_not_created() {
    let disk = Disk::in_memory("");
    let store = MemoryStore::shared();
    let mut volume = Volume::new(&disk, &store);

    for job in [WorkerJob::RequireRepository, capture(true)] {
        assert_eq!(volume.failure(job), JobFailureKind::NoRepository);
    }
    assert_eq!(store.size(), 0);
}

#[test]
fn wrong_password_changes_nothing() {
    let disk = Disk::in_memory("");
    let store = MemoryStore::shared();
    let mut volume = Volume::new(&disk, &store);
    volume.back_up();
    let files = store.files.lock().clone();

    volume.password = "another";
    let steps = [WorkerJob::List, WorkerJob::Forget(Vec::new())];
    for job in steps.into_iter().chain([capture(true), WorkerJob::Repair]) {
        assert_eq!(volume.failure(job), JobFailureKind::WrongPassword);
    }
    assert!(*store.files.lock() == files);
}
