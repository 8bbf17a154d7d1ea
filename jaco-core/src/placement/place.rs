//! Chooses nodes for the missing replicas of one service.
//!
//! Data never moves: a new replica goes to a node that has its volumes, or waits for that node. It
//! never starts on an empty volume while another node has the data.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::occupancy::{Occupancy, PlacementRequest, Slot, ring_position};
use super::{filter, reject, together};
use crate::cluster::node::NodeStatus;

use crate::id::NodeName;
use crate::manifest::spec::{NetworkMode, Placement, ServiceSpec};

/// Largest batch that is placed by scanning all nodes per replica, which is cheaper than sorting
/// them first. Both methods choose the same nodes (`small_and_large_batches_place_identically`).
const SMALL_BATCH: usize = 8;

/// Chooses up to `count` nodes, in replica order.
///
/// Returns fewer if capacity runs out or a replica must wait for the node with its data, and none
/// if a `hosts` placement cannot be satisfied completely.
pub fn place(demand: &PlacementRequest<'_>, occupancy: &mut Occupancy) -> Vec<NodeName> {
    if occupancy.has_lost_volume(demand) {
        return Vec::new();
    }
    if has_one_node(demand) {
        return place_together(demand, occupancy);
    }

    let limited = limited_to_one_per_node(demand, occupancy);
    let demand = &PlacementRequest {
        service: limited.as_ref().unwrap_or(demand.service),
        ..*demand
    };

    let holders = data_holders(demand, occupancy);
    let count = demand.count - holders.len();
    let mut chosen = Vec::new();
    for i in holders {
        let node = occupancy.nodes[i].node.name.clone();
        if place_at(demand, &node, occupancy) {
            chosen.push(node);
        }
    }

    chosen.extend(place_anywhere(
        &PlacementRequest { count, ..*demand },
        occupancy,
    ));
    chosen
}

/// Returns the service with a limit if a replica with its own volume has lost its node. Next to a
/// sibling, its replacement would write to that sibling's volume.
fn limited_to_one_per_node(
    demand: &PlacementRequest<'_>,
    occupancy: &Occupancy,
) -> Option<ServiceSpec> {
    let service = demand.service;
    let is_ready = |i: usize| occupancy.nodes[i].node.status() == NodeStatus::Ready;
    let has_lost_node = occupancy.vacant.iter().any(|vacant| {
        vacant.service == *demand.name && !occupancy.position(&vacant.node).is_some_and(is_ready)
    });
    let needs_limit = has_lost_node
        && service.placement == Placement::Spread
        && service.max_replicas_per_node.is_none()
        && service.replicas > 1
        && demand.deployment.spec().has_data_per_replica(service);

    needs_limit.then(|| ServiceSpec {
        max_replicas_per_node: Some(1),
        ..service.clone()
    })
}

fn has_one_node(demand: &PlacementRequest<'_>) -> bool {
    let spec = demand.deployment.spec();

    spec.shares_volumes(demand.service) || spec.shares_host_data(demand.service)
}

/// Places all replicas on the node of their volumes. New volumes go to a node that suits every
/// service that mounts them, if there is one.
fn place_together(demand: &PlacementRequest<'_>, occupancy: &mut Occupancy) -> Vec<NodeName> {
    let mut chosen = Vec::new();
    let node = if let Some(holder) = together::holder(demand, occupancy) {
        occupancy.nodes[holder].node.name.clone()
    } else {
        let companions = together::companions(demand);
        let suits_all = |i: &usize| {
            let node = &occupancy.nodes[*i].node;
            let mut services = companions.iter();
            services.all(|service| filter::excluded(node, service).is_none())
        };
        let mut eligible = eligible_nodes(demand, occupancy);
        if eligible.iter().any(suits_all) {
            eligible.retain(suits_all);
        }

        let fits_all = |i: &usize| has_room_for_all(demand.service, &occupancy.nodes[*i]);
        if eligible.iter().any(fits_all) {
            eligible.retain(fits_all);
        }

        let first = PlacementRequest {
            count: demand.count.min(1),
            ..*demand
        };
        chosen = place_near_entrance(&first, occupancy, &eligible);
        let Some(node) = chosen.first() else {
            return chosen;
        };
        node.clone()
    };

    while chosen.len() < demand.count
        && demand.avoid != Some(&node)
        && place_at(demand, &node, occupancy)
    {
        chosen.push(node.clone());
    }
    chosen
}

