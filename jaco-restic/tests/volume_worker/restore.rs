//! Unpacking and verifying snapshots.

use std::fs::{self, File};
use std::os::unix::fs::{FileExt, MetadataExt, chown};
use std::sync::Arc;

use jaco_core::ports::volume_copies::FileCall;
use jaco_core::ports::volume_worker::{JobFailureKind, WorkerJob};
use parking_lot::Mutex;
use rustix::fs::{IFlags, XattrFlags, ioctl_getflags, ioctl_setflags, setxattr};

use crate::support::MIB;
use crate::support::changes::rewrite_unnoticeably;
use crate::support::disk::Disk;
use crate::support::listing::{acl_for, assert_same, attributes, file_capabilities, set_attribute};
use crate::support::random::noise;
use crate::support::store::MemoryStore;
use crate::support::volume::{Volume, capture, restored};
use crate::switch::assert_no_stage;

#[test]
fn restore_does_not_write_through_hard_links() {
    let disk = Disk::in_memory("");
    let mut volume = Volume::new(&disk, &MemoryStore::on_node());
    volume.write("current", "version-2");
    volume.write("previous", "version-1");
    let saved = volume.list();
    let id = volume.back_up();

    fs::remove_file(volume.path("previous")).unwrap();
    fs::hard_link(volume.path("current"), volume.path("previous")).unwrap();
    set_attribute(&volume.path("current"), "security.NTACL", b"later");
    volume.job(WorkerJob::Restore(id));
    assert_same(&volume.list(), &saved);
}

#[test]
fn second_prepare_downloads_only_changed_chunks() {
    let disk = Disk::in_memory("");
    let store = MemoryStore::on_node();
    let mut source = Volume::new(&disk, &store);
    source.write("same", noise(1, 4 * MIB));
    source.write("changed", noise(2, 12 * MIB));
    source.write("state", "balance=100");

    let mut target = Volume::new(&disk, &store);
    target.job(WorkerJob::Prepare(source.back_up()));
    let prepared = target.home().join("jaco-prepared/tree");
    let inode = prepared.join("same").metadata().unwrap().ino();

    rewrite_unnoticeably(&source.path("state"), 8, b"999").unwrap();
    rewrite_unnoticeably(&source.path("changed"), 5 << 20, b"change").unwrap();
    let last = source.back_up();
    store.take_traffic();
    target.restore(&last);

    assert_same(&target.list(), &source.list());
    assert_eq!(target.path("same").metadata().unwrap().ino(), inode);
    let traffic = store.take_traffic();
    assert!(traffic.read < 3 * MIB, "{traffic:?}");
}

#[test]
fn second_prepare_replaces_a_file_that_was_altered() {
    let disk = Disk::in_memory("");
    let store = MemoryStore::on_node();
    let mut source = Volume::new(&disk, &store);
    source.write("file", "saved");
    let id = source.back_up();

    let mut target = Volume::new(&disk, &store);
    target.job(WorkerJob::Prepare(id.clone()));
    // A capture waits for the next tick of the clock for file times.
    target.write("tick", "");
    target.draft(false);
    let prepared = target.home().join("jaco-prepared/tree/file");
    rewrite_unnoticeably(&prepared, 0, b"wrong").unwrap();

    target.restore(&id);
    assert_same(&target.list(), &source.list());
}

#[test]
fn sparse_file_fits_on_a_disk_below_its_size() {
    let disk = Disk::in_memory("size=16m");
    let mut volume = Volume::new(&disk, &MemoryStore::on_node());
    let file = File::create(volume.path("image")).unwrap();
    file.set_len(64 << 20).unwrap();
    file.write_all_at(b"island", 33_333_333).unwrap();
    let saved = volume.list();

    let id = volume.back_up();
    volume.restore(&id);
    assert_same(&volume.list(), &saved);
    let blocks = volume.path("image").metadata().unwrap().blocks();
    assert_eq!(blocks, file.metadata().unwrap().blocks());
}

#[test]
fn compressible_data_is_read_in_small_batches() {
    let disk = Disk::in_memory("");
    let store = MemoryStore::on_node();
    let mut volume = Volume::new(&disk, &store);
    let line = |number| [noise(number, 40), vec![b' '; 960]].concat();
    volume.write("log", (0..40_000).map(line).collect::<Vec<_>>().concat());
    let id = volume.back_up();

    let lengths = Arc::new(Mutex::new(Vec::new()));
    let recorded = Arc::clone(&lengths);
    store.before_calls(move |call| {
        if let FileCall::Read(_, Some((_, length))) = call {
            recorded.lock().push(*length as usize);
        }
        Ok(())
    });

    // All 40 MB fit in one pack, which must not be unpacked as a unit.
    assert_same(&restored(&disk, &store, &id), &volume.list());
    let longest = *lengths.lock().iter().max().unwrap();
    assert!(longest < store.size() / 2, "{longest} of {}", store.size());
}

