//! The floating addresses, and the choice of their holders. See
//! `docs/adr/0056-floating-addresses.md`.
//!
//! Each node offers to hold the addresses of its `jacod.yaml`. The leader assigns an address, which
//! begins a turn, and the holder reports when it has announced it. For example, in a drain of `a`:
//!
//! | step | holder | announced | on the interface of |
//! |---|---|---|---|
//! | before | `a`, turn 1 | `a`, turn 1 | `a` |
//! | `Assign` | `b`, turn 2 | `a`, turn 1 | `a` and `b` |
//! | `Announced` | `b`, turn 2 | `b`, turn 2 | `b` |

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use super::entrances::{absent_host_services, has_ingress, should_get_clients};
use super::failure_detection::UNREACHABLE_AFTER;
use super::host_ports::{answering_on, awaits_replacement};
use crate::cluster::consensus::ConsensusStatus;
use crate::cluster::floating::{FloatingOffer, FloatingRecord, FloatingStep};
use crate::cluster::node::{Node, NodeStatus};
use crate::cluster::state::ClusterState;
use crate::id::NodeName;

/// Silence after which a node loses its addresses. It is shorter than for replicas, because
/// containers work without their daemon and the ingress does not.
const MAX_SILENCE: Duration = Duration::from_millis(1_250);
/// The time for which an address may wait for a stopped daemon. Its replicas move after that too.
pub(crate) const RESTART_GRACE: Duration = UNREACHABLE_AFTER;

impl FloatingRecord {
    /// Returns the record of an address, without the offers of former members.
    pub(crate) fn of(state: &ClusterState, address: IpAddr) -> Self {
        let record = state.floating.get(&address).cloned().unwrap_or_default();
        record.among_members(state)
    }

    /// Returns each address that a member offers to hold.
    pub(crate) fn all(state: &ClusterState) -> impl Iterator<Item = (IpAddr, Self)> {
        state
            .floating
            .iter()
            .map(|(address, record)| (*address, record.clone().among_members(state)))
            .filter(|(_, record)| !record.offers.is_empty())
    }

    fn among_members(mut self, state: &ClusterState) -> Self {
        self.offers.retain(|node, _| state.nodes.contains_key(node));
        self
    }

    /// Returns true if no other daemon that could take the address is running.
    pub(crate) fn is_last_running(&self, node: &NodeName) -> bool {
        self.offers
            .iter()
            .all(|(other, offer)| other == node || *offer == FloatingOffer::Leaving)
    }

    /// Returns true if the address stays on a node whose daemon was stopped, because its kernel
    /// forwards a port that a move would close.
    pub(crate) fn awaits_restart(
        &self,
        state: &ClusterState,
        address: IpAddr,
        node: &NodeName,
    ) -> bool {
        let may_wait = address.is_ipv4()
            && self.is_holder(node)
            && self.offers.get(node) == Some(&FloatingOffer::Leaving)
            && state.nodes.get(node).is_some_and(|own| own.drain.is_none())
            // A single other node could not move the address if the daemon does not return.
            && state.nodes.values().filter(|other| other.is_live()).count() > 2;
        if !may_wait {
            return false;
        }

        let mut forwarded = answering_on(state, node);
        forwarded.retain(|port| !port.needs_daemon);
        !forwarded.is_empty()
            && !possible_holders(state, address)
                .iter()
                .any(|other| forwarded.is_subset(&answering_on(state, other)))
    }

    /// Returns the place of a node in the choice of a holder, or `None` if it cannot be one. The
    /// lowest wins.
    fn rank(&self, state: &ClusterState, address: IpAddr, node: &Node) -> Option<impl Ord + use<>> {
        let offer = self.offers.get(&node.name).filter(|_| has_ingress(node))?;
        let is_holder = self.is_holder(&node.name);
        let failed_turn = match offer {
            FloatingOffer::Unfit(_) => return None,
            FloatingOffer::Leaving if !is_holder => return None,
            // A failed repetition of the announcement takes no client away.
            FloatingOffer::Failed { turn, .. } if !(is_holder && self.is_settled()) => Some(*turn),
            _ => None,
        };

        let report = node.report.as_ref()?;
        let is_broken = match node.status() {
            NodeStatus::Joining => !is_holder,
            NodeStatus::Ready | NodeStatus::Draining | NodeStatus::DrainTimeout => {
                report.mesh.is_none()
            }
            _ => true,
        };

        Some((
            *offer == FloatingOffer::Leaving && !self.awaits_restart(state, address, &node.name),
            // Nodes that all fail take turns.
            failed_turn,
            is_broken,
            // In a drain, the address waits for the replacements.
            Reverse(answering_on(state, &node.name).len()),
            !should_get_clients(node),
            report.closed.len(),
            // A move resets connections, so the address stays among equals.
            !is_holder,
        ))
    }

