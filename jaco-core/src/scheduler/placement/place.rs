//! Choosing nodes for the missing replicas of one service.
//!
//! Data stays where it is: a new replica goes to a node that has its volumes, or waits for that
//! node. It never starts on an empty volume while another node has the data.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::occupancy::{Demand, Occupancy, Slot, ring_position};
use super::{filter, reject};
use crate::cluster::node::NodeStatus;
use crate::cluster::volumes;
use crate::id::NodeName;
use crate::manifest::spec::{NetworkMode, Placement};

/// Up to this many replicas are placed by looking at every node for each of them, which costs
/// less than sorting all nodes first. Both ways choose the same nodes
/// (`few_and_many_replicas_are_placed_alike`).
const SMALL_BATCH: usize = 8;

/// Chooses up to `count` nodes, in the order of the replicas. Fewer when there is no room or a
/// replica has to wait for the node with its data; none at all for `hosts` that cannot be satisfied
/// in full.
pub fn place(demand: &Demand<'_>, occupancy: &mut Occupancy) -> Vec<NodeName> {
    let holders = data_holders(demand, occupancy);
    let count = demand.count - holders.len();
    let mut chosen = Vec::new();
    for i in holders {
        let node = occupancy.nodes[i].node.name.clone();
        if place_at(demand, &node, occupancy) {
            chosen.push(node);
        }
    }
    chosen.extend(place_anywhere(&Demand { count, ..*demand }, occupancy));
    chosen
}

fn place_anywhere(demand: &Demand<'_>, occupancy: &mut Occupancy) -> Vec<NodeName> {
    let all_or_none = matches!(demand.service.placement, Placement::Hosts(_));
    let looks_at_all = demand.count <= SMALL_BATCH || !demand.service.spread_over.is_empty();
    if looks_at_all && !all_or_none {
        return place_few(demand, occupancy);
    }
    let mut candidates = Candidates::of(demand, occupancy);
    if all_or_none && candidates.len() < demand.count {
        return Vec::new();
    }
    let mut chosen = Vec::new();
    for number in numbers(demand) {
        let Some(i) = candidates.take_best(demand, number) else {
            break;
        };
        occupancy.book(demand, i);
        chosen.push(occupancy.nodes[i].node.name.clone());
        candidates.offer(demand, occupancy, i);
    }
    chosen
}

fn place_few(demand: &Demand<'_>, occupancy: &mut Occupancy) -> Vec<NodeName> {
    let standing = standing(demand, occupancy);
    let mut chosen = Vec::with_capacity(demand.count);
    for number in numbers(demand) {
        let at = ring_place(demand, number);
        let counts = occupancy.counts(demand.name).to_vec();
        let open = standing.iter().filter_map(|&i| {
            let slot = &occupancy.nodes[i];
            let score = score_if_room(demand, slot, counts[i])?;
            let alike = beside_alike(demand, occupancy, &counts, i);
            Some((alike, score, slot.ring.wrapping_sub(at), i))
        });
        let Some((.., i)) = open.min() else {
            break;
        };
        occupancy.book(demand, i);
        chosen.push(occupancy.nodes[i].node.name.clone());
    }
    chosen
}

/// For each label over which the service spreads: how many of its replicas are on nodes with the
/// same value, and with the same values of the labels before. Nodes without the label are alike.
fn beside_alike(demand: &Demand<'_>, occupancy: &Occupancy, counts: &[u32], i: usize) -> Vec<u32> {
    let labels = &demand.service.spread_over;
    let node = |i: usize| &occupancy.nodes[i].node;
    let is_alike = |other: usize, labels: &[String]| {
        let mut labels = labels.iter();
        labels.all(|label| node(i).label(label) == node(other).label(label))
    };
    let alike = (1..=labels.len()).map(|depth| {
        let others = (0..counts.len()).filter(|other| is_alike(*other, &labels[..depth]));
        others.map(|other| counts[other]).sum()
    });
    alike.collect()
}

/// The numbers that the replicas will get.
fn numbers(demand: &Demand<'_>) -> impl Iterator<Item = u64> {
    let given = demand.deployment.counters.get(demand.name).copied();
    (given.unwrap_or(0) + 1..).take(demand.count)
}

/// Where a replica stands on the ring of nodes.
fn ring_place(demand: &Demand<'_>, number: u64) -> u64 {
    let (deployment, number) = (&demand.deployment.name, number.to_string());
    ring_position(&[deployment.as_str(), demand.name.as_str(), &number])
}

