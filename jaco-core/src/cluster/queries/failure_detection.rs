//! Decides whether a silent member is gone or slow. See `docs/concepts/cluster.md`.
//!
//! Silence alone has long timeouts, because a busy host is silent too. They are shortened only for
//! a member that also fails to accept a TCP connection, which takes no CPU time of its daemon.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::cluster::consensus::{ConsensusStatus, MemberProbe};
use crate::cluster::node::{Node, NodeCondition};
use crate::cluster::state::ClusterState;
use crate::id::MemberId;

/// Time after a leader's last message during which a member votes for no other.
pub const LEADER_LEASE: Duration = Duration::from_millis(600);
/// Silence after which a follower probes the leader.
pub const PROBE_LEADER_AFTER: Duration = Duration::from_millis(250);
/// Timeout of that probe, which ends together with the lease.
pub const LEADER_PROBE_TIMEOUT: Duration = LEADER_LEASE.saturating_sub(PROBE_LEADER_AFTER);
/// Silence after which only raft's own timers start elections.
pub const EARLY_ELECTIONS_UNTIL: Duration = Duration::from_millis(1_200);
/// Time between the turns of two voters, so that they do not split the vote.
const ELECTION_STAGGER: Duration = Duration::from_millis(150);
/// Allowance for the other voters, who may have received the last message a little later.
const LEASE_MARGIN: Duration = Duration::from_millis(10);

/// The default of `node_unreachable_after`.
pub const UNREACHABLE_AFTER: Duration = Duration::from_secs(5);
/// Silence after which the leader probes a follower.
const PROBE_HOST_AFTER: Duration = Duration::from_secs(2);
/// Timeout of that probe.
pub const HOST_PROBE_TIMEOUT: Duration = Duration::from_millis(800);

/// Returns the silence after which the voter `me` calls an election, or `None` if the regular
/// timeout applies.
pub fn elect_after(
    me: MemberId,
    leader: MemberId,
    voters: &BTreeSet<MemberId>,
    probe: MemberProbe,
) -> Option<Duration> {
    let others = voters.iter().filter(|voter| **voter != leader);
    let (_, turn) = others.zip(0..).find(|(voter, _)| **voter == me)?;
    let silence = LEADER_LEASE + LEASE_MARGIN + ELECTION_STAGGER * turn;
    (probe != MemberProbe::Accepted && silence < EARLY_ELECTIONS_UNTIL).then_some(silence)
}

/// Returns the nodes that the leader probes. An operator who has raised `unreachable_after` wants
/// to ride out outages of that length, so no node is probed then.
pub fn suspects<'a>(
    state: &'a ClusterState,
    status: &ConsensusStatus,
    unreachable_after: Duration,
) -> Vec<&'a Node> {
    let is_suspect = |node: &&Node| {
        node.condition == NodeCondition::Reachable && silence(status, node) > PROBE_HOST_AFTER
    };
    if unreachable_after > UNREACHABLE_AFTER {
        return Vec::new();
    }
    let nodes = state.nodes.values().map(AsRef::as_ref);
    nodes.filter(is_suspect).collect()
}

/// Returns true if a suspect is unreachable, given the status after its probe. A daemon that is
/// only restarting leaves its containers running, so a refused connection is not enough.
pub fn is_lost(node: &Node, status: &ConsensusStatus, probe: MemberProbe) -> bool {
    probe == MemberProbe::Unanswered
        && silence(status, node) >= PROBE_HOST_AFTER + HOST_PROBE_TIMEOUT
}

fn silence(status: &ConsensusStatus, node: &Node) -> Duration {
    let follower = status.followers.get(&node.member);
    follower.map_or(Duration::ZERO, |follower| follower.silent_for)
}
