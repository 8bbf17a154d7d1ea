//! Exchanges repositories with restic.

use std::os::unix::fs::symlink;
use std::process::Command;

use jaco_core::ports::volume_worker::SnapshotLabel;
use jaco_core::ports::volume_worker::WorkerJob;
use tempfile::TempDir;

use crate::support::MIB;
use crate::support::disk::{Disk, run};
use crate::support::listing::{assert_same, list};
use crate::support::random::noise;
use crate::support::store::{MemoryStore, REPOSITORY};
use crate::support::volume::{PASSWORD, Volume, next_time};

/// Runs restic on a copy of a repository.
pub(crate) fn restic(store: &MemoryStore, arguments: &[&str]) {
    let directory = TempDir::new().unwrap();
    store.export(directory.path());

    let mut command = Command::new("restic");
    command.args(["--no-cache", "--no-lock", "--repo"]);
    command.arg(directory.path().join(REPOSITORY));
    run(command.args(arguments).env("RESTIC_PASSWORD", PASSWORD));
}

#[test]
fn restic_restores_the_latest_backup_by_its_tag() {
    let disk = Disk::in_memory("");
    let store = MemoryStore::shared();
    let mut volume = Volume::new(&disk, &store);
    volume.write("directory/large", noise(1, 3 * MIB));
    volume.write("odd \"name\"\n\\\u{1}", "text ".repeat(1_000));
    volume.write("empty", "");
    symlink("empty", volume.path("link")).unwrap();
    let saved = volume.list();
    volume.back_up();

    volume.write("empty", "thrown away");
    volume.draft(false);
    volume.job(WorkerJob::Seal(SnapshotLabel {
        at: next_time(),
        is_replaced: true,
        deployment: None,
        ..SnapshotLabel::default()
    }));
    volume.commit();

    let target = disk.path().join("restored");
    let options = ["--tag", "backup", "--target", target.to_str().unwrap()];
    restic(&store, &[&["restore", "latest"], &options[..]].concat());
    assert_same(&list(&target.join("volume")), &saved);
    restic(&store, &["check", "--read-data"]);
}
