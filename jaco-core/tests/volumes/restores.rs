//! A restore chooses a good backup, and names everything that it or the backups leave out.

use jaco_core::cluster::Command;
use jaco_core::cluster::backup::destination::Destination;
use jaco_core::cluster::deployment::{Phase, ReplicaState};
use jaco_core::cluster::volume_copies::{CopyFinding, CopyStep, TransferStage};
use jaco_core::error::Error;
use jaco_core::health::doctor::diagnose;
use jaco_core::ports::consensus::ConsensusStatus;
use jaco_core::use_cases::recovery::limit_store;
use jaco_core::volumes::backups::{ExpectedRepository, command_timeout, expired};
use jaco_core::volumes::restores::{RestoreRequest, check_import, choose, plan};
use jaco_core::volumes::snapshots::{Retention, SnapshotChoice};
use jaco_core::volumes::store::{
    SnapshotHistory, StoreContents, StoreRequest, StoreSettings, TestResult,
};
use jaco_core::volumes::tasks::due;
use jaco_core::volumes::view::volume_copies::status;
use jaco_testkit::builders::{Cluster, seen};

use crate::support::copies::{
    COMPOSE, VOLUME, adopt_elsewhere, back_up, complete, find, notices, restoring, snapshot,
    transfer, volume, wait, wanted, with_standby, with_store,
};
use crate::support::shop::{lose, only};
use crate::support::texts;

const YEARLY: &str = "backup: '0 0 1 1 *'\n";
const WITH_WAL: &str = "services: {db: {image: db, volumes: ['db:/db', 'wal:/wal']}}
volumes: {db: {}, wal: {}}
";

/// Returns backups of a volume that are a minute apart. Those whose ID starts with `bad` have
/// failed.
fn history(cluster: &mut Cluster, volume: &str, ids: &[&str]) -> SnapshotHistory {
    let mut snapshots = Vec::new();
    for id in ids {
        wait(cluster, 60);
        snapshots.push(snapshot(id, cluster));
    }

    let failed = ids.iter().filter(|id| id.starts_with("bad"));
    let tests = failed.map(|id| (TestResult::Failed.file_name(id), 0));

    let mut history = SnapshotHistory::default();
    history.add(volume.to_owned(), snapshots, &tests.collect());
    history
}

fn latest(key: &str) -> RestoreRequest {
    RestoreRequest::new(wanted(key), SnapshotChoice::Latest)
}

fn by_id(id: &str) -> RestoreRequest {
    RestoreRequest::new(wanted("db"), SnapshotChoice::Id(id.to_owned()))
}

/// Begins a restore, and returns its notices.
fn restore(
    cluster: &mut Cluster,
    history: &SnapshotHistory,
    request: &RestoreRequest,
) -> Result<String, Error> {
    let state = &cluster.state;
    let chosen = choose(state, history, request)?;
    let plan = plan(state, state.deployments["shop"].spec(), chosen, request)?;

    cluster.must(restoring(plan.transfers));
    Ok(texts(&plan.notices).join("\n"))
}

fn restored_id(cluster: &Cluster) -> String {
    transfer(cluster).unwrap().1.snapshots[VOLUME].clone()
}

#[test]
fn latest_skips_backups_that_failed_their_test() {
    for key in ["db", ""] {
        let (mut cluster, _) = with_store(YEARLY, COMPOSE);
        let history = history(&mut cluster, VOLUME, &["good", "bad"]);

        let notices = restore(&mut cluster, &history, &latest(key)).unwrap();
        assert_eq!(restored_id(&cluster), "good");
        assert!(notices.contains("`--snapshot bad`"), "{notices}");
    }
}