/// Returns true if a node has room for the last of a service's replicas, next to all others.
fn has_room_for_all(service: &ServiceSpec, slot: &Slot) -> bool {
    let others = service.replicas.saturating_sub(1);
    let add = |used: u64, each: u64| used.saturating_add(each.saturating_mul(others.into()));

    let mut reserved = slot.reserved;
    reserved.cpu_millis = add(reserved.cpu_millis, service.reservations.cpu_millis);
    reserved.memory_bytes = add(reserved.memory_bytes, service.reservations.memory_bytes);
    filter::load_rejection(&slot.node, service, others, reserved).is_none()
}

fn place_anywhere(demand: &PlacementRequest<'_>, occupancy: &mut Occupancy) -> Vec<NodeName> {
    let all_or_none = matches!(demand.service.placement, Placement::Hosts(_));
    let looks_at_all = demand.count <= SMALL_BATCH || !demand.service.spread_over.is_empty();
    if looks_at_all && !all_or_none {
        let eligible = eligible_nodes(demand, occupancy);
        return place_near_entrance(demand, occupancy, &eligible);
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
        occupancy.reserve(demand, i);
        chosen.push(occupancy.nodes[i].node.name.clone());
        candidates.offer(demand, occupancy, i);
    }
    chosen
}

/// Works like [`place_by_scan`], and prefers the node of a floating address.
fn place_near_entrance(
    demand: &PlacementRequest<'_>,
    occupancy: &mut Occupancy,
    eligible: &[usize],
) -> Vec<NodeName> {
    let mut chosen = Vec::from_iter(place_at_entrance(demand, occupancy, eligible));
    let count = demand.count - chosen.len();
    chosen.extend(place_by_scan(
        &PlacementRequest { count, ..*demand },
        occupancy,
        eligible,
    ));
    chosen
}

/// Places one replica of a service with `mode: host` next to the other such services, unless it has
/// one there. A floating address leads to the ports of a single node.
fn place_at_entrance(
    demand: &PlacementRequest<'_>,
    occupancy: &mut Occupancy,
    eligible: &[usize],
) -> Option<NodeName> {
    if demand.count == 0 || occupancy.entrances.is_empty() || !demand.service.has_host_ports() {
        return None;
    }

    let counts = occupancy.counts(demand.name).to_vec();
    let best = occupancy
        .entrances
        .iter()
        .copied()
        .filter(|i| eligible.contains(i))
        .take_while(|i| counts[*i] == 0)
        .find(|i| score_if_room(demand, &occupancy.nodes[*i], 0).is_some())?;

    occupancy.reserve(demand, best);
    Some(occupancy.nodes[best].node.name.clone())
}

fn place_by_scan(
    demand: &PlacementRequest<'_>,
    occupancy: &mut Occupancy,
    eligible: &[usize],
) -> Vec<NodeName> {
    let mut chosen = Vec::with_capacity(demand.count);
    for number in numbers(demand) {
        let at = replica_ring_position(demand, number);
        let counts = occupancy.counts(demand.name).to_vec();
        let open = eligible.iter().filter_map(|&i| {
            let slot = &occupancy.nodes[i];
            let score = score_if_room(demand, slot, counts[i])?;
            let alike = replicas_sharing_label(demand, occupancy, &counts, i);
            Some((alike, score, slot.ring.wrapping_sub(at), i))
        });
        let Some((.., i)) = open.min() else {
            break;
        };
        occupancy.reserve(demand, i);
        chosen.push(occupancy.nodes[i].node.name.clone());
    }
    chosen
}