/// The nodes that may run the service, whatever they hold, in ring order.
fn standing(demand: &Demand<'_>, occupancy: &Occupancy) -> Vec<usize> {
    let beside = hosts_beside(demand, occupancy);
    let may_run = |i: &usize| {
        let co_located = beside.as_ref().is_none_or(|hosts| hosts.contains(i));
        let node = &occupancy.nodes[*i].node;
        co_located
            && demand.avoid != Some(&node.name)
            && filter::standing(node, demand.service).is_none()
    };
    occupancy.by_ring.iter().copied().filter(may_run).collect()
}

/// Nodes that can take one more replica, by score, then by place on the ring.
struct Candidates {
    by_score: BTreeMap<Score, BTreeSet<(u64, usize)>>,
    count: usize,
}

impl Candidates {
    fn of(demand: &Demand<'_>, occupancy: &mut Occupancy) -> Self {
        let counts = occupancy.counts(demand.name).to_vec();
        // In ring order, so that each set is built from a sorted list.
        let mut by_score: BTreeMap<Score, Vec<(u64, usize)>> = BTreeMap::new();
        for i in standing(demand, occupancy) {
            let slot = &occupancy.nodes[i];
            if let Some(score) = score_if_room(demand, slot, counts[i]) {
                by_score.entry(score).or_default().push((slot.ring, i));
            }
        }
        Self {
            count: by_score.values().map(Vec::len).sum(),
            by_score: by_score
                .into_iter()
                .map(|(score, nodes)| (score, nodes.into_iter().collect()))
                .collect(),
        }
    }

    fn len(&self) -> usize {
        self.count
    }

    /// Puts a node in its place, unless it is full for this service.
    fn offer(&mut self, demand: &Demand<'_>, occupancy: &mut Occupancy, i: usize) {
        let here = occupancy.counts(demand.name)[i];
        let slot = &occupancy.nodes[i];
        if let Some(score) = score_if_room(demand, slot, here) {
            let nodes = self.by_score.entry(score).or_default();
            nodes.insert((slot.ring, i));
            self.count += 1;
        }
    }

    /// Removes and returns the best node for replica `number`.
    fn take_best(&mut self, demand: &Demand<'_>, number: u64) -> Option<usize> {
        let mut best = self.by_score.first_entry()?;
        let ring = best.get_mut();
        let at = ring_place(demand, number);
        let next = ring
            .range((at, 0)..)
            .next()
            .or_else(|| ring.first())
            .copied()?;
        ring.remove(&next);
        if ring.is_empty() {
            best.remove();
        }
        self.count -= 1;
        Some(next.1)
    }
}

/// The score of a node that has room for one more replica.
fn score_if_room(demand: &Demand<'_>, slot: &Slot, here: u32) -> Option<Score> {
    let full = filter::room(&slot.node, demand.service, here, slot.reserved).is_some();
    (!full).then(|| score(&demand.service.placement, slot, here))
}

/// The nodes that hold the service whose network this one shares; `None` when it shares none.
fn hosts_beside(demand: &Demand<'_>, occupancy: &Occupancy) -> Option<BTreeSet<usize>> {
    let NetworkMode::Service(with) = &demand.service.network_mode else {
        return None;
    };
    Some(occupancy.hosts_of(demand.deployment, with))
}

/// Books one replica on this very node; false when the node does not take it.
pub(in crate::scheduler) fn place_at(
    demand: &Demand<'_>,
    node: &NodeName,
    occupancy: &mut Occupancy,
) -> bool {
    let Some(i) = occupancy.position(node) else {
        return false;
    };
    let beside = hosts_beside(demand, occupancy);
    let here = occupancy.counts(demand.name)[i];
    let slot = &occupancy.nodes[i];
    let co_located = beside.is_none_or(|hosts| hosts.contains(&i));
    let takes = reject(&slot.node, demand.service, here, slot.reserved).is_none();
    if co_located && takes {
        occupancy.book(demand, i);
    }
    co_located && takes
}

/// True when a replica is on a node where its service may not run, while another node may run it.
/// Replicas stay on a node that is coming back, since it will be ready soon, and on one that lost
/// its isolation, since stopping them protects nobody.
pub(in crate::scheduler) fn is_misplaced(
    demand: &Demand<'_>,
    node: &NodeName,
    occupancy: &Occupancy,
) -> bool {
    let beside = hosts_beside(demand, occupancy);
    let suits = |i: usize| {
        beside.as_ref().is_none_or(|hosts| hosts.contains(&i))
            && filter::standing(&occupancy.nodes[i].node, demand.service).is_none()
    };
    let stands_well = occupancy.position(node).is_some_and(suits);
    let global = demand.service.placement == Placement::Global;
    let kept = occupancy.position(node).is_some_and(|i| {
        use NodeStatus::{DrainTimeout, IsolationUnavailable, Joining};
        let status = occupancy.nodes[i].node.status();
        matches!(status, Joining | IsolationUnavailable | DrainTimeout)
    });
    !stands_well && !kept && (global || (0..occupancy.nodes.len()).any(suits))
}

