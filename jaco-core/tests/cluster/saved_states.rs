//! The store keeps a thinning series of states, and a restore never guesses between two clusters.

use std::time::Duration;

use jaco_core::cluster::ClusterState;
use jaco_core::cluster::backup::BackupMeta;
use jaco_core::cluster::backup::catalog::{SavedState, choose, fingerprint, retain};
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
