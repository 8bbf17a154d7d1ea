//! Tests raft membership: changes happen one at a time, and a node leaves only after it has seen
//! its removal.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use jaco_core::access::Caller;
use jaco_core::cluster::node::NodeCondition;
use jaco_core::cluster::{ClusterState, Command};
use jaco_core::id::{MemberId, NodeName};
use jaco_core::members::group::{CaughtUp, MembershipAction, plan, successor_before};
use jaco_core::ports::consensus::{ConsensusStatus, Follower};
use jaco_core::time::Timestamp;
use jaco_testkit::builders::{Cluster, try_command};
use proptest::prelude::*;

const UNREACHABLE_AFTER: Duration = Duration::from_secs(5);
const NOW: Timestamp = Timestamp(100_000);

/// A raft group as seen by its leader, member 1.
#[derive(Clone, Debug)]
struct Group {
    status: ConsensusStatus,
    caught_up: CaughtUp,
}

impl Group {
    fn of(voters: &[MemberId], learners: &[MemberId]) -> Self {
        let follower = Follower {
            lag: 0,
            silent_for: Duration::ZERO,
        };
        let others = voters.iter().chain(learners).filter(|id| **id != 1);
        let status = ConsensusStatus {
            me: 1,
            leader: Some(1),
            term: 1,
            applied: 1,
            voters: voters.iter().copied().collect(),
            learners: learners.iter().copied().collect(),
            followers: others.map(|id| (*id, follower)).collect(),
            awaits_upgrade: false,
        };
        let mut group = Self {
            status,
            caught_up: CaughtUp::default(),
        };
        group.look(Timestamp(0));
        group
    }

    fn look(&mut self, at: Timestamp) {
        self.caught_up.update(&self.status, at);
    }

    fn plan(&self, state: &ClusterState) -> Vec<MembershipAction> {
        plan(state, &self.status, &self.caught_up, UNREACHABLE_AFTER, NOW)
    }

    fn execute(&mut self, action: &MembershipAction) {
        match action {
            MembershipAction::AddLearner { member, .. } => {
                self.status.learners.insert(*member);
                let (lag, silent_for) = (0, Duration::ZERO);
                self.status
                    .followers
                    .insert(*member, Follower { lag, silent_for });
                self.look(Timestamp(0));
            }
            MembershipAction::ChangeVoters {
                voters, removed, ..
            } => {
                let members = self.status.voters.union(&self.status.learners);
                let others = members.filter(|id| !voters.contains(id) && !removed.contains(id));
                self.status.learners = others.copied().collect();
                self.status.voters = voters.clone();
            }
            MembershipAction::SetCondition { .. } => {}
        }
    }
}

fn is_change(action: &MembershipAction) -> bool {
    !matches!(action, MembershipAction::SetCondition { .. })
}

fn remove(cluster: &mut Cluster, name: &str) {
    let node = NodeName::new(name);
    cluster.must(Command::NodeRemove {
        node,
        force: true,
        is_compromised: false,
    });
}

fn set_voter(name: &str, value: &str) -> Command {
    Command::NodeLabel {
        node: NodeName::new(name),
        set: BTreeMap::from([("jaco.voter".to_owned(), value.to_owned())]),
        remove: BTreeSet::new(),
    }
}

