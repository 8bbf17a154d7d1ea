//! Tests that timeouts are shortened for dead members only, and never for slow ones.

use std::collections::BTreeSet;
use std::time::Duration;

use jaco_core::cluster::queries::failure_detection::{
    LEADER_LEASE, UNREACHABLE_AFTER, elect_after, is_lost, suspects,
};
use jaco_core::ports::consensus::MemberProbe::{Accepted, Refused, Unanswered};
use jaco_core::ports::consensus::{ConsensusStatus, Follower};
use jaco_testkit::builders::Cluster;

#[test]
fn voters_take_turns_after_the_lease_of_a_leader_that_is_gone() {
    let voters = BTreeSet::from([1, 2, 3, 4, 5]);
    for probe in [Refused, Unanswered] {
        let turns = [1, 3, 4, 5].map(|me| elect_after(me, 2, &voters, probe).unwrap());
        assert!(turns[0] > LEADER_LEASE);
        assert!(turns.is_sorted_by(|a, b| a < b), "{turns:?}");
        // Neither the leader nor a nonvoter has a turn.
        assert_eq!(
            [2, 6].map(|me| elect_after(me, 2, &voters, probe)),
            [None; 2]
        );
    }
}

#[test]
fn slow_leader_keeps_the_regular_timeout() {
    assert_eq!(
        elect_after(1, 2, &BTreeSet::from([1, 2, 3]), Accepted),
        None
    );
}

/// Returns the leader's status after the second node has been silent for `millis`.
fn silent_for(cluster: &Cluster, millis: u64) -> ConsensusStatus {
    let silent_for = Duration::from_millis(millis);
    let member = cluster.state.nodes["n2"].member;
    ConsensusStatus {
        followers: [(member, Follower { lag: 0, silent_for })].into(),
        ..ConsensusStatus::default()
    }
}

#[test]
fn only_a_host_that_does_not_answer_is_lost_early() {
    let cluster = Cluster::of(3);
    let found = |millis| {
        suspects(
            &cluster.state,
            &silent_for(&cluster, millis),
            UNREACHABLE_AFTER,
        )
    };
    assert!(found(1_900).is_empty());
    let [node] = found(2_100)[..] else {
        panic!("expected one suspect");
    };
    let lost = |millis, probe| is_lost(node, &silent_for(&cluster, millis), probe);
    assert!(lost(2_900, Unanswered));
    assert!(!lost(4_900, Accepted) && !lost(4_900, Refused));
    // The node responded during the probe.
    assert!(!lost(50, Unanswered));
}

#[test]
fn longer_setting_applies_to_every_outage() {
    let cluster = Cluster::of(3);
    let status = silent_for(&cluster, 30_000);
    assert!(suspects(&cluster.state, &status, Duration::from_secs(60)).is_empty());
}
