//! The drain barrier, which decides when a draining replica can be stopped.
//!
//! A replica is stopped once every live node has reported that it no longer routes to it and that
//! no client uses it. A node that does not report delays this by at most [`BARRIER_TIMEOUT`], and a
//! client by at most the replica's grace period. The same reports end the wait for a new route or
//! port.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use crate::cluster::Command;
use crate::cluster::deployment::{Deployment, Phase, Replica};
use crate::cluster::node::Node;
use crate::cluster::state::ClusterState;
use crate::id::{NodeName, ReplicaId};
use crate::ingress::InFlight;
use crate::node::containers::stop_timing::StopTiming;
use crate::time::Timestamp;

/// Maximum time to wait for a node to report that it has stopped routing to a replica. An
/// overloaded node may need several seconds to replace its firewall rules.
pub const BARRIER_TIMEOUT: Duration = Duration::from_secs(10);
/// The shorter wait for a replica whose service is down until it has stopped.
const OUTAGE_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns true if a draining replica can be stopped.
pub(super) fn is_met(state: &ClusterState, replica: &Replica, now: Timestamp) -> bool {
    let Phase::Draining { index, since } = replica.phase else {
        return false;
    };
    let Some(deployment) = state.deployments.get(&replica.deployment) else {
        return true;
    };

    let report_limit = report_limit(deployment, replica);
    let use_limit = use_limit(deployment, replica);
    let holds_up = |node: &Arc<Node>| {
        if node.published < index {
            now < since + report_limit
        } else {
            now < since + use_limit && node.in_use.contains(&replica.id)
        }
    };
    !state
        .nodes
        .values()
        .any(|node| node.is_live() && holds_up(node))
}

/// Returns the maximum time for which a node that does not report can delay the stop of a replica.
fn report_limit(deployment: &Deployment, replica: &Replica) -> Duration {
    if may_linger(deployment, replica) || deployment.move_hold.is_some() {
        BARRIER_TIMEOUT
    } else {
        OUTAGE_TIMEOUT
    }
}

/// Returns the maximum time for which clients can delay the stop of a replica.
fn use_limit(deployment: &Deployment, replica: &Replica) -> Duration {
    // While the ingress holds new requests, those in progress have time to end.
    let is_held = deployment.is_rolling_out(&replica.service) || deployment.move_hold.is_some();
    if is_held || may_linger(deployment, replica) {
        grace(deployment, replica)
    } else {
        grace(deployment, replica).min(OUTAGE_TIMEOUT)
    }
}

fn grace(deployment: &Deployment, replica: &Replica) -> Duration {
    let service = deployment.service_of(replica);
    let grace = service.and_then(|service| service.container.stop_grace_period);
    grace.unwrap_or(StopTiming::of(None).grace)
}

/// Returns true if a draining replica can keep running without harm. If no other replica of its
/// service is serving, as with a volume, the service is down until its successor can start.
fn may_linger(deployment: &Deployment, replica: &Replica) -> bool {
    let is_wanted = deployment.next(&replica.service).is_some();
    let mut replicas = deployment.replicas_of(&replica.service);
    !deployment.deleting && (!is_wanted || replicas.any(|other| other.is_serving()))
}

/// Returns the times at which the barrier can open without a new report from any node.
pub(super) fn deadlines(deployment: &Deployment, replica: &Replica) -> Vec<Timestamp> {
    match replica.phase {
        Phase::Draining { since, .. } => {
            vec![
                since + report_limit(deployment, replica),
                since + grace(deployment, replica),
            ]
        }
        Phase::Active | Phase::Stopping => Vec::new(),
    }
}

/// Returns all draining replicas, each with the index at which its drain started.
fn draining(state: &ClusterState) -> impl Iterator<Item = (u64, &Arc<Replica>)> {
    state.replicas().filter_map(|replica| match replica.phase {
        Phase::Draining { index, .. } => Some((index, replica)),
        Phase::Active | Phase::Stopping => None,
    })
}

/// Returns true if a draining replica has published ports, whose connections the kernel may carry.
pub fn has_draining_ports(state: &ClusterState) -> bool {
    draining(state).any(|(_, replica)| {
        state
            .deployments
            .get(&replica.deployment)
            .and_then(|deployment| deployment.service_of(replica))
            .is_some_and(|service| !service.ports.is_empty())
    })
}

