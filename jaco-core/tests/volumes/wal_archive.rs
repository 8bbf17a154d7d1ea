//! A PostgreSQL archives its log by default, gets a backup after a gap, and is restored to a time.

use std::collections::BTreeMap;
use std::time::Duration;

use jaco_core::cluster::migrations::MigrationMark;
use jaco_core::cluster::volume_copies::{CopyEvent, VolumeSnapshot};
use jaco_core::cluster::wal_archive::{WalBase, WalEvent, WalStall, WalStart, WalStream};
use jaco_core::health::doctor::diagnose;
use jaco_core::id::NodeName;
use jaco_core::manifest::spec::RestartCondition;
use jaco_core::ports::consensus::ConsensusStatus;
use jaco_core::time::Timestamp;
use jaco_core::volumes::restores::{RestoreRequest, choose, plan};
use jaco_core::volumes::snapshots::{Retention, SnapshotChoice};
use jaco_core::volumes::store::SnapshotHistory;
use jaco_core::volumes::tasks::{self, CopyWork};
use jaco_core::volumes::view::volume_copies::status;
use jaco_core::volumes::view::wal_archive::WalRow;
use jaco_core::volumes::wal_archive::pieces::{self, WalFiles, day, note_name};
use jaco_core::volumes::wal_archive::recovery::{WalGoal, WalRetention, goals};
use jaco_core::volumes::wal_archive::{WalNote, due, may_keep};
use jaco_testkit::builders::Cluster;

use super::wal_pieces::stream;
use crate::support::copies::{
    VOLUME, begin_move, complete, report, restoring, snapshot, transfer, wait, wanted, with_store,
};
use crate::support::shop::{lose, only, running};

const YEARLY: &str = "standby: off\nbackup: '0 0 1 1 *'\n";
const POSTGRES: &str = "
services: {db: {image: 'postgres:18', volumes: ['db:/var/lib/postgresql']}}
volumes: {db: {}}
";
const DAY: Duration = Duration::from_secs(86_400);

/// A database with a stream and a backup, which has archived its log for ten more minutes.
struct Archived {
    cluster: Cluster,
    node: NodeName,
    base: VolumeSnapshot,
    files: WalFiles,
}

fn tell(cluster: &mut Cluster, node: &NodeName, event: WalEvent) -> bool {
    let volume = VOLUME.to_owned();
    report(cluster, node, CopyEvent::Wal { volume, event }).is_ok()
}

fn start(cluster: &Cluster, previous_end: Option<Timestamp>) -> WalEvent {
    WalEvent::Began(WalStart {
        stream: stream(cluster.now),
        replica: only(cluster, "db").id,
        previous_end,
    })
}

fn begin(cluster: &mut Cluster, node: &NodeName, previous_end: Option<Timestamp>) -> WalStream {
    assert!(tell(cluster, node, start(cluster, previous_end)));
    stream(cluster.now)
}

fn due_base(cluster: &Cluster, node: &NodeName) -> Option<WalBase> {
    let mut tasks = tasks::due(&cluster.state, node, cluster.now).into_iter();

    tasks.find_map(|task| match task.work {
        CopyWork::Backup(mut run) => run.bases.remove(VOLUME),
        _ => None,
    })
}

/// Takes the backup that is due.
fn back_up(cluster: &mut Cluster, node: &NodeName, id: &str) -> VolumeSnapshot {
    let base = VolumeSnapshot {
        wal: Some(Box::new(due_base(cluster, node).unwrap())),
        origin: cluster.state.epoch(),
        ..snapshot(id, cluster)
    };
    let snapshots = BTreeMap::from([(VOLUME.to_owned(), base.clone())]);

    let event = CopyEvent::BackedUp {
        snapshots,
        index: 0,
    };
    report(cluster, node, event).unwrap();
    base
}

fn row(cluster: &Cluster) -> Option<WalRow> {
    status(&cluster.state, None).volumes.remove(0).wal
}

fn findings(cluster: &Cluster) -> String {
    format!(
        "{:?}",
        diagnose(&cluster.state, &ConsensusStatus::default(), None).findings
    )
}