#[test]
fn failed_backup_is_restored_only_by_its_id() {
    let (mut cluster, _) = with_store(YEARLY, COMPOSE);
    let history = history(&mut cluster, VOLUME, &["bad"]);

    let refusal = restore(&mut cluster, &history, &latest("db")).unwrap_err();
    assert!(refusal.message.contains("no good backup"), "{refusal}");

    let notices = restore(&mut cluster, &history, &by_id("bad")).unwrap();
    assert_eq!(notices, "snapshot bad failed its test");
}

#[test]
fn service_runs_until_its_backup_is_verified() {
    let (mut cluster, _) = with_store(YEARLY, COMPOSE);
    let history = history(&mut cluster, VOLUME, &["good"]);
    restore(&mut cluster, &history, &latest("db")).unwrap();

    assert_eq!(transfer(&cluster).unwrap().1.stage, TransferStage::Loading);
    assert_eq!(only(&cluster, "db").phase, Phase::Active);
}

#[test]
fn renamed_volume_gets_a_snapshot_of_its_old_name() {
    let (mut cluster, _) = with_store(YEARLY, COMPOSE);
    let history = history(&mut cluster, "jaco_shop_old", &["before"]);

    let mut request = by_id("before");
    request.terms.options.skips_save = true;
    restore(&mut cluster, &history, &request).unwrap();

    let (_, transfer) = transfer(&cluster).unwrap();
    assert!(transfer.sources.values().eq(["jaco_shop_old"]));
    assert!(transfer.options.skips_save && !transfer.options.overwrites);
}

#[test]
fn restore_in_place_names_the_rest_of_the_group() {
    let (mut cluster, _) = with_store(YEARLY, WITH_WAL);
    let history = history(&mut cluster, VOLUME, &["good"]);

    let notices = restore(&mut cluster, &history, &latest("db")).unwrap();
    assert!(
        notices.contains("volume wal is mounted with it"),
        "{notices}"
    );
}

#[test]
fn restore_elsewhere_names_what_starts_empty() {
    let compose = WITH_WAL.replace("'wal:/wal'", "'wal:/wal', '/srv/logs:/logs', '/a', '/b'");
    let (mut cluster, node) = with_store(YEARLY, &compose);
    let mut observed = seen(&only(&cluster, "db"), ReplicaState::Running);
    observed.observation.volumes = ["/a".to_owned(), "/b".to_owned()].into();
    cluster.must(Command::Observe {
        node: node.clone(),
        observations: vec![observed],
    });

    let history = history(&mut cluster, VOLUME, &["good"]);
    lose(&mut cluster, &node);
    let notices = restore(&mut cluster, &history, &latest("db")).unwrap();
    for part in [
        "volume wal has no backup",
        "volume db:/a has no backup",
        "db:/logs is a path of the host",
    ] {
        assert!(notices.contains(part), "{part}: {notices}");
    }

    complete(&mut cluster);
    assert_ne!(only(&cluster, "db").node, node);

    let rows = status(&cluster.state, None).volumes.into_iter();
    let has_data: Vec<bool> = rows
        .map(|row| row.arrival.unwrap().data_at.is_some())
        .collect();
    assert_eq!(has_data, [true, false, false, false]);
}

#[test]
fn data_without_a_backup_is_named_unless_that_was_chosen() {
    let mounts =
        "'wal:/wal', '/srv/logs:/logs', '/tmp/cache', '/run/app.sock:/app.sock', '/etc/x:/x:ro'";
    let compose = WITH_WAL.replace("'wal:/wal'", mounts);
    let named = |settings: &str| {
        let notices = notices(&with_store(settings, &compose).0);
        let subjects = notices
            .lines()
            .map(|line| line.split(" has ").next().unwrap());
        subjects.map(str::to_owned).collect::<Vec<_>>()
    };

    assert_eq!(named(""), ["shop/db:/logs"]);
    assert!(named("backup: off").is_empty());

    let chosen = "volumes: {db: {backup: '0 0 1 1 *'}, wal: {backup: off}}
services: [{name: db, disposable: [/logs, /tmp/cache]}]";
    assert!(named(chosen).is_empty());
}