/// For each node, why it would or would not take one more replica of the service.
pub(in crate::scheduler) fn verdicts(
    demand: &Demand<'_>,
    occupancy: &mut Occupancy,
) -> Vec<(NodeName, Option<super::Rejection>)> {
    let beside = hosts_beside(demand, occupancy);
    let holders = data_holders(demand, occupancy);
    let names = holders
        .iter()
        .map(|i| occupancy.nodes[*i].node.name.as_str());
    let names = names.collect::<Vec<_>>().join(", ");
    (0..occupancy.nodes.len())
        .map(|i| {
            let here = occupancy.counts(demand.name)[i];
            let slot = &occupancy.nodes[i];
            let verdict = reject(&slot.node, demand.service, here, slot.reserved);
            let apart = match (&beside, &demand.service.network_mode) {
                (Some(hosts), NetworkMode::Service(with)) if !hosts.contains(&i) => {
                    Some(super::Rejection::CoLocation(with.to_string()))
                }
                _ => None,
            };
            let is_elsewhere = !holders.is_empty() && !holders.contains(&i);
            let elsewhere = is_elsewhere.then(|| super::Rejection::DataElsewhere(names.clone()));
            (slot.node.name.clone(), verdict.or(apart).or(elsewhere))
        })
        .collect()
}

/// The nodes with data for the next replicas of a service, as many as are placed at most: those
/// with the most of its volumes, the one that was used last first. A node with a replica of the
/// service has none left, and one that the manifests exclude does not count. Those that cannot take
/// a replica now are listed all the same: nothing is to start on older data instead.
fn data_holders(demand: &Demand<'_>, occupancy: &mut Occupancy) -> Vec<usize> {
    // Every node of a global service has data of its own.
    if demand.service.placement == Placement::Global {
        return Vec::new();
    }
    // How many volumes, and when they were last used.
    let mut held: BTreeMap<usize, (usize, u64)> = BTreeMap::new();
    let named = volumes::of_service(demand.deployment.spec(), demand.service);
    let unnamed = volumes::unnamed(&occupancy.volumes, demand.name, demand.service);
    for name in named.chain(unnamed) {
        for (node, index) in occupancy.volumes.get(name).into_iter().flatten() {
            if let Some(i) = occupancy.position(node) {
                let (count, latest) = held.entry(i).or_default();
                *count += 1;
                *latest = (*latest).max(*index);
            }
        }
    }
    if held.is_empty() {
        return Vec::new();
    }
    let counts = occupancy.counts(demand.name).to_vec();
    let is_free = |i: &usize| {
        let node = &occupancy.nodes[*i].node;
        counts[*i] == 0 && filter::excluded(node, demand.service).is_none()
    };
    held.retain(|i, _| is_free(i));
    let most = held.values().map(|(count, _)| *count).max();
    let best = held
        .into_iter()
        .filter(|(_, (count, _))| Some(*count) == most);
    let mut best: Vec<_> = best.map(|(i, (_, latest))| (Reverse(latest), i)).collect();
    best.sort_unstable();
    let best = best.into_iter().map(|(_, i)| i);
    best.take(demand.count).collect()
}

/// Smaller is better. Ties are broken on the ring.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Score([u64; 3]);

/// Scores one node for one more replica of a service that has `here` on it.
fn score(placement: &Placement, slot: &Slot, here: u32) -> Score {
    let fullness = fullness(slot);
    match placement {
        Placement::Pack => Score([u64::MAX - fullness, 0, 0]),
        _ => Score([u64::from(here), u64::from(slot.deployment_count), fullness]),
    }
}

/// Reserved share of the node's scarcer resource, in millionths.
fn fullness(slot: &Slot) -> u64 {
    let Some(engine) = slot.node.engine() else {
        return 0;
    };
    let share = |used: u64, of: u64| used.saturating_mul(1_000_000).checked_div(of).unwrap_or(0);
    share(slot.reserved.cpu_millis, engine.capacity.cpu_millis).max(share(
        slot.reserved.memory_bytes,
        engine.capacity.memory_bytes,
    ))
}