impl Archived {
    fn new() -> Self {
        let (mut cluster, node) = with_store(YEARLY, POSTGRES);
        let stream = begin(&mut cluster, &node, None);
        wait(&mut cluster, 600);
        let base = back_up(&mut cluster, &node, "base");

        let mut files = WalFiles::default();
        files.add(&[note_name(stream.began_at)]);
        for round in 1..=121 {
            let new = pieces::next(&stream, files.last(), (round * 1_000, cluster.now), false);
            files.add(&Vec::from_iter(new.iter().map(ToString::to_string)));
            wait(&mut cluster, 5);
        }
        assert!(tell(&mut cluster, &node, WalEvent::CaughtUp));

        Self {
            cluster,
            node,
            base,
            files,
        }
    }

    fn after(&self, seconds: u64) -> Timestamp {
        self.base.at + Duration::from_secs(seconds)
    }

    /// Begins a restore as the daemon does. Returns the time of its data.
    fn restore(&mut self, choice: SnapshotChoice) -> Result<Timestamp, String> {
        let state = &self.cluster.state;
        let mut history = SnapshotHistory::default();
        history.add(VOLUME.to_owned(), vec![self.base.clone()], &Vec::new());

        for (volume, goal) in goals(state, &"shop".into(), &history, &choice) {
            let recovered = goal.replay(&self.files).map(|replay| VolumeSnapshot {
                at: replay.until,
                replay: Some(Box::new(replay)),
                ..goal.base
            });
            history
                .recovered
                .extend(recovered.map(|data| (volume, data)));
        }

        let request = RestoreRequest::new(wanted("db"), choice);
        let chosen = choose(state, &history, &request).unwrap();
        let plan = plan(state, state.deployments["shop"].spec(), chosen, &request);
        let plan = plan.map_err(|error| error.message)?;
        self.cluster.must(restoring(plan.transfers));

        let (_, transfer) = transfer(&self.cluster).unwrap();
        let data_at = transfer.data_at.unwrap();
        let replayed_to = transfer.replays.get(VOLUME).map(|replay| replay.until);
        assert_eq!(replayed_to.unwrap_or(self.base.at), data_at);
        Ok(data_at)
    }
}

#[test]
fn log_is_archived_with_a_store_unless_turned_off() {
    let is_archived = |settings: &str, compose: &str| {
        let (cluster, node) = with_store(settings, compose);
        !due(&cluster.state, &node).is_empty()
    };

    assert!(is_archived("", POSTGRES));
    assert!(!is_archived(
        "",
        &POSTGRES.replace("postgres:18", "mysql:9")
    ));
    let web = "services: {web: {image: web, volumes: ['db:/uploads']}, ";
    assert!(!is_archived("", &POSTGRES.replace("services: {", web)));
    for settings in [
        "backup: off",
        "backup: {wal: off}",
        "volumes: {db: {pause: off}}",
    ] {
        assert!(
            !is_archived(&format!("{settings}\n"), POSTGRES),
            "{settings}"
        );
    }

    let storeless = running("", POSTGRES);
    assert!(due(&storeless.state, &only(&storeless, "db").node).is_empty());
}

#[test]
fn server_that_exits_with_zero_is_restarted() {
    let cluster = running("", POSTGRES);
    let server = &cluster.state.deployments["shop"].spec().services["db"];

    assert_eq!(server.restart.condition, RestartCondition::Always);
}

#[test]
fn restore_stops_at_the_requested_time() {
    // The database is idle at the second time.
    for (wanted, reached) in [(62, 62), (604, 600)] {
        let mut shop = Archived::new();
        let restored = shop.restore(SnapshotChoice::At(shop.after(wanted)));
        assert_eq!(restored, Ok(shop.after(reached)));
    }
}

#[test]
fn time_that_the_log_may_not_reach_is_refused() {
    let mut shop = Archived::new();
    lose(&mut shop.cluster, &shop.node);
    let end = shop.after(600);

    let refusal = shop.restore(SnapshotChoice::At(shop.after(604)));
    assert!(refusal.unwrap_err().contains(&format!("`--at {end}`")));
    assert_eq!(shop.restore(SnapshotChoice::At(end)), Ok(end));
}