#[test]
fn store_is_refused_if_backups_would_become_unreadable() {
    use StoreContents::{Empty, Locked, Readable};

    let plain = StoreRequest::new(
        Destination::Directory("/b".to_owned()),
        String::new().into(),
    );
    let mut new = plain.clone();
    new.is_new = true;

    assert!(plain.check(Empty, false).is_ok() && plain.check(Readable, true).is_ok());
    assert!(
        plain
            .check(Locked, false)
            .unwrap_err()
            .message
            .contains("--password-file")
    );
    assert!(
        plain
            .check(Empty, true)
            .unwrap_err()
            .message
            .contains("--new")
    );
    assert!(new.check(Empty, true).is_ok() && new.check(Locked, true).is_err());
}

#[test]
fn minimum_age_outranks_keep() {
    let mut cluster = Cluster::of(1);
    let history = history(&mut cluster, VOLUME, &["a", "b", "c", "d"]);
    let all = &history.volumes[VOLUME];

    let retention = Retention::Backups {
        keep: 1,
        tested: None,
    };
    let settings = StoreSettings {
        min_age_seconds: 150,
    };

    assert_eq!(expired(&retention, &settings, all, &all[3]), ["a"]);
}

#[test]
fn commands_of_a_backup_have_their_timeout() {
    let settings = "volumes: {db: {backup: {schedule: '* * * * *', before: sync, timeout: 90s}}}";
    let (mut cluster, node) = with_store(settings, COMPOSE);
    wait(&mut cluster, 60);

    let task = due(&cluster.state, &node, cluster.now).remove(0);
    assert_eq!(command_timeout(&cluster.state, &task).as_secs(), 90);
}

#[test]
fn latest_skips_the_backups_of_a_restored_copy_and_of_the_abandoned_side() {
    let (mut cluster, _) = with_store(YEARLY, COMPOSE);
    let first = cluster.state.epoch();
    let mut snapshots = vec![snapshot("shared", &cluster)];
    snapshots[0].origin.clone_from(&first);

    wait(&mut cluster, 60);
    cluster.state.begin_epoch(cluster.now);
    wait(&mut cluster, 60);
    for origin in [format!("{first}-1"), first] {
        let mut foreign = snapshot(&origin, &cluster);
        foreign.origin = origin;
        snapshots.push(foreign);
    }

    let mut history = SnapshotHistory::default();
    history.add(VOLUME.to_owned(), snapshots, &Default::default());
    history.mark_foreign(&cluster.state);
    assert_eq!(history.foreign.len(), 2);

    let notices = restore(&mut cluster, &history, &latest("db")).unwrap();
    assert_eq!(restored_id(&cluster), "shared");
    assert!(notices.contains("from another cluster"), "{notices}");
}

#[test]
fn loss_does_not_bring_back_what_a_restore_replaced() {
    let (mut cluster, node) = with_store(YEARLY, COMPOSE);
    let history = history(&mut cluster, VOLUME, &["good", "rejected"]);
    wait(&mut cluster, 60);
    restore(&mut cluster, &history, &by_id("good")).unwrap();
    complete(&mut cluster);

    let chosen = choose(&cluster.state, &history, &latest("db")).unwrap();
    assert_eq!(chosen.snapshots[VOLUME].id, "rejected");

    let mut request = latest("db");
    request.has_vanished = true;
    let chosen = choose(&cluster.state, &history, &request).unwrap();
    assert_eq!(chosen.snapshots[VOLUME].id, "good");

    lose(&mut cluster, &node);
    let notices = restore(&mut cluster, &history, &latest("db")).unwrap();
    assert_eq!(restored_id(&cluster), "good");
    assert!(notices.contains("`--snapshot rejected`"), "{notices}");
}

