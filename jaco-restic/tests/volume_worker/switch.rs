//! The step that makes a prepared tree the volume.

use std::fs;
use std::path::Path;
use std::thread::sleep;
use std::time::Duration;

use jaco_core::ports::volume_worker::{JobFailureKind, WorkerJob};
use jaco_core::time::Timestamp;
use rustix::fs::{CWD, RenameFlags, renameat_with};

use crate::support::disk::{Disk, bind};
use crate::support::listing::{assert_same, paths};
use crate::support::random::Random;
use crate::support::store::MemoryStore;
use crate::support::volume::Volume;

const STAGE: &str = "jaco-prepared";
const STAGE_IN_VOLUME: &str = ".jaco-prepared";

/// Leaves a volume with a prepared tree as a crash at a random point of the switch would.
pub(crate) fn crash_in_switch(volume: &Volume, random: &mut Random) {
    if volume.path(STAGE_IN_VOLUME).exists() {
        return crash_while_moving_entries(volume, random);
    }

    let old = volume.home().join(STAGE).join("tree");
    let data = volume.home().join("_data");
    renameat_with(CWD, &old, CWD, data, RenameFlags::EXCHANGE).unwrap();

    let old_paths = paths(&old);
    for path in old_paths
        .iter()
        .rev()
        .take(random.below(old_paths.len() + 1))
    {
        let path = old.join(path);
        fs::remove_file(&path)
            .or_else(|_| fs::remove_dir(path))
            .unwrap();
    }
}

fn crash_while_moving_entries(volume: &Volume, random: &mut Random) {
    let record = volume.home().join("jaco-prepared.json");
    let text = fs::read_to_string(&record).unwrap();
    fs::write(record, text.replace(r#""prepared""#, r#""moving""#)).unwrap();

    let tree = volume.path(STAGE_IN_VOLUME).join("tree");
    let top_level = paths(&tree)
        .into_iter()
        .filter(|path| path.parent() == Some(Path::new("")));
    for name in top_level.filter(|_| random.one_in(2)) {
        fs::rename(tree.join(&name), volume.path("").join(name)).unwrap();
    }
}

#[track_caller]
pub(crate) fn assert_no_stage(volume: &Volume) {
    assert!(!volume.home().join(STAGE).exists());
    assert!(!volume.path(STAGE_IN_VOLUME).exists());
}

#[test]
fn switch_needs_that_snapshot_to_be_prepared() {
    let disk = Disk::in_memory("");
    let mut volume = Volume::new(&disk, &MemoryStore::on_node());
    let first = volume.back_up();
    volume.write("file", "live");
    let second = volume.back_up();
    let live = volume.list();

    let switch = WorkerJob::Switch(first.clone());
    assert_eq!(volume.failure(switch.clone()), JobFailureKind::NotPrepared);
    volume.job(WorkerJob::Prepare(second));
    assert_eq!(volume.failure(switch.clone()), JobFailureKind::NotPrepared);

    volume.job(WorkerJob::Prepare(first));
    volume.job(WorkerJob::DropPrepared);
    assert_eq!(volume.failure(switch), JobFailureKind::NotPrepared);
    assert_no_stage(&volume);
    assert_same(&volume.list(), &live);
}

#[test]
fn repeated_switch_needs_no_repository() {
    let disk = Disk::in_memory("");
    let store = MemoryStore::on_node();
    let mut volume = Volume::new(&disk, &store);
    volume.write("file", "saved");
    let saved = volume.list();
    let id = volume.back_up();

    volume.write("file", "ruined");
    volume.job(WorkerJob::Prepare(id.clone()));
    store.files.lock().clear();
    for _ in 0..3 {
        volume.job(WorkerJob::Switch(id.clone()));
        assert_same(&volume.list(), &saved);
    }
}

#[test]
fn same_snapshot_is_restored_again_after_changes() {
    let disk = Disk::in_memory("");
    let mut volume = Volume::new(&disk, &MemoryStore::on_node());
    volume.write("file", "saved");
    let saved = volume.list();
    let id = volume.back_up();

    for _ in 0..2 {
        volume.write("file", "ruined");
        volume.restore(&id);
        assert_same(&volume.list(), &saved);
    }
}

#[test]
fn mount_point_is_filled_if_empty_or_else_overwritten() {
    let disk = Disk::in_memory("");
    let store = MemoryStore::on_node();
    let mut source = Volume::new(&disk, &store);
    source.write("directory/file", "saved");
    let id = source.back_up();

    let mut target = Volume::new(&disk, &store);
    let elsewhere = disk.path().join("elsewhere");
    fs::create_dir_all(elsewhere.join("lost+found")).unwrap();
    bind(&elsewhere, &target.path(""));
    for _ in 0..2 {
        target.restore(&id);
        assert_same(&target.list(), &source.list());
    }

    target.write("newer", "data");
    let live = target.list();
    let prepare = WorkerJob::Prepare(id.clone());
    assert_eq!(target.failure(prepare), JobFailureKind::NoRoom);
    assert_same(&target.list(), &live);

    target.job(WorkerJob::Overwrite(id));
    assert_same(&target.list(), &source.list());
}

#[test]
fn mark_only_advances_and_ends_with_its_data() {
    let disk = Disk::in_memory("");
    let mut volume = Volume::new(&disk, &MemoryStore::on_node());
    let id = volume.back_up();

    for (given, marked) in [(9, 9), (10, 10), (8, 10)] {
        let outcome = volume.job(WorkerJob::Mark(Some(Timestamp(given))));
        assert_eq!(outcome.generation, Some(Timestamp(marked)));
    }

    volume.restore(&id);
    assert_eq!(volume.job(WorkerJob::Mark(None)).generation, None);
}

#[test]
fn own_disk_that_was_reset_loses_its_generation() {
    let disk = Disk::in_memory("");
    let [snapshot, current] = [(); 2].map(|()| Disk::in_memory(""));
    let mut volume = Volume::new(&disk, &MemoryStore::on_node());
    let generation = Some(Timestamp(9));

    fs::write(snapshot.path().join("file"), "old").unwrap();
    // The kernel's clock for files ticks every few milliseconds.
    sleep(Duration::from_millis(50));
    bind(current.path(), &volume.path(""));
    volume.write("directory/file", "new");
    volume.job(WorkerJob::Mark(generation));

    fs::remove_file(volume.path("directory/file")).unwrap();
    assert_eq!(volume.job(WorkerJob::Mark(None)).generation, generation);

    bind(snapshot.path(), &volume.path(""));
    let found = volume.job(WorkerJob::Mark(None)).generation;
    assert_eq!(found, Some(Timestamp::default()));
}