#[test]
fn latest_replays_the_log_only_for_lost_data() {
    let mut intact = Archived::new();
    assert_eq!(intact.restore(SnapshotChoice::Latest), Ok(intact.base.at));

    let mut lost = Archived::new();
    lose(&mut lost.cluster, &lost.node);
    assert_eq!(lost.restore(SnapshotChoice::Latest), Ok(lost.after(600)));
}

#[test]
fn loss_after_a_restore_brings_back_no_undone_write() {
    for seconds in [None, Some(62)] {
        let mut shop = Archived::new();
        let time = seconds.map(|seconds| shop.after(seconds));
        let chosen = shop.restore(time.map_or(SnapshotChoice::Latest, SnapshotChoice::At));
        complete(&mut shop.cluster);

        lose(&mut shop.cluster, &shop.node);
        assert_eq!(shop.restore(SnapshotChoice::Latest), Ok(chosen.unwrap()));
    }
}

#[test]
fn replay_keeps_the_backups_marks_of_the_servers_own_steps() {
    let mut shop = Archived::new();
    let goal = WalGoal::after(&shop.base).unwrap();
    let note = WalNote {
        server: due(&shop.cluster.state, &shop.node).remove(0).server,
        folder: String::new(),
        settings: String::new(),
        migrations: ["db", "web"]
            .map(|name| (name.into(), MigrationMark::default()))
            .into(),
        deployment: String::new(),
    };
    shop.base.migrations.clear();

    let data = note.describe(&shop.base, goal.replay(&shop.files).unwrap());
    assert_eq!(Vec::from_iter(data.migrations.into_keys()), ["web".into()]);
}

#[test]
fn restore_ends_the_stream_and_a_move_does_not() {
    let mut moved = Archived::new();
    begin_move(&mut moved.cluster, "db");
    complete(&mut moved.cluster);
    assert_eq!(row(&moved.cluster).unwrap().since, Some(moved.base.at));

    let mut shop = Archived::new();
    let late = start(&shop.cluster, None);
    shop.restore(SnapshotChoice::Latest).unwrap();
    complete(&mut shop.cluster);
    assert!(!tell(&mut shop.cluster, &shop.node, late));
    assert_eq!(row(&shop.cluster), None);
}

#[test]
fn gap_is_reported_until_an_extra_backup_closes_it() {
    let Archived {
        mut cluster,
        node,
        base,
        ..
    } = Archived::new();
    assert_eq!(due_base(&cluster, &node), None);

    let stall = WalStall {
        since: cluster.now,
        reason: "the bucket is gone".to_owned(),
    };
    assert!(tell(&mut cluster, &node, WalEvent::Stalled(stall.clone())));
    assert!(findings(&cluster).contains("the bucket is gone"));

    wait(&mut cluster, 600);
    begin(&mut cluster, &node, Some(stall.since));
    assert!(findings(&cluster).contains(&format!("has a gap since {}", stall.since)));

    let extra = back_up(&mut cluster, &node, "extra");
    assert!(!findings(&cluster).contains("write-ahead"));
    assert_eq!(row(&cluster).unwrap().since, Some(extra.at));

    let retention = Retention::Backups {
        keep: 1,
        tested: None,
    };
    assert!(retention.expired(&[base, extra.clone()], &extra).is_empty());
}

#[test]
fn log_expires_although_an_old_backup_stays() {
    let Archived { cluster, base, .. } = Archived::new();
    let on_day = |number: u32| {
        let mut backup = base.clone();
        backup.at = base.at + DAY * number;
        backup.wal.as_mut().unwrap().sealed_at = backup.at;
        backup
    };
    let backups = [0, 20, 22, 24, 30].map(on_day);
    let days = Vec::from_iter((0..=30).map(|number| day(on_day(number).at)));

    let retention = WalRetention::new(&cluster.state, &backups, DAY * 7, backups[4].at);
    let own = base.wal.as_ref().unwrap().stream.to_string();
    assert_eq!(retention.since(&own), Some(backups[2].at));
    assert_eq!(retention.expired(&own, &days), &days[..21]);
    assert_eq!(retention.expired("without a backup", &days), &days[..28]);
}

#[test]
fn backlog_takes_at_most_half_of_the_free_space() {
    assert!(may_keep(1 << 30, 2 << 30));
    assert!(!may_keep(2 << 30, 1 << 30));
    assert!(!may_keep(9 << 30, u64::MAX));
}