#[test]
fn full_disk_leaves_the_data_and_allows_overwrite() {
    let disk = Disk::in_memory("size=10m");
    let mut volume = Volume::new(&disk, &MemoryStore::on_node());
    volume.write("file", noise(1, 6 * MIB));
    let saved = volume.list();
    let id = volume.back_up();

    volume.write("file", noise(2, 6 * MIB));
    let live = volume.list();
    let prepare = WorkerJob::Prepare(id.clone());
    assert_eq!(volume.failure(prepare), JobFailureKind::NoRoom);
    assert_same(&volume.list(), &live);
    assert_no_stage(&volume);

    volume.job(WorkerJob::Overwrite(id));
    assert_same(&volume.list(), &saved);
}

#[test]
fn overwrite_keeps_the_data_if_the_snapshot_cannot_fit() {
    let store = MemoryStore::on_node();
    let large_disk = Disk::in_memory("");
    let mut source = Volume::new(&large_disk, &store);
    source.write("file", noise(1, 6 * MIB));

    let small_disk = Disk::in_memory("size=4m");
    let mut target = Volume::new(&small_disk, &store);
    target.write("file", "live");
    let live = target.list();
    let overwrite = WorkerJob::Overwrite(source.back_up());
    assert_eq!(target.failure(overwrite), JobFailureKind::Other);
    assert_same(&target.list(), &live);
}

#[test]
fn rejected_attribute_is_reported_and_others_are_kept() {
    let store = MemoryStore::on_node();
    let source_disk = Disk::in_memory("");
    let mut source = Volume::new(&source_disk, &store);
    source.write("file", "");
    set_attribute(&source.path("file"), "security.NTACL", &[7; 20_000]);
    set_attribute(&source.path("file"), "trusted.overlay.opaque", b"y");
    let id = source.back_up();

    // ext4 stores at most one block of attributes.
    let target_disk = Disk::formatted("ext4");
    let mut target = Volume::new(&target_disk, &store);
    let outcome = target.try_job(WorkerJob::Prepare(id.clone())).unwrap();
    assert_eq!(
        outcome.warnings,
        [r#"the attribute "security.NTACL" of "file" could not be restored"#]
    );

    target.job(WorkerJob::Switch(id));
    assert_eq!(
        attributes(&target.path("file"))["trusted.overlay.opaque"],
        b"y"
    );
}

#[test]
fn owners_follow_the_mapping_of_the_host() {
    let disk = Disk::in_memory("");
    let store = MemoryStore::on_node();
    let mut source = Volume::new(&disk, &store);
    source.remap("100000.200000");
    source.write("file", "");

    let mut capabilities = file_capabilities();
    capabilities[3] = 3;
    capabilities.extend(100_000_u32.to_le_bytes());
    let file = source.path("file");
    chown(&file, Some(100_999), Some(200_070)).unwrap();
    set_attribute(&file, "system.posix_acl_access", &acl_for(100_033));
    set_attribute(&file, "security.capability", &capabilities);

    let mut target = Volume::new(&disk, &store);
    target.restore(&source.back_up());
    let metadata = target.path("file").metadata().unwrap();
    assert_eq!((metadata.uid(), metadata.gid()), (999, 70));
    let attributes = attributes(&target.path("file"));
    assert_eq!(attributes["system.posix_acl_access"], acl_for(33));
    assert_eq!(attributes["security.capability"], file_capabilities());
}

#[test]
fn compare_finds_each_kind_of_difference() {
    let changes: [fn(&Volume); 5] = [
        |volume| rewrite_unnoticeably(&volume.path("directory/a"), 0, b"x").unwrap(),
        |volume| chown(volume.path("directory/a"), Some(1), None).unwrap(),
        |volume| volume.write("directory/a", "same"),
        |volume| volume.write("directory/extra", ""),
        |volume| fs::remove_file(volume.path("directory/a")).unwrap(),
    ];

    let disk = Disk::in_memory("");
    let mut volume = Volume::new(&disk, &MemoryStore::on_node());
    volume.write("directory/a", "same");
    let id = volume.back_up();
    for change in changes {
        volume.restore(&id);
        change(&volume);
        let compare = WorkerJob::Compare(id.clone());
        assert_eq!(volume.failure(compare), JobFailureKind::Other);
    }
}

#[test]
fn overwrite_keeps_the_data_if_a_file_is_immutable() {
    let disk = Disk::formatted("ext4");
    let mut volume = Volume::new(&disk, &MemoryStore::on_node());
    volume.write("free", "");
    volume.write("locked", "");
    let id = volume.back_up();

    let locked = File::open(volume.path("locked")).unwrap();
    let flags = ioctl_getflags(&locked).unwrap();
    ioctl_setflags(&locked, flags | IFlags::IMMUTABLE).unwrap();
    let live = volume.list();

    for job in [WorkerJob::RequireRemovable, WorkerJob::Overwrite(id)] {
        let failure = volume.try_job(job).err().unwrap();
        assert!(failure.message.contains("\"locked\""), "{failure}");
    }
    assert_same(&volume.list(), &live);
    ioctl_setflags(&locked, flags).unwrap();
}

#[test]
fn attribute_name_that_is_not_utf8_is_reported() {
    let disk = Disk::formatted("ext4");
    let mut volume = Volume::new(&disk, &MemoryStore::on_node());
    volume.write("file", "");
    setxattr(volume.path("file"), c"user.\xff", b"", XattrFlags::empty()).unwrap();

    let warnings = volume.try_job(capture(true)).unwrap().warnings;
    assert!(warnings[0].contains("not UTF-8"), "{warnings:?}");
}
