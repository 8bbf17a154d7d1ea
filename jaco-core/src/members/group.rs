//! Reconciles the raft group with the members in the state. Runs on the leader only.
//!
//! Invariants (`tests/cluster/members_props.rs`): at most one membership change runs at a time; a
//! removed node leaves the group only after it has had a chance to learn of its removal; a node is
//! kept from voting only when a majority of the new voters is ready.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::voter_label::may_vote;
use super::voters::{self, MemberStanding};
use crate::cluster::command::Command;
use crate::cluster::consensus::ConsensusStatus;
use crate::cluster::node::{Node, NodeCondition};
use crate::cluster::state::ClusterState;
use crate::error::{Error, ErrorCode};
use crate::id::{MemberId, NodeName};
use crate::time::Timestamp;

/// Maximum lag, in log entries, at which a follower counts as caught up.
const CAUGHT_UP_LAG: u64 = 16;

/// Silence after which a follower is not relied on for a smaller set of voters.
const RESPONSIVE_WITHIN: Duration = Duration::from_secs(1);

/// A membership action for the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MembershipAction {
    AddLearner {
        member: MemberId,
        node: NodeName,
        address: String,
    },
    /// Set the voters to exactly these members, and drop `removed` from the raft group.
    ChangeVoters {
        voters: BTreeSet<MemberId>,
        promoted: Vec<NodeName>,
        removed: BTreeSet<MemberId>,
    },
    SetCondition {
        node: NodeName,
        condition: NodeCondition,
    },
}

/// The time since which each follower has been caught up. Kept in the leader's memory only.
#[derive(Clone, Debug, Default)]
pub struct CaughtUp(BTreeMap<MemberId, Timestamp>);

impl CaughtUp {
    /// Updates the record from the followers' current lag.
    pub fn update(&mut self, status: &ConsensusStatus, now: Timestamp) {
        self.0.retain(|id, _| {
            status
                .followers
                .get(id)
                .is_some_and(|follower| follower.lag <= CAUGHT_UP_LAG)
        });
        for (id, follower) in &status.followers {
            if follower.lag <= CAUGHT_UP_LAG {
                // A clock that steps back would otherwise delay the promotion by that step.
                let since = self.0.entry(*id).or_insert(now);
                *since = now.min(*since);
            }
        }
    }

    fn duration(&self, id: MemberId, now: Timestamp) -> Duration {
        self.0
            .get(&id)
            .map_or(Duration::ZERO, |since| now.since(*since))
    }
}

/// Returns the next membership actions, or none if the raft group matches the state.
pub fn plan(
    state: &ClusterState,
    status: &ConsensusStatus,
    caught_up: &CaughtUp,
    unreachable_after: Duration,
    now: Timestamp,
) -> Vec<MembershipAction> {
    let mut actions = conditions(state, status, unreachable_after);
    let in_group = |id: &MemberId| status.voters.contains(id) || status.learners.contains(id);
    if let Some(node) = state.nodes.values().find(|node| !in_group(&node.member)) {
        actions.push(MembershipAction::AddLearner {
            member: node.member,
            node: node.name.clone(),
            address: node.cluster_address.clone(),
        });
        return actions;
    }

    let members = members(state, status, caught_up, unreachable_after, now);
    let electable = electable(state, &members);
    let change = removal(status, &members, &electable, unreachable_after)
        .or_else(|| exclusion(state, status, &members))
        .or_else(|| voter_change(status, &electable));
    actions.extend(change);
    actions
}

