//! Archives of snapshots, compared with the volume by GNU tar.

use std::fs;
use std::os::unix::fs::symlink;
use std::process::Command;

use jaco_core::ports::volume_copies::FileCall;
use jaco_core::ports::volume_worker::{JobFailureKind, WorkerJob};
use jaco_restic::FileCalls;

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
        volume.job(WorkerJob::Export(id));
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