/// Returns the index that a node must report as published to unblock a draining replica.
pub fn awaited_index(state: &ClusterState, node: &NodeName) -> Option<u64> {
    let published = state.nodes.get(node)?.published;
    let newest = draining(state).map(|(index, _)| index).max()?;
    (newest > published).then_some(newest)
}

/// Returns the index that nodes must publish before a command that has changed the routes or ports
/// of a deployment may succeed, and the time for which it still waits for them.
pub(crate) fn new_openings(
    state: &ClusterState,
    deployment: &Deployment,
) -> Option<(u64, Duration)> {
    let at = deployment.revision().at;
    let remaining = BARRIER_TIMEOUT.checked_sub(state.clock.since(at))?;
    let spec = deployment.spec();

    let is_same = match deployment.previous() {
        Some(number) => spec.has_same_openings(&deployment.revisions[&number].spec),
        None => !spec.has_openings(),
    };
    if is_same {
        return None;
    }

    // Only its audit event has the index of a revision.
    let event = state
        .audit
        .iter()
        .rev()
        .take_while(|event| event.at >= at)
        .find(|event| event.at == at && event.deployment().as_ref() == Some(&deployment.name))?;
    Some((event.index, remaining))
}

/// Returns the index that a node must report as published for a new route or port.
pub fn awaited_for_openings(state: &ClusterState, node: &NodeName) -> Option<u64> {
    let published = state.nodes.get(node)?.published;

    state
        .deployments
        .values()
        .filter_map(|deployment| Some(new_openings(state, deployment)?.0))
        .filter(|index| *index > published)
        .max()
}

/// Returns the draining replicas that clients still use through a node that no longer routes to
/// them.
///
/// A request in progress always counts. During a move, so does one to any replica of the
/// deployment, which may need this one. A forwarded TCP connection, or an address that DNS has
/// `named` within the TTL, counts only while the replica can linger.
pub fn in_use(
    state: &ClusterState,
    in_flight: impl Fn(&ReplicaId) -> InFlight,
    named: impl Fn(Ipv4Addr) -> bool,
) -> BTreeSet<ReplicaId> {
    let is_used = |replica: &Replica| {
        let InFlight {
            requests,
            connections,
        } = in_flight(&replica.id);
        let is_kept = || connections > 0 || replica.addresses.values().any(|it| named(*it));
        let deployment = state.deployments.get(&replica.deployment);
        let is_needed = |deployment: &Arc<Deployment>| {
            let mut others = deployment.replicas.keys();
            deployment.move_hold.is_some() && others.any(|other| in_flight(other).requests > 0)
        };

        requests > 0
            || deployment.is_some_and(is_needed)
            || deployment.is_some_and(|it| may_linger(it, replica)) && is_kept()
    };
    let used = draining(state).filter(|(_, replica)| is_used(replica));
    used.map(|(_, replica)| replica.id.clone()).collect()
}

/// Returns the draining replicas that a node has reported as in use. It must report again when one
/// of them is released.
pub fn reported_in_use(state: &ClusterState, node: &NodeName) -> BTreeSet<ReplicaId> {
    let Some(node) = state.nodes.get(node) else {
        return BTreeSet::new();
    };
    let reported = draining(state)
        .filter(|(index, replica)| *index <= node.published && node.in_use.contains(&replica.id));
    reported.map(|(_, replica)| replica.id.clone()).collect()
}

/// Returns the node's next `Published` report, or `None` if nothing is waiting for one. `awaited`
/// is the awaited index that the node now serves.
pub fn report(
    state: &ClusterState,
    node: &NodeName,
    awaited: Option<u64>,
    in_use: &BTreeSet<ReplicaId>,
) -> Option<Command> {
    let published = state.nodes.get(node)?.published;
    let is_released = !reported_in_use(state, node).is_subset(in_use);
    (awaited.is_some() || is_released).then(|| Command::Published {
        node: node.clone(),
        index: awaited.unwrap_or(published),
        in_use: in_use.clone(),
    })
}