/// Returns the member that must become the only voter and the leader before a command is written.
///
/// Members reject a removed node at once. A leader that removes itself can therefore not change
/// the voters any more, and the others must be able to elect a leader without it.
///
/// # Errors
///
/// `validation_failed` if such a member is needed, and none responds.
pub fn successor_before(
    state: &ClusterState,
    status: &ConsensusStatus,
    command: &Command,
) -> Result<Option<MemberId>, Error> {
    let Command::NodeRemove { node: name, .. } = command.plain() else {
        return Ok(None);
    };
    let (leaving, others): (Vec<&Arc<Node>>, Vec<&Arc<Node>>) =
        state.nodes.values().partition(|node| node.name == *name);
    let is_leader = leaving.iter().any(|node| node.member == status.me);

    let is_voter = |node: &Node| status.voters.contains(&node.member);
    let responsive = || {
        others
            .iter()
            .filter(|node| has_recent_answer(status, node.member))
    };
    let votes = responsive().filter(|node| is_voter(node)).count();
    if !is_leader || others.is_empty() || votes * 2 > status.voters.len() {
        return Ok(None);
    }

    let successor = responsive().min_by_key(|node| (!may_vote(node), !is_voter(node)));
    let successor = successor.ok_or_else(|| {
        let message = format!(
            "{name} leads the cluster, and no other node is ready to take over; start one first"
        );
        Error::new(ErrorCode::ValidationFailed, message).with("node", name)
    })?;
    Ok(Some(successor.member))
}

/// Returns true if all members vote, and all have just answered the leader.
pub fn is_steady(status: &ConsensusStatus) -> bool {
    let mut followers = status.followers.keys();

    status.learners.is_empty() && followers.all(|id| has_recent_answer(status, *id))
}

fn has_recent_answer(status: &ConsensusStatus, id: MemberId) -> bool {
    let follower = status.followers.get(&id);
    follower.is_some_and(|follower| {
        follower.lag <= CAUGHT_UP_LAG && follower.silent_for < RESPONSIVE_WITHIN
    })
}

/// Returns the members, and marks each voter that lacks part of the log as unreachable.
///
/// The log ends with the command that shrinks the set of voters, so a voter that has all of it was
/// alive after that command. A timeout would miss a voter that failed just before it.
fn with_confirmed_voters(
    status: &ConsensusStatus,
    members: &[MemberStanding],
) -> Vec<MemberStanding> {
    let mut members = members.to_vec();
    for member in members.iter_mut().filter(|member| member.voter) {
        member.reachable &= has_whole_log(status, member.id);
    }
    members
}

fn has_whole_log(status: &ConsensusStatus, id: MemberId) -> bool {
    let follower = status.followers.get(&id);
    id == status.me
        || (has_recent_answer(status, id) && follower.is_some_and(|follower| follower.lag == 0))
}

fn is_excluded(state: &ClusterState, member: &MemberStanding) -> bool {
    state.member(member.id).is_some_and(|node| !may_vote(node))
}

/// Returns the members that the voter policy chooses from: the voters, and the others that may
/// vote. A cluster needs a voter, so labels are ignored if they leave none.
fn electable(state: &ClusterState, members: &[MemberStanding]) -> Vec<MemberStanding> {
    let mut electable = members.to_vec();
    electable.retain(|member| member.voter || !is_excluded(state, member));

    if electable.is_empty() {
        return members.to_vec();
    }
    electable
}

/// Demotes the voters, and replaces the leader, whose label keeps them from voting.
fn exclusion(
    state: &ClusterState,
    status: &ConsensusStatus,
    members: &[MemberStanding],
) -> Option<MembershipAction> {
    let (excluded, allowed): (Vec<MemberStanding>, Vec<MemberStanding>) = members
        .iter()
        .cloned()
        .partition(|member| is_excluded(state, member));
    let is_leader = |member: &MemberStanding| member.id == status.me;
    if !excluded
        .iter()
        .any(|member| member.voter || is_leader(member))
    {
        return None;
    }

    // A change to voters that cannot form a majority would stop all writes.
    let voters = voters::after_removal(status.me, &with_confirmed_voters(status, &allowed));
    let is_ready = |member: &&MemberStanding| has_whole_log(status, member.id);
    let ready = allowed.iter().filter(is_ready);
    let ready = ready.filter(|member| voters.contains(&member.id)).count();
    (ready * 2 > voters.len()).then(|| change_to(voters, &allowed))
}

