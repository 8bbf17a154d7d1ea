//! The store keeps a thinning series of states, and a restore never guesses between two clusters.

use std::assert_matches;
use std::time::Duration;

use jaco_core::cluster::backup::catalog::{SavedState, choose, fingerprint, retain};
use jaco_core::cluster::backup::{BackupMeta, conflicts};
use jaco_core::cluster::node_findings::{NodeFinding, StoreConflict};
use jaco_core::cluster::{ClusterState, Command};
use jaco_core::time::Timestamp;

use crate::support::copies::{COMPOSE, wait, with_store};
use crate::support::shop::scale;

const HOUR: u64 = 3_600_000;

fn saved(state: &ClusterState, at: u64) -> SavedState {
    let mut meta = BackupMeta::of(state, 1, "0.3.0").unwrap();
    meta.taken_at = Timestamp(at);

    SavedState::new(state, meta, &[], |_| true)
}

#[test]
fn command_is_saved_and_idle_time_is_not() {
    let (mut cluster, _) = with_store("", COMPOSE);
    let before = fingerprint(&cluster.state).unwrap();

    wait(&mut cluster, 600);
    assert_eq!(fingerprint(&cluster.state).unwrap(), before);

    cluster.must(scale("db", 0));
    assert_ne!(fingerprint(&cluster.state).unwrap(), before);
}

#[test]
fn burst_of_changes_displaces_no_earlier_state() {
    let (cluster, _) = with_store("", COMPOSE);
    let now = 1_000 * HOUR;
    let times = [HOUR, 481 * HOUR, 482 * HOUR, 990 * HOUR]
        .into_iter()
        .chain(now - 50..now);
    let all = times.map(|at| saved(&cluster.state, at)).collect();

    let (kept, _) = retain(all, Duration::ZERO, Timestamp(now));
    let kept = Vec::from_iter(kept.iter().map(|state| state.meta.taken_at.0));
    assert_eq!(kept, [now - 1, now - 2, now - 3, 990 * HOUR, 482 * HOUR]);
}

#[test]
fn restore_takes_the_only_successor_or_asks() {
    let (cluster, _) = with_store("", COMPOSE);
    let successor = |seconds| {
        let mut state = cluster.state.clone();
        state.begin_epoch(cluster.now + Duration::from_secs(seconds));
        saved(&state, 2 * HOUR)
    };
    let abandoned = saved(&cluster.state, 3 * HOUR);
    let all = [
        saved(&cluster.state, HOUR),
        abandoned,
        successor(1),
        successor(2),
    ];

    assert_eq!(choose(&all[..3], "", None).unwrap(), &all[2]);
    assert_eq!(choose(&all, "", Some(Timestamp(HOUR))).unwrap(), &all[0]);
    assert_eq!(choose(&all, &all[0].epoch, None).unwrap(), &all[1]);

    let refusal = choose(&all, "", None).unwrap_err();
    assert!(refusal.message.contains("--epoch"), "{refusal}");
}

#[test]
fn cluster_that_went_backwards_saves_into_a_new_epoch() {
    let (mut cluster, node) = with_store("", COMPOSE);
    let old_disk = cluster.state.clone();
    cluster.must(scale("db", 0));
    let newest = [saved(&cluster.state, cluster.now.0)];
    assert_eq!(conflicts::find(&cluster.state, &newest, cluster.now), None);

    // Another command gets the index of the forgotten one.
    cluster.state = old_disk;
    wait(&mut cluster, 60);
    cluster.must(scale("db", 0));
    let conflict = conflicts::find(&cluster.state, &newest, cluster.now);
    assert_matches!(conflict, Some(StoreConflict::Ahead { .. }));

    cluster.must(Command::ReportOfNode(
        node.clone(),
        NodeFinding::ComparedStore(conflict.clone()),
    ));
    assert_ne!(cluster.state.epoch(), newest[0].epoch);
    assert_eq!(
        conflicts::find(&cluster.state, &newest, cluster.now),
        conflict
    );

    wait(&mut cluster, 86_401);
    assert_eq!(conflicts::find(&cluster.state, &newest, cluster.now), None);
}

#[test]
fn copy_supersedes_a_cluster_only_while_it_runs() {
    let (cluster, _) = with_store("", COMPOSE);
    let mut copy = cluster.state.clone();
    copy.begin_epoch(cluster.now);
    let all = [saved(&copy, HOUR), saved(&cluster.state, 3 * HOUR)];
    let conflict_at = |at| conflicts::find(&cluster.state, &all, Timestamp(at));

    assert_matches!(conflict_at(2 * HOUR), Some(StoreConflict::Superseded(_)));
    assert_eq!(conflict_at(3 * HOUR), None);
    assert!(choose(&all, "", None).is_err());
}
