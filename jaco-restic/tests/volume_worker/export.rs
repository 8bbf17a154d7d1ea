//! Archives of snapshots and volumes, compared with the volume by GNU tar.

use std::fs;
use std::os::unix::fs::symlink;
use std::process::Command;

use jaco_core::ports::volume_copies::FileCall;
use jaco_core::ports::volume_worker::{JobFailureKind, WorkerJob};
use jaco_restic::FileCalls;
use rustix::fs::XattrFlags;

use crate::support::MIB;
use crate::support::changes::change_randomly;
use crate::support::disk::Disk;
use crate::support::random::{Random, noise};
use crate::support::store::MemoryStore;
use crate::support::volume::Volume;

fn sent(store: &MemoryStore) -> Vec<u8> {
    let read = FileCall::Read("shop/db/stream".to_owned(), None);
    store.call(read, &[]).unwrap_or_default()
}

#[test]
fn archive_has_every_name_with_its_contents_and_owner() {
    let disk = Disk::in_memory("");
    for seed in 0..10 {
        let store = MemoryStore::on_node();
        let mut volume = Volume::new(&disk, &store);
        change_randomly(&volume.path(""), &mut Random(seed), 100);
        let long = "n".repeat(200);
        volume.write(&long, noise(seed, 3 * MIB + 1));
        fs::hard_link(volume.path(&long), volume.path("same")).unwrap();
        symlink(format!("./a//{long}/"), volume.path("far")).unwrap();

        let id = volume.back_up();
        volume.job(if seed % 2 == 0 {
            WorkerJob::Export(id)
        } else {
            WorkerJob::ExportVolume
        });
        fs::write(volume.home().join("export.tar"), sent(&store)).unwrap();

        let script = "mkdir copy && tar xpf export.tar --numeric-owner -C copy && \
            list() { (cd $1; find . ! -type s -printf '%p %y %m %U %G %l %n\\n'; \
                find . -type f -exec cksum {} +) | sort; } && \
            diff <(list _data) <(list copy/volume)";
        let compared = Command::new("bash")
            .args(["-c", script])
            .current_dir(volume.home())
            .output()
            .unwrap();
        assert!(compared.status.success(), "{seed}: {compared:?}");
    }
}

#[test]
fn folder_gets_its_default_acl_after_its_files() {
    // Version 2, and then all rights for the owner and none for the group and the others.
    let acl = b"\x02\0\0\0\x01\0\x07\0\xff\xff\xff\xff\
                \x04\0\0\0\xff\xff\xff\xff\x20\0\0\0\xff\xff\xff\xff";
    let disk = Disk::in_memory("");

    for is_live in [false, true] {
        let store = MemoryStore::on_node();
        let mut volume = Volume::new(&disk, &store);
        volume.write("file", "text");
        let set = |path, name, value: &[u8]| {
            rustix::fs::setxattr(volume.path(path), name, value, XattrFlags::empty()).unwrap();
        };
        set("", "system.posix_acl_default", acl);
        set("file", "trusted.note", b"kept");

        let id = volume.back_up();
        volume.job(if is_live {
            WorkerJob::ExportVolume
        } else {
            WorkerJob::Export(id)
        });

        let archive = sent(&store);
        let mut archive = tar::Archive::new(archive.as_slice());
        let members = archive.entries().unwrap().map(|member| {
            let mut member = member.unwrap();
            let records = member.pax_extensions().unwrap().into_iter().flatten();
            let keys = records.map(|record| record.unwrap().key().unwrap().to_owned());
            let keys = Vec::from_iter(keys).concat();
            format!("{} {keys}", member.path().unwrap().display())
        });
        assert_eq!(
            Vec::from_iter(members),
            [
                "volume/ ",
                "volume/file SCHILY.xattr.trusted.note",
                "volume/ SCHILY.xattr.system.posix_acl_default"
            ]
        );
    }
}

#[test]
fn archive_of_a_damaged_snapshot_has_no_end() {
    let store = MemoryStore::shared();
    let disk = Disk::in_memory("");
    let mut volume = Volume::new(&disk, &store);
    volume.write("large", noise(1, 2 * MIB));
    let id = volume.back_up();
    store.corrupt(&store.largest_pack());

    assert_eq!(
        volume.failure(WorkerJob::Export(id)),
        JobFailureKind::Damaged
    );
    assert!(!sent(&store).ends_with(&[0; 1_024]));
}