/// Returns, for each spread label, the number of the service's replicas on nodes that match node
/// `i` in that label and all preceding ones. Nodes without the label match each other.
fn replicas_sharing_label(
    demand: &PlacementRequest<'_>,
    occupancy: &Occupancy,
    counts: &[u32],
    i: usize,
) -> Vec<u32> {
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

/// Returns the numbers that the new replicas will get.
fn numbers(demand: &PlacementRequest<'_>) -> impl Iterator<Item = u64> {
    let given = demand.deployment.counters.get(demand.name).copied();
    (given.unwrap_or(0) + 1..).take(demand.count)
}

/// Returns a replica's position on the ring of nodes.
fn replica_ring_position(demand: &PlacementRequest<'_>, number: u64) -> u64 {
    let (deployment, number) = (&demand.deployment.name, number.to_string());
    ring_position(&[deployment.as_str(), demand.name.as_str(), &number])
}

/// Returns the nodes that are eligible for the service regardless of load, in ring order.
fn eligible_nodes(demand: &PlacementRequest<'_>, occupancy: &Occupancy) -> Vec<usize> {
    let peer_hosts = network_peer_hosts(demand, occupancy);
    let may_run = |i: &usize| {
        let co_located = peer_hosts.as_ref().is_none_or(|hosts| hosts.contains(i));
        let node = &occupancy.nodes[*i].node;
        co_located
            && suits_sidecar(demand, occupancy, *i)
            && demand.avoid != Some(&node.name)
            && !occupancy.lacks_volume(demand, *i)
            && filter::static_rejection(node, demand.service).is_none()
    };
    occupancy.by_ring.iter().copied().filter(may_run).collect()
}

/// The nodes with room for another replica, ordered by score and then by ring position.
struct Candidates {
    by_score: BTreeMap<Score, BTreeSet<(u64, usize)>>,
    count: usize,
}

impl Candidates {
    fn of(demand: &PlacementRequest<'_>, occupancy: &mut Occupancy) -> Self {
        let counts = occupancy.counts(demand.name).to_vec();
        // Iterate in ring order, so that each set is built from a sorted list.
        let mut by_score: BTreeMap<Score, Vec<(u64, usize)>> = BTreeMap::new();
        for i in eligible_nodes(demand, occupancy) {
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

    /// Inserts a node with its current score, unless it is full for this service.
    fn offer(&mut self, demand: &PlacementRequest<'_>, occupancy: &mut Occupancy, i: usize) {
        let here = occupancy.counts(demand.name)[i];
        let slot = &occupancy.nodes[i];
        if let Some(score) = score_if_room(demand, slot, here) {
            let nodes = self.by_score.entry(score).or_default();
            nodes.insert((slot.ring, i));
            self.count += 1;
        }
    }

    /// Removes and returns the best node for replica `number`.
    fn take_best(&mut self, demand: &PlacementRequest<'_>, number: u64) -> Option<usize> {
        let mut best = self.by_score.first_entry()?;
        let ring = best.get_mut();
        let at = replica_ring_position(demand, number);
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

/// Returns a node's score, or `None` if it has no room for another replica.
fn score_if_room(demand: &PlacementRequest<'_>, slot: &Slot, here: u32) -> Option<Score> {
    let full = filter::load_rejection(&slot.node, demand.service, here, slot.reserved).is_some();
    (!full).then(|| score(demand, slot, here))
}

/// Returns the nodes that run the service whose network this one shares, or `None` if it shares
/// none.
fn network_peer_hosts(
    demand: &PlacementRequest<'_>,
    occupancy: &Occupancy,
) -> Option<BTreeSet<usize>> {
    let NetworkMode::Service(with) = &demand.service.network_mode else {
        return None;
    };
    Some(occupancy.hosts_of(demand.deployment, with))
}

/// Returns false if a service that shares this one's network has data on another node.
fn suits_sidecar(demand: &PlacementRequest<'_>, occupancy: &Occupancy, i: usize) -> bool {
    let required = occupancy.with_sidecar.get(demand.name);
    required.is_none_or(|required| *required == i)
}

/// Reserves capacity for one replica on `node`. Returns false if the node is rejected.
pub(crate) fn place_at(
    demand: &PlacementRequest<'_>,
    node: &NodeName,
    occupancy: &mut Occupancy,
) -> bool {
    let is_ready = |i: usize| occupancy.nodes[i].node.status() == NodeStatus::Ready;

    occupancy.position(node).is_some_and(is_ready) && place_despite_drain(demand, node, occupancy)
}

/// Works like [`place_at`], but accepts a draining node. A replica that cannot leave such a node
/// keeps running there, and so must its replacement.
pub(crate) fn place_despite_drain(
    demand: &PlacementRequest<'_>,
    node: &NodeName,
    occupancy: &mut Occupancy,
) -> bool {
    let Some(i) = occupancy.position(node) else {
        return false;
    };
    let peer_hosts = network_peer_hosts(demand, occupancy);
    let here = occupancy.counts(demand.name)[i];
    let Slot { node, reserved, .. } = &occupancy.nodes[i];

    let accepts = (node.status() == NodeStatus::Ready || node.is_draining())
        && peer_hosts.is_none_or(|hosts| hosts.contains(&i))
        && !occupancy.lacks_volume(demand, i)
        && filter::excluded(node, demand.service).is_none()
        && filter::load_rejection(node, demand.service, here, *reserved).is_none();
    if accepts {
        occupancy.reserve(demand, i);
    }
    accepts
}

/// Returns true if a replica is on an ineligible node while another node is eligible.
///
/// Replicas stay on a node that is rejoining, since it will be ready soon, and on a node that lost
/// its isolation, since stopping them would protect nothing. A global replica leaves even if no
/// node is eligible, unless a drain would take the last one from its clients.
pub(crate) fn is_misplaced(
    demand: &PlacementRequest<'_>,
    node: &NodeName,
    occupancy: &Occupancy,
) -> bool {
    let peer_hosts = network_peer_hosts(demand, occupancy);
    let suits = |i: usize| {
        peer_hosts.as_ref().is_none_or(|hosts| hosts.contains(&i))
            && suits_sidecar(demand, occupancy, i)
            && filter::static_rejection(&occupancy.nodes[i].node, demand.service).is_none()
    };
    let is_eligible = occupancy.position(node).is_some_and(suits);

    let status = occupancy
        .position(node)
        .map(|i| occupancy.nodes[i].node.status());
    let is_kept = matches!(
        status,
        Some(NodeStatus::Joining | NodeStatus::IsolationUnavailable | NodeStatus::DrainTimeout)
    );

    let has_clients =
        || demand.deployment.is_routed(demand.name) || !demand.service.ports.is_empty();
    let may_just_stop = demand.service.placement == Placement::Global
        && !(status == Some(NodeStatus::Draining) && has_clients());

    !is_eligible && !is_kept && (may_just_stop || (0..occupancy.nodes.len()).any(suits))
}

/// Returns each node with the reason, if any, why it would reject another replica of the service.
pub(crate) fn verdicts(
    demand: &PlacementRequest<'_>,
    occupancy: &mut Occupancy,
) -> Vec<(NodeName, Option<super::Rejection>)> {
    let peer_hosts = network_peer_hosts(demand, occupancy);
    let mut holders: Vec<usize> = if has_one_node(demand) {
        together::holder(demand, occupancy).into_iter().collect()
    } else {
        data_holders(demand, occupancy)
    };
    if holders.is_empty() {
        holders.extend(occupancy.with_sidecar.get(demand.name));
    }
    let limited = limited_to_one_per_node(demand, occupancy);
    let service = limited.as_ref().unwrap_or(demand.service);
    let names = holders
        .iter()
        .map(|i| occupancy.nodes[*i].node.name.as_str());
    let names = names.collect::<Vec<_>>().join(", ");
    (0..occupancy.nodes.len())
        .map(|i| {
            let here = occupancy.counts(demand.name)[i];
            let slot = &occupancy.nodes[i];
            let verdict = reject(&slot.node, service, here, slot.reserved);
            let apart = match (&peer_hosts, &demand.service.network_mode) {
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

/// Returns up to `demand.count` nodes that hold data for the service's next replicas: those with
/// most of its volumes, most recently used first, and then the oldest data first.
///
/// Nodes that already run a replica are skipped. Nodes that are unavailable are included, so that
/// no replica starts on older data instead. So are those that the manifests exclude, unless each of
/// several replicas has its own data.
fn data_holders(demand: &PlacementRequest<'_>, occupancy: &mut Occupancy) -> Vec<usize> {
    // Each node of a global service has its own data.
    if demand.service.placement == Placement::Global {
        return Vec::new();
    }
    // Per node: the number of volumes, and the index of their last use.
    let mut held: BTreeMap<usize, (usize, u64)> = BTreeMap::new();
    let spec = demand.deployment.spec();
    let volumes: Vec<&str> = spec.local_volumes(demand.service).collect();
    for holders in occupancy.holders(&volumes, &spec.host_data(demand.service)) {
        for (node, index) in &holders {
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
        counts[*i] == 0
            && (spec.has_one_home(demand.service)
                || filter::excluded(node, demand.service).is_none())
    };
    held.retain(|i, _| is_free(i));
    let most = held.values().map(|(count, _)| *count).max();
    let best = held
        .into_iter()
        .filter(|(_, (count, _))| Some(*count) == most);
    let mut best: Vec<_> = best
        .map(|(i, (_, latest))| (Reverse(latest), oldest_origin(demand, occupancy, i), i))
        .collect();
    best.sort_unstable();

    let mut holders = Vec::from_iter(best.into_iter().map(|(.., i)| i));
    holders.extend(further_holders(demand, occupancy, &counts, &holders));
    holders.truncate(demand.count);
    holders
}

/// Returns the lowest origin among the service's replicas that have left node `i`.
fn oldest_origin(demand: &PlacementRequest<'_>, occupancy: &Occupancy, i: usize) -> u64 {
    let node = &occupancy.nodes[i].node.name;

    occupancy
        .vacant
        .iter()
        .filter(|vacant| vacant.service == *demand.name && vacant.node == *node)
        .fold(u64::MAX, |oldest, vacant| oldest.min(vacant.origin))
}

/// Returns a node once for each further replica that has left anonymous volumes there. `first` has
/// the nodes that get one replica already.
fn further_holders(
    demand: &PlacementRequest<'_>,
    occupancy: &Occupancy,
    counts: &[u32],
    first: &[usize],
) -> Vec<usize> {
    let mut counts = counts.to_vec();
    let mut holders = Vec::new();
    let names = Vec::from_iter(demand.deployment.spec().unnamed_volumes(demand.service));
    let unnamed = occupancy.holders(&names, &BTreeSet::new());

    for vacant in occupancy
        .vacant
        .iter()
        .rev()
        .filter(|vacant| vacant.service == *demand.name)
    {
        let has_data = unnamed
            .iter()
            .any(|holders| holders.contains_key(&vacant.node));
        let Some(i) = occupancy.position(&vacant.node).filter(|_| has_data) else {
            continue;
        };

        let slot = &occupancy.nodes[i];
        let is_possible =
            first.contains(&i) || filter::static_rejection(&slot.node, demand.service).is_none();
        if counts[i] > 0 && is_possible && score_if_room(demand, slot, counts[i]).is_some() {
            holders.push(i);
        }
        counts[i] += 1;
    }
    holders
}

/// The placement score of a node. Lower is better, and the ring breaks ties.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Score([u64; 4]);

/// Scores a node for another replica of a service that already has `here` replicas on it.
fn score(demand: &PlacementRequest<'_>, slot: &Slot, here: u32) -> Score {
    let fullness = fullness(slot);
    if demand.service.placement == Placement::Pack {
        return Score([u64::MAX - fullness, 0, 0, 0]);
    }

    // Otherwise all replicas of a new version could end up on the node that had no old one.
    let is_current = |current: &ServiceSpec| current.spec_hash == demand.service.spec_hash;
    let replaced = slot.leaving.get(demand.name).filter(|_| {
        demand
            .deployment
            .spec()
            .services
            .get(demand.name)
            .is_some_and(is_current)
    });
    let staying = here - replaced.unwrap_or(&0);

    Score([
        here.into(),
        staying.into(),
        slot.deployment_count.into(),
        fullness,
    ])
}

/// Returns the reserved share of the node's scarcer resource, in millionths.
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
