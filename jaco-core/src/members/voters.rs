//! The voter policy: a pure function from the members to the set of voters.
//!
//! Invariants (`tests/cluster/voters_props.rs`): the set changes one step at a time; the leader is
//! never demoted; there are never exactly two voters; repeated steps converge on [`target`].

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::id::{MemberId, NodeName};

/// Minimum time that a learner must be caught up before it is promoted.
pub const PROMOTE_AFTER: Duration = Duration::from_secs(3);

/// The leader's view of one member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberStanding {
    pub id: MemberId,
    pub name: NodeName,
    pub voter: bool,
    pub reachable: bool,
    /// The time for which its log has been caught up with the leader's.
    pub caught_up_for: Duration,
}

/// Returns the desired number of voters for a cluster of this size.
pub fn target(members: usize) -> usize {
    match members {
        0 => 0,
        1 | 2 => 1,
        3 | 4 => 3,
        5 | 6 => 5,
        _ => 7,
    }
}

/// Returns the next voter set, or `None` to keep the current one.
///
/// An unreachable voter is replaced with a reachable learner first. Otherwise, caught-up learners
/// are promoted in name order and voters are demoted in reverse name order, except the leader. The
/// step from one voter to three is taken at once, when two candidates are ready.
pub fn next_voters(leader: MemberId, members: &[MemberStanding]) -> Option<BTreeSet<MemberId>> {
    let by_name: BTreeMap<&NodeName, &MemberStanding> =
        members.iter().map(|m| (&m.name, m)).collect();
    let voters: Vec<&MemberStanding> = by_name.values().copied().filter(|m| m.voter).collect();
    let mut candidates = by_name
        .values()
        .copied()
        .filter(|m| !m.voter && m.reachable && m.caught_up_for >= PROMOTE_AFTER);
    let mut next: BTreeSet<MemberId> = voters.iter().map(|m| m.id).collect();
    let target = target(members.len());

    let dead = voters.iter().rev().find(|m| !m.reachable && m.id != leader);
    if let (Some(dead), true) = (dead, voters.len() <= target) {
        if let Some(live) = candidates.next() {
            next.remove(&dead.id);
            next.insert(live.id);
            return Some(next);
        }
        return None;
    }
    if voters.len() < target {
        // An even number of voters tolerates no more failures than the odd number below it.
        let wanted = if voters.len() % 2 == 1 { 2 } else { 1 };
        let promoted: Vec<MemberId> = candidates.map(|m| m.id).take(wanted).collect();
        next.extend(&promoted);
        return (promoted.len() == wanted).then_some(next);
    }
    if voters.len() > target {
        let surplus = if voters.len() % 2 == 1 { 2 } else { 1 };
        let demoted = voters_to_demote(leader, &voters, surplus);
        next.retain(|id| !demoted.contains(id));
        return Some(next);
    }
    None
}

/// Returns the voters once removed nodes have left. The count is always odd, so removing one of
/// three does not leave two.
pub fn after_removal(leader: MemberId, members: &[MemberStanding]) -> BTreeSet<MemberId> {
    let by_name: BTreeMap<&NodeName, &MemberStanding> =
        members.iter().map(|m| (&m.name, m)).collect();
    let (voters, others): (Vec<&MemberStanding>, Vec<&MemberStanding>) =
        by_name.values().partition(|m| m.voter);
    let mut next: BTreeSet<MemberId> = voters.iter().map(|m| m.id).collect();
    if next.len() % 2 == 1 {
        return next;
    }
    let ready = |m: &&&MemberStanding| m.reachable && m.caught_up_for >= PROMOTE_AFTER;
    let candidate = others.iter().find(ready);
    if next.is_empty() {
        let anyone = others.iter().find(|m| m.reachable).or(others.first());
        next.extend(candidate.or(anyone).map(|m| m.id));
    } else if let (Some(candidate), true) = (candidate, next.len() < target(members.len())) {
        next.insert(candidate.id);
    } else {
        let demoted = voters_to_demote(leader, &voters, 1);
        next.retain(|id| !demoted.contains(id));
    }
    next
}

/// Picks `count` voters to demote: unreachable ones first, then in reverse name order. Never picks
/// the leader.
fn voters_to_demote(
    leader: MemberId,
    voters: &[&MemberStanding],
    count: usize,
) -> BTreeSet<MemberId> {
    let dead = voters.iter().rev().filter(|m| !m.reachable);
    let live = voters.iter().rev().filter(|m| m.reachable);
    dead.chain(live)
        .filter(|m| m.id != leader)
        .take(count)
        .map(|m| m.id)
        .collect()
}