    fn best<'a>(
        &self,
        state: &'a ClusterState,
        address: IpAddr,
        responds: impl Fn(&Node) -> bool,
    ) -> Option<&'a NodeName> {
        let nodes = state.nodes.values().filter(|node| responds(node));
        let ranked = nodes.filter_map(|node| Some((self.rank(state, address, node)?, &node.name)));

        ranked.min().map(|(_, name)| name)
    }
}

/// Returns the addresses that any member offers to hold.
pub fn floating_addresses(state: &ClusterState) -> BTreeSet<IpAddr> {
    FloatingRecord::all(state)
        .map(|(address, _)| address)
        .collect()
}

/// Returns the addresses that a node offers to hold.
pub fn offered_by(state: &ClusterState, node: &NodeName) -> Vec<IpAddr> {
    FloatingRecord::all(state)
        .filter_map(|(address, record)| record.offers.contains_key(node).then_some(address))
        .collect()
}

/// Returns the addresses that belong on a node.
pub fn held_by(state: &ClusterState, node: &NodeName) -> Vec<IpAddr> {
    FloatingRecord::all(state)
        .filter_map(|(address, record)| record.belongs_on(node).then_some(address))
        .collect()
}

/// Returns the nodes that are ready to hold an address, including its holder.
pub(crate) fn possible_holders(state: &ClusterState, address: IpAddr) -> BTreeSet<NodeName> {
    FloatingRecord::of(state, address)
        .offers
        .into_iter()
        .filter(|(name, offer)| *offer == FloatingOffer::Ready && has_ingress(&state.nodes[name]))
        .map(|(name, _)| name)
        .collect()
}

/// Returns true while a node has an address that another node is about to take over.
pub fn is_handing_over(state: &ClusterState, node: &NodeName) -> bool {
    FloatingRecord::all(state).any(|(address, record)| {
        let is_successor = |best| best != node && record.offers[best] == FloatingOffer::Ready;

        record.belongs_on(node)
            && record
                .best(state, address, |_| true)
                .is_some_and(is_successor)
    })
}

/// Returns true if a node keeps an address while its daemon restarts.
pub fn is_kept_for_restart(state: &ClusterState, node: &NodeName) -> bool {
    FloatingRecord::all(state).any(|(address, record)| record.awaits_restart(state, address, node))
}

/// Returns true while a drained node must keep its ports with `mode: host` open, because an address
/// has yet to follow their replacements.
pub(crate) fn needs_host_ports(state: &ClusterState, node: &NodeName) -> bool {
    state
        .nodes
        .get(node)
        .is_some_and(|own| own.status() == NodeStatus::Draining)
        && !held_by(state, node).is_empty()
        && (is_handing_over(state, node) || awaits_replacement(state, node))
}

/// Returns the nodes that can hold an address, first the best for a port with `mode: host`. The
/// order ignores load, so that all services of one plan choose the same node.
pub(crate) fn homes_for_host_ports(state: &ClusterState) -> Vec<NodeName> {
    let mut nodes: Vec<NodeName> = floating_addresses(state)
        .into_iter()
        .flat_map(|address| possible_holders(state, address))
        .collect();

    nodes.sort_by_cached_key(|node| {
        (
            absent_host_services(state, &state.nodes[node]),
            held_by(state, node).is_empty(),
        )
    });
    nodes
}

/// Returns the leader's steps for the addresses that need another holder.
pub fn plan(state: &ClusterState, status: &ConsensusStatus) -> Vec<(IpAddr, FloatingStep)> {
    let steps = FloatingRecord::all(state).filter_map(|(address, record)| {
        let responds = |node: &Node| {
            let limit = if record.awaits_restart(state, address, &node.name) {
                RESTART_GRACE
            } else {
                MAX_SILENCE
            };
            let follower = status.followers.get(&node.member);
            node.member == status.me || follower.is_some_and(|other| other.silent_for < limit)
        };

        // Without a successor, a silent holder stays: its daemon may be restarting.
        let holder = record
            .best(state, address, responds)
            .or_else(|| record.best(state, address, |node| record.is_holder(&node.name)))
            .cloned();
        let turn = record.turn;

        (holder != record.holder).then_some((address, FloatingStep::Assign { turn, holder }))
    });
    steps.collect()
}