proptest! {
    #[test]
    fn labelled_nodes_end_up_without_a_vote(
        nodes in 2..10u64,
        excluded in prop::collection::btree_set(2..10u64, 0..8),
    ) {
        let mut cluster = Cluster::of(usize::try_from(nodes).unwrap());
        let mut group = Group::of(&[1], &Vec::from_iter(2..=nodes));
        let mut settle = |state: &ClusterState| {
            for _ in 0..8 {
                for action in group.plan(state) {
                    group.execute(&action);
                }
            }
            assert_eq!(group.plan(state), []);
            group.status.voters.clone()
        };
        settle(&cluster.state);

        for id in excluded.range(..=nodes) {
            cluster.must(set_voter(&format!("n{id}"), "false"));
        }
        let voters = settle(&cluster.state);

        let allowed = (1..=nodes).filter(|id| !excluded.contains(id)).count();
        prop_assert!(voters.is_disjoint(&excluded));
        prop_assert_eq!(voters.len(), jaco_core::members::voters::target(allowed));
    }

    #[test]
    fn group_changes_one_step_at_a_time_without_two_voters(
        nodes in 1..10usize,
        silent in prop::collection::btree_map(2..10u64, (0..10_000u64, 0..40u64), 0..5),
        removed in prop::collection::btree_set(2..10usize, 0..4),
    ) {
        let mut cluster = Cluster::of(nodes);
        let everyone: Vec<MemberId> = (1..=nodes as u64).collect();
        let mut group = Group::of(&[1], &everyone[1..]);
        for (id, (millis, lag)) in silent {
            if let Some(follower) = group.status.followers.get_mut(&id) {
                let silent_for = Duration::from_millis(millis);
                *follower = Follower { lag, silent_for };
            }
        }
        for number in removed.into_iter().filter(|number| *number <= nodes) {
            remove(&mut cluster, &format!("n{number}"));
        }
        for _ in 0..12 {
            group.look(Timestamp(0));
            let actions = group.plan(&cluster.state);
            prop_assert!(actions.iter().filter(|action| is_change(action)).count() <= 1);
            for action in &actions {
                group.execute(action);
            }
            prop_assert_eq!(group.status.voters.len() % 2, 1, "{:?}", group.status.voters);
            prop_assert!(group.status.voters.contains(&1));
        }
    }
}

#[test]
fn new_member_becomes_learner_then_voter() {
    let cluster = Cluster::of(3);
    let mut group = Group::of(&[1], &[2]);
    let mut voters = Vec::new();
    for _ in 0..4 {
        for action in group.plan(&cluster.state) {
            group.execute(&action);
        }
        voters.push(group.status.voters.len());
    }
    assert_eq!(voters, [1, 3, 3, 3]);
}

#[test]
fn removed_node_leaves_after_seeing_its_removal() {
    let mut cluster = Cluster::of(4);
    let mut group = Group::of(&[1, 2, 3], &[4]);
    remove(&mut cluster, "n4");
    group.status.followers.get_mut(&4).unwrap().lag = 1;
    assert_eq!(group.plan(&cluster.state), []);
    group.status.followers.get_mut(&4).unwrap().lag = 0;
    let expect = MembershipAction::ChangeVoters {
        voters: BTreeSet::from([1, 2, 3]),
        promoted: vec![],
        removed: BTreeSet::from([4]),
    };
    assert_eq!(group.plan(&cluster.state), [expect]);
}

#[test]
fn regression_removing_one_of_three_voters_leaves_one() {
    let mut cluster = Cluster::of(3);
    let group = Group::of(&[1, 2, 3], &[]);
    remove(&mut cluster, "n2");
    let actions = group.plan(&cluster.state);
    let [MembershipAction::ChangeVoters { voters, .. }] = actions.as_slice() else {
        panic!("{actions:?}");
    };
    assert_eq!(*voters, BTreeSet::from([1]));
}

#[test]
fn silent_node_becomes_unreachable_with_hysteresis() {
    let mut cluster = Cluster::of(3);
    let mut group = Group::of(&[1, 2, 3], &[]);
    let mut seen = BTreeMap::new();
    for millis in [6_000, 4_000, 1_000] {
        group.status.followers.get_mut(&2).unwrap().silent_for = Duration::from_millis(millis);
        for action in group.plan(&cluster.state) {
            if let MembershipAction::SetCondition { node, condition } = action {
                seen.insert(millis, condition);
                cluster.must(Command::NodeCondition { node, condition });
            }
        }
    }
    let (down, up) = (NodeCondition::Unreachable, NodeCondition::Reachable);
    assert_eq!(seen, BTreeMap::from([(6_000, down), (1_000, up)]));
}

#[test]
fn leader_transfers_to_responsive_voter_with_least_lag() {
    // Members 2 and 3 are voters and member 4 is a learner. Each pair holds the lag and the
    // milliseconds since the last response.
    let check = |followers: [(u64, u64); 3], expect: Option<MemberId>| {
        let mut status = Group::of(&[1, 2, 3], &[4]).status;
        for (follower, (lag, millis)) in status.followers.values_mut().zip(followers) {
            let silent_for = Duration::from_millis(millis);
            *follower = Follower { lag, silent_for };
        }
        assert_eq!(status.successor(), expect, "{followers:?}");
    };
    check([(5, 0), (3, 999), (0, 0)], Some(3));
    check([(5, 0), (3, 1_000), (0, 0)], Some(2));
    check([(5, 1_000), (3, 60_000), (0, 0)], None);
}

