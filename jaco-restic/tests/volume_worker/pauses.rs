//! Snapshots for which containers are paused.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::FileExt;
use std::process::{Command, Stdio};
use std::sync::Arc;

use jaco_core::ports::volume_copies::FileCall;
use jaco_core::ports::volume_worker::{JobFailureKind, WorkerJob};
use jaco_restic::CallError;

use crate::support::MIB;
use crate::support::changes::rewrite_unnoticeably;
use crate::support::disk::Disk;
use crate::support::listing::assert_same;
use crate::support::random::noise;
use crate::support::store::{MemoryStore, Traffic};
use crate::support::volume::{Volume, capture, restored};

const TABLE_BYTES: usize = 12 * MIB;

/// Maps a file, and writes each line of its input to the start of it.
const MAPPED_WRITER: &str = "
import mmap, sys
file = open(sys.argv[1], 'r+b')
pages = mmap.mmap(file.fileno(), 0)
for line in sys.stdin.buffer:
    pages[:len(line)] = line
    print(flush=True)
";

/// Changes a few bytes in every chunk of the table.
fn scatter_writes(volume: &Volume, round: u64) {
    for offset in (round * 20_000..TABLE_BYTES as u64).step_by(100_000) {
        rewrite_unnoticeably(&volume.path("table"), offset, &noise(round, 16)).unwrap();
    }
}

/// Takes a snapshot of a table that changes between all jobs, and checks that it shows the pause.
/// Calls `during_pause` with the traffic of the pause.
fn copy_busy_table(
    disk: &Disk,
    store: &Arc<MemoryStore>,
    during_pause: impl FnOnce(&Volume, Traffic),
) {
    let mut volume = Volume::new(disk, store);
    volume.write("table", noise(0, TABLE_BYTES));
    volume.draft(true);
    scatter_writes(&volume, 1);
    assert!(volume.job(WorkerJob::Recheck).is_changed);
    scatter_writes(&volume, 2);
    volume.write("new", "since the check");

    store.take_traffic();
    volume.job(WorkerJob::Freeze);
    during_pause(&volume, store.take_traffic());
    let paused = volume.list();

    scatter_writes(&volume, 3);
    let id = volume.seal();
    assert!(volume.temporary_files().is_empty());
    assert_same(&restored(&Disk::in_memory(""), store, &id), &paused);
}

#[test]
fn idle_volume_needs_no_pause() {
    let disk = Disk::in_memory("");
    let mut volume = Volume::new(&disk, &MemoryStore::on_node());
    volume.write("directory/file", noise(0, 2 * MIB));

    for _ in 0..2 {
        volume.draft(true);
        assert!(!volume.job(WorkerJob::Recheck).is_changed);
        volume.seal();
    }
}

#[test]
fn pause_on_ext4_saves_only_the_changed_blocks() {
    let disk = Disk::formatted("ext4");
    copy_busy_table(&disk, &MemoryStore::on_node(), |volume, traffic| {
        assert_eq!(traffic.read + traffic.written, 0);
        let saved = volume.temporary_files()[0].metadata().unwrap().len();
        assert!(saved < TABLE_BYTES as u64 / 4, "{saved}");
    });
}

#[test]
fn pause_skips_holes_but_not_writes_into_them() {
    let (disk, store) = (Disk::formatted("ext4"), MemoryStore::on_node());
    let mut volume = Volume::new(&disk, &store);
    let image = fs::File::create(volume.path("image")).unwrap();
    image.set_len(8 * MIB as u64).unwrap();
    volume.draft(true);

    // These writes are still in the page cache during the pause.
    for offset in [0, MIB - 1, 3 * MIB + 70_000, 7 * MIB] {
        image.write_all_at(b"data", offset as u64).unwrap();
    }
    assert!(volume.job(WorkerJob::Recheck).is_changed);
    volume.job(WorkerJob::Freeze);
    let paused = volume.list();

    let id = volume.seal();
    assert_same(&restored(&Disk::formatted("ext4"), &store, &id), &paused);
}

#[test]
fn pause_on_xfs_clones_large_files() {
    let disk = Disk::formatted("xfs");
    copy_busy_table(&disk, &MemoryStore::on_node(), |volume, traffic| {
        assert_eq!(traffic.read + traffic.written, 0);
        let table = fs::read(volume.path("table")).unwrap();
        let files = volume.temporary_files();
        assert!(files.iter().any(|file| fs::read(file).unwrap() == table));
    });
}

#[test]
fn pause_on_a_full_disk_uploads_instead() {
    let disk = Disk::in_memory("size=12600k");
    copy_busy_table(&disk, &MemoryStore::on_node(), |volume, traffic| {
        assert!(traffic.written > TABLE_BYTES / 2, "{traffic:?}");
        assert_eq!(volume.temporary_files()[0].metadata().unwrap().len(), 0);
    });
}

#[test]
fn writes_through_a_memory_map_are_noticed() {
    let disk = Disk::formatted("ext4");
    let store = MemoryStore::on_node();
    let mut volume = Volume::new(&disk, &store);
    volume.write("mapped", noise(0, 2 * MIB));

    let mut command = Command::new("python3");
    command
        .args(["-c", MAPPED_WRITER])
        .arg(volume.path("mapped"));
    let mut writer = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut input = writer.stdin.take().unwrap();
    let mut acknowledgements = BufReader::new(writer.stdout.take().unwrap()).lines();
    let mut write = move |line: &str| {
        writeln!(input, "{line}").unwrap();
        acknowledgements.next().unwrap().unwrap();
    };

    write("before the draft");
    volume.draft(true);
    write("after the draft");
    assert!(volume.job(WorkerJob::Recheck).is_changed);
    volume.job(WorkerJob::Freeze);
    assert_same(&restored(&disk, &store, &volume.seal()), &volume.list());

    write("before the second draft");
    volume.draft(true);
    write("before the second pause");
    volume.job(WorkerJob::Freeze);
    volume.seal();

    // The page is still dirty, so this write changes no time.
    write("after the second pause");
    assert_same(&restored(&disk, &store, &volume.back_up()), &volume.list());

    drop(write);
    writer.wait().unwrap();
}

#[test]
fn copy_that_finds_no_room_is_freed_without_a_write() {
    let (disk, store) = (Disk::in_memory(""), MemoryStore::on_node());
    let mut volume = Volume::new(&disk, &store);
    volume.write("small", "kept");
    let (id, files, size) = (volume.back_up(), volume.list(), store.size());

    let mut writes = 0;
    store.before_calls(move |call| {
        writes += usize::from(matches!(call, FileCall::Write(_)));
        match call {
            FileCall::Write(_) if writes > 1 => Err(CallError::NoRoom("full".to_owned())),
            _ => Ok(()),
        }
    });
    volume.write("table", noise(0, TABLE_BYTES));
    assert_eq!(volume.failure(capture(true)), JobFailureKind::NoRoom);
    assert!(store.size() > size);

    volume.forget(&[]);
    assert_eq!(store.size(), size);
    assert_same(&restored(&disk, &store, &id), &files);
}
