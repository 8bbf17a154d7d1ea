//! Rebalancing under pressure: moves one replica from an overloaded node to a less loaded one, if
//! that helps and will not be undone. See `docs/concepts/placement.md`.
//!
//! Invariants (`tests/scheduler/pressure_props.rs`): each condition alone can prevent a move; an
//! idle or evenly loaded cluster moves nothing; only one replica moves at a time.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use super::rebalance;
use crate::cluster::command::{Load, Skip, Step};
use crate::cluster::deployment::{Deployment, Replica};
use crate::cluster::node::{Node, NodeStatus};
use crate::cluster::queries::kept_data::keeps_data;
use crate::cluster::queries::relocate::{has_network_followers, is_movable};
use crate::cluster::state::ClusterState;
use crate::cluster::usage::{Dimension, TRIGGER, share};
use crate::id::{DeploymentName, NodeName};
use crate::manifest::spec::{Placement, Resources, ServiceSpec};
use crate::placement::{Occupancy, PlacementRequest, verdicts};
use crate::time::Timestamp;

/// Number of consecutive reports that must show the pressure.
const CONSECUTIVE_REPORTS: u32 = 2;
/// Minimum pressure difference between the most and least loaded node. All shares are in
/// thousandths.
const MIN_PRESSURE_GAP: u64 = 250;
/// Minimum reduction of the source's pressure that justifies a move.
const MIN_RELIEF: u64 = 100;
/// The pressure that the target must stay below after the move.
const MAX_TARGET_PRESSURE: u64 = 750;
/// The penalty subtracted from the score of each move.
const MOVE_PENALTY: u64 = 10;
/// Time for which a newly placed or moved replica is not moved.
const REPLICA_COOLDOWN: Duration = Duration::from_secs(600);
/// Time for which a node that received a replica does not receive another.
const TARGET_COOLDOWN: Duration = Duration::from_secs(120);
/// Time after which the same reason for skipping a move is recorded again.
const REPEAT_EVENT_AFTER: Duration = Duration::from_secs(600);

/// Returns true if any node is under pressure. Otherwise there is nothing to plan.
pub(super) fn is_under_pressure(state: &ClusterState, now: Timestamp) -> bool {
    source(state, now).is_some()
}

/// Returns the steps of the next move, or the reasons why there is none. Unconverged deployments
/// are ignored.
pub(super) fn plan(
    state: &ClusterState,
    unconverged: &BTreeSet<DeploymentName>,
    now: Timestamp,
    occupancy: &mut Occupancy,
) -> Vec<Step> {
    let Some(source) = source(state, now) else {
        return Vec::new();
    };
    let targets = targets(state, &source, now);
    let coolest = targets.first().map(|target| target.pressure);
    let apart = coolest.is_some_and(|coolest| source.pressure >= coolest + MIN_PRESSURE_GAP);
    if !apart || is_moving(state, &source, now) {
        return Vec::new();
    }
    let mut best: Option<CandidateMove<'_>> = None;
    let mut skips = Vec::new();
    for deployment in state.deployments.values() {
        if unconverged.contains(&deployment.name) {
            continue;
        }
        occupancy.select_deployment(state, deployment);
        let here = deployment.replicas.values();
        for replica in here.filter(|replica| replica.node == source.node.name) {
            let context = MoveContext {
                state,
                deployment,
                replica,
                source: &source,
                targets: &targets,
                now,
            };
            match context.candidate(occupancy) {
                Ok(candidate) if best.as_ref().is_none_or(|best| candidate.beats(best)) => {
                    best = Some(candidate);
                }
                Ok(_) => {}
                Err(reason) => skips.extend(context.skip_event(reason)),
            }
        }
    }
    match best {
        Some(best) => rebalance::steps(best.deployment, best.replica, best.to, Some(best.load)),
        None => skips,
    }
}

/// A node with its average pressure.
struct LoadedNode<'a> {
    node: &'a Arc<Node>,
    pressure: u64,
    dimension: Dimension,
}