#[test]
fn lost_volume_is_restored_next_to_an_adopted_one() {
    let (mut cluster, home) = with_store(YEARLY, WITH_WAL);
    let history = history(&mut cluster, "jaco_shop_wal", &["good"]);
    let node = adopt_elsewhere(&mut cluster, &home);

    assert_eq!(restore(&mut cluster, &history, &latest("wal")).unwrap(), "");
    assert!(transfer(&cluster).unwrap().1.names().eq(["jaco_shop_wal"]));

    complete(&mut cluster);
    assert_eq!(only(&cluster, "db").node, node);
}

#[test]
fn restore_counts_as_a_backup_only_in_its_own_store() {
    let (mut cluster, _) = with_store(YEARLY, COMPOSE);
    let history = history(&mut cluster, VOLUME, &["good"]);
    restore(&mut cluster, &history, &latest("db")).unwrap();
    complete(&mut cluster);

    for (place, expected) in [
        ("/backups", ExpectedRepository::Any),
        ("/other", ExpectedRepository::Unused),
    ] {
        let mut store = cluster.state.volume_copies.store.clone().unwrap();
        store.destination = Destination::Directory(place.to_owned());
        cluster.must(Command::VolumeCopies(CopyStep::SetStore(store)));
        assert_eq!(ExpectedRepository::of(&cluster.state, &volume()), expected);
    }
}

#[test]
fn read_only_store_leaves_data_unprotected() {
    let (mut cluster, _) = with_store(YEARLY, COMPOSE);

    for is_read_only in [true, false] {
        let command = limit_store(&cluster.state, is_read_only).unwrap();
        cluster.must(command);
        assert_eq!(notices(&cluster).contains("read-only"), is_read_only);
    }
}

#[test]
fn restore_names_a_newer_backup_that_the_store_has_lost() {
    let (mut cluster, node) = with_store(YEARLY, COMPOSE);
    let history = history(&mut cluster, VOLUME, &["old"]);
    wait(&mut cluster, 60);
    back_up(&mut cluster, &node);

    let notices = restore(&mut cluster, &history, &latest("db")).unwrap();
    assert!(notices.contains("missing or damaged"), "{notices}");
}

#[test]
fn restore_keeps_the_newer_standby_copy_of_a_lost_volume() {
    for is_down in [false, true] {
        let (mut cluster, node, _) = with_standby();
        let mut backup = snapshot("older", &cluster);
        backup.at.0 -= 1_000;
        let mut history = SnapshotHistory::default();
        history.add(VOLUME.to_owned(), vec![backup], &Vec::new());

        if is_down {
            lose(&mut cluster, &node);
        } else {
            find(&mut cluster, &node, &CopyFinding::VolumeMissing);
        }
        let mut request = latest("db");
        let refusal = restore(&mut cluster, &history, &request).unwrap_err();
        assert!(refusal.message.contains("promote shop/db"), "{refusal}");

        request.terms.options.skips_save = true;
        restore(&mut cluster, &history, &request).unwrap();
    }
}

#[test]
fn import_keeps_the_standby_copy_of_a_lost_volume() {
    let (mut cluster, node, _) = with_standby();
    check_import(&cluster.state, &volume()).unwrap();

    find(&mut cluster, &node, &CopyFinding::VolumeMissing);
    assert!(check_import(&cluster.state, &volume()).is_err());
}

#[test]
fn backup_without_any_volume_is_reported() {
    let compose = "services: {db: {image: db, volumes: ['/srv/db:/db']}}";

    for (settings, is_reported) in [(YEARLY, true), ("", true), ("backup: off", false)] {
        let (cluster, _) = with_store(settings, compose);
        assert_eq!(notices(&cluster).contains("is in no backup"), is_reported);

        let findings = diagnose(&cluster.state, &ConsensusStatus::default(), None).findings;
        let problems: String = findings
            .into_iter()
            .map(|finding| finding.problem)
            .collect();
        assert_eq!(problems.contains("is in no backup"), is_reported);
    }
}
