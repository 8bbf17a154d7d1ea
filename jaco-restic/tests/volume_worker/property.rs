//! Random trees and changes through backups, restores, moves and promotions.
//!
//! `JACO_COPY_SEEDS` sets the number of seeds, and `JACO_COPY_FIRST_SEED` the first.

use std::sync::Arc;

use jaco_core::ports::volume_worker::WorkerJob;

use crate::support::changes::change_randomly;
use crate::support::disk::Disk;
use crate::support::listing::{Listing, assert_same};
use crate::support::random::Random;
use crate::support::store::MemoryStore;
use crate::support::volume::{Volume, capture};
use crate::switch::{assert_no_stage, crash_in_switch};

const DEFAULT_SEEDS: u64 = 12;
const SEEDS_PER_FILE_SYSTEM: u64 = 6;

/// A snapshot, and the files that it must have.
struct Taken {
    id: String,
    files: Listing,
}

/// A service whose volume is copied from node to node.
struct Scenario<'a> {
    disk: &'a Disk,
    store: Arc<MemoryStore>,
    random: Random,
    live: Volume,
}

#[test]
fn copies_of_random_trees_equal_their_source() {
    let setting = |name| std::env::var(name).ok().map(|value| value.parse().unwrap());
    let first = setting("JACO_COPY_FIRST_SEED").unwrap_or(0);
    let disk = Disk::in_memory("size=1g");

    for seed in (first..).take(setting("JACO_COPY_SEEDS").unwrap_or(DEFAULT_SEEDS) as usize) {
        run_scenario(&disk, seed);
    }
}

#[test]
fn copies_equal_their_source_on_ext4_and_xfs() {
    for file_system in ["ext4", "xfs"] {
        let disk = Disk::formatted(file_system);
        (0..SEEDS_PER_FILE_SYSTEM).for_each(|seed| run_scenario(&disk, seed));
    }
}

fn run_scenario(disk: &Disk, seed: u64) {
    eprintln!("seed {seed}");
    let mut scenario = Scenario::new(disk, seed);
    scenario.restore_older_backup();
    scenario.move_away();
    scenario.promote_standby();
}

impl<'a> Scenario<'a> {
    fn new(disk: &'a Disk, seed: u64) -> Self {
        let mut random = Random(seed);
        let store = if random.one_in(2) {
            MemoryStore::shared()
        } else {
            MemoryStore::on_node()
        };

        let live = Volume::new(disk, &store);
        change_randomly(&live.path(""), &mut random, 60);
        Self {
            disk,
            store,
            random,
            live,
        }
    }

    fn restore_older_backup(&mut self) {
        let backups = [self.snapshot(), self.snapshot()];
        let [kept, expired] = [0, 1].map(|offset| &backups[(self.random.0 as usize + offset) % 2]);
        self.live.forget(&[&expired.id]);
        self.change();

        if self.random.one_in(4) {
            self.live.job(WorkerJob::Overwrite(kept.id.clone()));
        } else {
            let before = self.live.list();
            self.live.job(WorkerJob::Prepare(kept.id.clone()));
            assert_same(&self.live.list(), &before);
            self.switch(&kept.id);
        }
        assert_same(&self.live.list(), &kept.files);
        self.live.job(WorkerJob::Compare(kept.id.clone()));
    }

    fn move_away(&mut self) {
        let mut target = self.other_node();
        self.live.draft(false);
        target.job(WorkerJob::Prepare(self.live.seal()));

        self.change();
        let last = self.live.back_up();
        let files = self.live.list();

        self.live = target;
        self.live.job(WorkerJob::Prepare(last.clone()));
        self.switch(&last);
        assert_same(&self.live.list(), &files);
    }

    fn promote_standby(&mut self) {
        let mut standby = self.snapshot();
        for _ in 0..2 {
            let previous = std::mem::replace(&mut standby, self.snapshot());
            self.live.forget(&[&previous.id]);
        }

        self.live = self.other_node();
        self.live.job(WorkerJob::Verify(standby.id.clone()));
        self.live.job(WorkerJob::Prepare(standby.id.clone()));
        self.switch(&standby.id);
        assert_same(&self.live.list(), &standby.files);
    }

    /// Changes the volume, and takes a snapshot in one of the ways that the daemon has.
    fn snapshot(&mut self) -> Taken {
        self.change();
        if self.random.one_in(3) {
            self.live.job(capture(self.random.one_in(2)));
            return Taken {
                id: self.live.commit(),
                files: self.live.list(),
            };
        }

        self.live.draft(true);
        self.change();
        if self.live.job(WorkerJob::Recheck).is_changed {
            self.change();
            self.live.job(WorkerJob::Freeze);
        }

        let files = self.live.list();
        self.change();
        let id = self.live.seal();
        Taken { id, files }
    }

    fn switch(&mut self, id: &str) {
        if self.random.one_in(2) {
            crash_in_switch(&self.live, &mut self.random);

            // The daemon may repeat the entire stage.
            if self.random.one_in(2) {
                self.live.job(WorkerJob::Prepare(id.to_owned()));
            }
        }

        self.live.job(WorkerJob::Switch(id.to_owned()));
        assert_no_stage(&self.live);
    }

    /// Returns a volume with random earlier contents, or an empty volume behind a symbolic link.
    fn other_node(&mut self) -> Volume {
        if self.random.one_in(4) {
            return Volume::linked(self.disk, &self.store);
        }

        let volume = Volume::new(self.disk, &self.store);
        change_randomly(&volume.path(""), &mut self.random, 20);
        volume
    }

    fn change(&mut self) {
        let count = self.random.below(4) * 4;
        change_randomly(&self.live.path(""), &mut self.random, count);
    }
}