impl LoadedNode<'_> {
    fn of(node: &Arc<Node>, now: Timestamp) -> Option<LoadedNode<'_>> {
        let (pressure, dimension) = node.pressure(now)?;
        Some(LoadedNode {
            node,
            pressure,
            dimension,
        })
    }

    fn capacity(&self) -> Resources {
        let engine = self.node.engine();
        engine.map(|engine| engine.capacity).unwrap_or_default()
    }
}

/// Returns the most loaded node among those that have been over the trigger for long enough.
fn source(state: &ClusterState, now: Timestamp) -> Option<LoadedNode<'_>> {
    let lasting = |node: &&Arc<Node>| {
        let over = node
            .usage
            .is_some_and(|usage| usage.over >= CONSECUTIVE_REPORTS);
        over && node.status() == NodeStatus::Ready
    };
    let hot = state.nodes.values().filter(lasting);
    let hot = hot.filter_map(|node| LoadedNode::of(node, now));
    let hot = hot.filter(|node| node.pressure > TRIGGER);
    hot.max_by_key(|node| (node.pressure, Reverse(&node.node.name)))
}

/// Returns the other ready nodes with recent usage reports, least loaded first.
fn targets<'a>(
    state: &'a ClusterState,
    source: &LoadedNode<'_>,
    now: Timestamp,
) -> Vec<LoadedNode<'a>> {
    let ready =
        |node: &&Arc<Node>| node.status() == NodeStatus::Ready && node.name != source.node.name;
    let others = state.nodes.values().filter(ready);
    let mut others: Vec<_> = others
        .filter_map(|node| LoadedNode::of(node, now))
        .collect();
    others.sort_by_key(|node| (node.pressure, &node.node.name));
    others
}

/// Returns true while a move is in progress, or the last one was less than a report interval ago.
fn is_moving(state: &ClusterState, source: &LoadedNode<'_>, now: Timestamp) -> bool {
    let cycle = source.node.usage.map(|usage| usage.interval);
    let last = state
        .nodes
        .values()
        .filter_map(|node| node.received_at)
        .max();
    let recent = last.is_some_and(|last| now < last + cycle.unwrap_or_default());
    recent || state.replicas().any(|replica| replica.move_to.is_some())
}

/// One replica on the source, and everything that its move depends on.
struct MoveContext<'a> {
    state: &'a ClusterState,
    deployment: &'a Arc<Deployment>,
    replica: &'a Arc<Replica>,
    source: &'a LoadedNode<'a>,
    targets: &'a [LoadedNode<'a>],
    now: Timestamp,
}

/// A move that satisfies every condition.
struct CandidateMove<'a> {
    deployment: &'a Arc<Deployment>,
    replica: &'a Arc<Replica>,
    to: &'a NodeName,
    load: Load,
}

impl CandidateMove<'_> {
    fn score(&self) -> u64 {
        self.load.relief - MOVE_PENALTY
    }

    fn beats(&self, other: &Self) -> bool {
        (self.score(), Reverse(&self.replica.id)) > (other.score(), Reverse(&other.replica.id))
    }
}

impl<'a> MoveContext<'a> {
    fn candidate(&self, occupancy: &mut Occupancy) -> Result<CandidateMove<'a>, Skip> {
        let services = &self.deployment.spec().services;
        let service = services.get(&self.replica.service).ok_or(Skip::Bound)?;
        if keeps_data(self.state, &self.deployment.name, service) {
            return Err(Skip::Stateful);
        }