fn is_silent(status: &ConsensusStatus, id: MemberId, limit: Duration) -> bool {
    let follower = status.followers.get(&id);
    follower.is_some_and(|follower| follower.silent_for > limit)
}

/// Returns true for a leader that no member has answered for `limit`. If it has been removed, it
/// never learns of its successor.
pub fn is_ignored_leader(status: &ConsensusStatus, limit: Duration) -> bool {
    status.is_leader()
        && status
            .followers
            .keys()
            .all(|id| is_silent(status, *id, limit))
}

/// Returns true if a node should conclude that it was removed while partitioned, because most other
/// members reject its certificate as revoked.
///
/// A single member could be compromised, so it cannot make the node delete its state.
pub fn was_removed(others: usize, refused_by: usize) -> bool {
    refused_by * 2 > others
}

fn conditions(
    state: &ClusterState,
    status: &ConsensusStatus,
    limit: Duration,
) -> Vec<MembershipAction> {
    let condition = |id: MemberId| match status.followers.get(&id) {
        _ if id == status.me => Some(NodeCondition::Reachable),
        None => None,
        Some(follower) if follower.silent_for > limit => Some(NodeCondition::Unreachable),
        Some(follower) if follower.silent_for < limit / 2 => Some(NodeCondition::Reachable),
        // Hysteresis: keep the current condition between the two limits, so a slow node does not
        // flap.
        Some(_) => None,
    };
    let changed = state.nodes.values().filter_map(|node| {
        let condition = condition(node.member)?;
        (condition != node.condition).then(|| MembershipAction::SetCondition {
            node: node.name.clone(),
            condition,
        })
    });
    changed.collect()
}

/// Removes members that are no longer in the state, once they are caught up or unreachable.
fn removal(
    status: &ConsensusStatus,
    members: &[MemberStanding],
    electable: &[MemberStanding],
    limit: Duration,
) -> Option<MembershipAction> {
    let known: BTreeSet<MemberId> = members.iter().map(|member| member.id).collect();
    let group = status.voters.union(&status.learners);
    let gone: BTreeSet<MemberId> = group.copied().filter(|id| !known.contains(id)).collect();
    let informed = |id: &MemberId| {
        *id == status.me
            || is_silent(status, *id, limit)
            || status
                .followers
                .get(id)
                .is_none_or(|follower| follower.lag == 0)
    };
    if gone.is_empty() || !gone.iter().all(informed) {
        return None;
    }
    let voters = voters::after_removal(status.me, &with_confirmed_voters(status, electable));
    Some(MembershipAction::ChangeVoters {
        voters,
        promoted: Vec::new(),
        removed: gone,
    })
}

/// Returns a voter change if the voter policy prefers a different set.
fn voter_change(status: &ConsensusStatus, members: &[MemberStanding]) -> Option<MembershipAction> {
    let voters = voters::next_voters(status.me, members)?;
    Some(change_to(voters, members))
}

fn change_to(voters: BTreeSet<MemberId>, members: &[MemberStanding]) -> MembershipAction {
    let promoted = members
        .iter()
        .filter(|member| voters.contains(&member.id) && !member.voter)
        .map(|member| member.name.clone())
        .collect();
    MembershipAction::ChangeVoters {
        voters,
        promoted,
        removed: BTreeSet::new(),
    }
}

/// Returns the members of the state as input for the voter policy.
fn members(
    state: &ClusterState,
    status: &ConsensusStatus,
    caught_up: &CaughtUp,
    limit: Duration,
    now: Timestamp,
) -> Vec<MemberStanding> {
    let member = |node: &Arc<Node>| MemberStanding {
        id: node.member,
        name: node.name.clone(),
        voter: status.voters.contains(&node.member),
        reachable: !is_silent(status, node.member, limit),
        // A node that is elected during a change of voters can end up leading as a learner.
        caught_up_for: if node.member == status.me {
            voters::PROMOTE_AFTER
        } else {
            caught_up.duration(node.member, now)
        },
    };
    state.nodes.values().map(member).collect()
}