#[test]
fn labelled_leader_keeps_its_vote_until_another_is_ready() {
    let mut cluster = Cluster::of(2);
    cluster.must(set_voter("n1", "false"));
    let mut group = Group::of(&[1], &[2]);

    group.status.followers.get_mut(&2).unwrap().lag = 1_000;
    group.look(Timestamp(0));
    assert_eq!(group.plan(&cluster.state), []);

    group.status.followers.get_mut(&2).unwrap().lag = 0;
    group.look(Timestamp(0));
    group.execute(&group.plan(&cluster.state)[0]);
    assert_eq!(group.status.voters, BTreeSet::from([2]));

    // The change is repeated for as long as the demoted member leads.
    assert_eq!(group.plan(&cluster.state).len(), 1);
}

#[test]
fn labelled_node_votes_once_no_other_is_left() {
    let mut cluster = Cluster::of(2);
    cluster.must(set_voter("n2", "false"));
    remove(&mut cluster, "n1");

    let mut group = Group::of(&[1], &[2]);
    group.execute(&group.plan(&cluster.state)[0]);
    assert_eq!(group.status.voters, BTreeSet::from([2]));
}

#[test]
fn voter_label_is_checked_before_it_is_written() {
    let mut cluster = Cluster::of(2);
    let caller = Caller::local("n1".into(), 0, "root".to_owned());
    let refusal = |cluster: &Cluster, name: &str, value: &str| {
        let checked = try_command(&cluster.state, &caller.author, &set_voter(name, value));
        checked.err().map(|error| error.message).unwrap_or_default()
    };
    assert!(refusal(&cluster, "n2", "no").contains("must be true or false"));
    assert_eq!(refusal(&cluster, "n2", "false"), "");

    cluster.must(set_voter("n2", "false"));
    assert!(refusal(&cluster, "n1", "false").contains("last node that may vote"));
}

#[test]
fn voter_that_has_just_failed_does_not_remain_the_only_one() {
    let mut labelled = Cluster::of(3);
    labelled.must(set_voter("n1", "false"));
    let mut removed = Cluster::of(3);
    remove(&mut removed, "n1");

    for cluster in [labelled, removed] {
        // It has missed only the entry with that command.
        let mut group = Group::of(&[1, 2, 3], &[]);
        group.status.followers.get_mut(&2).unwrap().lag = 1;

        group.execute(&group.plan(&cluster.state)[0]);
        assert_eq!(group.status.voters, BTreeSet::from([3]));
    }
}

#[test]
fn leader_hands_over_before_its_removal_if_needed() {
    let state = Cluster::of(3).state;
    let successor = |group: &Group, name: &str| {
        let command = Command::NodeRemove {
            node: NodeName::new(name),
            force: true,
            is_compromised: false,
        };
        successor_before(&state, &group.status, &command).map_err(|error| error.message)
    };
    let silence = |group: &mut Group, id: MemberId| {
        group.status.followers.get_mut(&id).unwrap().silent_for = Duration::from_secs(2);
    };

    let mut three = Group::of(&[1, 2, 3], &[]);
    assert_eq!(successor(&three, "n1"), Ok(None));
    silence(&mut three, 2);
    assert_eq!(successor(&three, "n1"), Ok(Some(3)));

    let mut one = Group::of(&[1], &[2, 3]);
    assert_eq!(successor(&one, "n2"), Ok(None));
    assert_eq!(successor(&one, "n1"), Ok(Some(2)));
    silence(&mut one, 2);
    silence(&mut one, 3);
    assert!(
        successor(&one, "n1")
            .unwrap_err()
            .contains("no other node is ready")
    );
}

#[test]
fn learners_are_promoted_after_the_clock_steps_back() {
    let mut group = Group::of(&[1], &[2, 3]);
    group.caught_up = CaughtUp::default();
    group.look(NOW + Duration::from_secs(3_600));
    group.look(Timestamp(0));

    for action in group.plan(&Cluster::of(3).state) {
        group.execute(&action);
    }
    assert_eq!(group.status.voters, BTreeSet::from([1, 2, 3]));
}

#[test]
fn leader_that_is_a_learner_gets_its_vote_back() {
    let mut group = Group::of(&[2], &[1, 3]);

    for action in group.plan(&Cluster::of(3).state) {
        group.execute(&action);
    }
    assert_eq!(group.status.voters, BTreeSet::from([1, 2, 3]));
}