        if !is_movable(service)
            || service.has_host_ports()
            || has_network_followers(self.deployment.spec(), &self.replica.service)
        {
            return Err(Skip::Bound);
        }
        if self.now < self.replica.placed_at + REPLICA_COOLDOWN {
            return Err(Skip::PlacedRecently);
        }
        let footprint = footprint(self.replica, service).ok_or(Skip::NotMeasured)?;
        let relief = of_dimension(footprint, self.source.capacity(), self.source.dimension);
        if relief < MIN_RELIEF {
            return Err(Skip::LittleRelief);
        }
        self.target(service, footprint, relief, occupancy)
    }

    /// Returns the move to the least loaded node that can run the replica.
    fn target(
        &self,
        service: &'a ServiceSpec,
        footprint: Resources,
        relief: u64,
        occupancy: &mut Occupancy,
    ) -> Result<CandidateMove<'a>, Skip> {
        let name = &self.replica.service;
        let demand = PlacementRequest {
            deployment: self.deployment,
            name,
            service,
            count: 1,
            avoid: None,
        };
        let addressable = |network| {
            let deployment = &self.deployment.name;
            self.state.free_addresses(deployment, network, self.now) > 0
        };
        if !service.networks.keys().all(addressable) {
            return Err(Skip::NoTarget);
        }
        let verdicts = verdicts(&demand, occupancy);
        let accepts = |node: &NodeName| {
            let verdict = verdicts.iter().find(|(name, _)| name == node);
            verdict.is_some_and(|(_, why)| why.is_none())
        };
        let fit = |node: &&LoadedNode<'_>| {
            accepts(&node.node.name) && self.would_stay_put(service, node.node)
        };
        let mut reason = Skip::NoTarget;
        for node in self.targets.iter().filter(fit) {
            let after = node.node.usage.map(|usage| Resources {
                cpu_millis: usage
                    .average
                    .cpu_millis
                    .saturating_add(footprint.cpu_millis),
                memory_bytes: usage
                    .average
                    .memory_bytes
                    .saturating_add(footprint.memory_bytes),
            });
            let (target_after, _) = share(after.unwrap_or_default(), node.capacity());
            let received = node.node.received_at;
            if received.is_some_and(|at| self.now < at + TARGET_COOLDOWN) {
                reason = Skip::TargetsBusy;
            } else if target_after >= MAX_TARGET_PRESSURE {
                reason = Skip::TargetsFull;
            } else {
                return Ok(CandidateMove {
                    deployment: self.deployment,
                    replica: self.replica,
                    to: &node.node.name,
                    load: Load {
                        source: self.source.pressure,
                        target: node.pressure,
                        relief,
                        target_after,
                        footprint,
                    },
                });
            }
        }
        Err(reason)
    }

    /// Returns false if the move would be undone: a replica was relocated away from the target, or
    /// the service would become unbalanced.
    fn would_stay_put(&self, service: &ServiceSpec, to: &Node) -> bool {
        let replicas = || self.deployment.replicas_of(&self.replica.service);
        let held = |node: &NodeName| replicas().filter(|replica| replica.node == *node).count();
        let fled = replicas().any(|replica| replica.fled_from.as_ref() == Some(&to.name));
        let even = service.placement != Placement::Spread
            || service.replicas < 2
            || held(&to.name) < held(&self.source.node.name);
        !fled && even
    }

    /// Returns a step that records why the move was skipped, unless that was recorded recently.
    fn skip_event(&self, reason: Skip) -> Option<Step> {
        let reported_at = self.replica.skips.get(&reason);
        let is_due =
            reported_at.is_none_or(|reported_at| self.now >= *reported_at + REPEAT_EVENT_AFTER);
        is_due.then(|| Step::Skip {
            deployment: self.deployment.name.clone(),
            replica: self.replica.id.clone(),
            reason,
        })
    }
}

/// Returns a replica's resource footprint: its declared limits, or else its measured usage.
fn footprint(replica: &Replica, service: &ServiceSpec) -> Option<Resources> {
    let limits = &service.container.limits;
    let used = replica.usage;
    Some(Resources {
        cpu_millis: limits.cpu_millis.or(used.map(|used| used.cpu_millis))?,
        memory_bytes: limits.memory_bytes.or(used.map(|used| used.memory_bytes))?,
    })
}

fn of_dimension(used: Resources, capacity: Resources, dimension: Dimension) -> u64 {
    let only = match dimension {
        Dimension::Cpu => Resources {
            memory_bytes: 0,
            ..used
        },
        Dimension::Memory => Resources {
            cpu_millis: 0,
            ..used
        },
    };
    share(only, capacity).0
}
