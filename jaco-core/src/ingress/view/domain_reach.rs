//! Judges whether clients reach the cluster through its domains, now and after the loss of a node.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::net::IpAddr;
use std::time::Duration;

use crate::cluster::consensus::ConsensusStatus;
use crate::cluster::dns_zones::{DnsNameState, DomainTargets, ManagedZone};
use crate::cluster::incidents::{ProblemKind, Topic};
use crate::cluster::node::NodeCondition;
use crate::cluster::queries::dns_zones::{adopted_names, served_domains};
use crate::cluster::queries::entrances::should_get_clients;
use crate::cluster::queries::floating::{held_by, possible_holders};
use crate::cluster::queries::port_reach::PortReach;
use crate::cluster::{ClusterState, public_addresses};
use crate::id::{Domain, NodeName, is_address};
use crate::ingress::certs::dns::RECORD_TTL;

/// The time after a change of a managed name during which a lookup may show its old addresses.
const CACHED_FOR: Duration = Duration::from_secs(5 * 60);
/// Maximum number of domains or ports in one message.
const MAX_LISTED: usize = 5;

/// The way from a domain to the nodes.
struct DomainReach {
    domain: Domain,
    targets: DomainTargets,
    /// The nodes to which the cluster can point the domain, if it manages its records.
    substitutes: Option<BTreeSet<NodeName>>,
    /// The port whose nodes its records follow.
    port: Option<u16>,
}

/// Returns each problem with its topic and advice. The domains of one node share a problem.
pub(crate) fn problems(state: &ClusterState) -> Vec<(Topic, String, String)> {
    let reaches = reaches(state);
    let mut at_lost: BTreeMap<&NodeName, BTreeSet<&Domain>> = BTreeMap::new();
    let mut at_one = at_lost.clone();

    for reach in &reaches {
        for (address, node) in &reach.targets.nodes {
            if !responds(state, node, address) {
                at_lost.entry(node).or_default().insert(&reach.domain);
            } else if reach.depends_on(state, node) {
                at_one.entry(node).or_default().insert(&reach.domain);
            }
        }
    }

    let lost = at_lost.into_iter().map(|(node, domains)| {
        let target = if state.nodes.get(node).is_some_and(|node| node.is_live()) {
            format!("a former address of {node}")
        } else {
            format!("{node}, which is lost")
        };

        (
            Topic::of(ProblemKind::DomainAtLostNode, node.as_str()),
            format!("clients of {} are sent to {target}", listed(&domains)),
            "point the records at the other nodes; to let JACO do that, see `jaco dns --help`"
                .to_owned(),
        )
    });
    let single = at_one.into_iter().map(|(node, domains)| {
        (
            Topic::of(ProblemKind::DomainAtOneNode, node.as_str()),
            format!(
                "clients of {} are sent only to {node}, and would fail with it",
                listed(&domains)
            ),
            "use a floating address, add records for the other nodes, or see `jaco dns --help`; \
             nodes behind NAT need the label `jaco.public-address`"
                .to_owned(),
        )
    });
    lost.chain(single).collect()
}

/// Describes what the clients of the domains and ports in `visible` would see without a node.
pub(crate) fn after_loss(
    state: &ClusterState,
    visible: &ClusterState,
    consensus: &ConsensusStatus,
    lost: &NodeName,
) -> Vec<String> {
    let voters = consensus.voters.iter().filter_map(|id| state.member(*id));
    let left =
        voters.filter(|node| node.name != *lost && node.condition == NodeCondition::Reachable);
    let has_majority = left.count() > consensus.voters.len() / 2;

    let reaches = reaches(state);
    let shown = &served_domains(visible) | &adopted_names(visible);
    let mut outlooks: BTreeMap<String, BTreeSet<&Domain>> = BTreeMap::new();
    for reach in reaches.iter().filter(|reach| shown.contains(&reach.domain)) {
        let outlook = reach.outlook(state, lost, has_majority);
        outlooks.entry(outlook).or_default().insert(&reach.domain);
    }

    let mut by_outlook: BTreeMap<String, BTreeSet<u16>> = BTreeMap::new();
    for (port, reach) in PortReach::all(visible) {
        if let Some(outlook) = port_outlook(state, &reach, lost) {
            by_outlook.entry(outlook).or_default().insert(port);
        }
    }
    let of_ports = by_outlook.iter().map(|(outlook, ports)| {
        let noun = if ports.len() == 1 { "port" } else { "ports" };
        format!("{noun} {}: {outlook}", listed(ports))
    });

    outlooks
        .iter()
        .map(|(outlook, domains)| format!("{}: {outlook}", listed(domains)))
        .chain(of_ports)
        .collect()
}

/// Describes the effect of a loss on a published port, if the port is open on that node.
fn port_outlook(state: &ClusterState, reach: &PortReach, lost: &NodeName) -> Option<String> {
    let mut others = reach.nodes.clone();
    if !others.remove(lost) {
        return None;
    }

    let mut effects = vec![if others.is_empty() {
        "all clients would fail until the service runs on another node".to_owned()
    } else {
        format!("would stay open on {}", listed(&others))
    }];
    for address in held_by(state, lost) {
        let mut successors = possible_holders(state, address);
        successors.remove(lost);

        if successors.is_disjoint(&others) {
            effects.push(format!("would close on the floating address {address}"));
        } else if !successors.is_subset(&others) {
            effects.push(format!("may close on the floating address {address}"));
        }
    }
    Some(effects.join("; "))
}

impl DomainReach {
    /// Returns true if only `node` gets the clients, although the cluster has other nodes.
    fn depends_on(&self, state: &ClusterState, node: &NodeName) -> bool {
        let mut entrances = self
            .targets
            .nodes
            .values()
            .chain(self.substitutes.iter().flatten());

        entrances.all(|other| other == node)
            && self.targets.floating.is_empty()
            && !self.targets.has_others
            && !is_address(self.domain.as_str())
            && state
                .nodes
                .values()
                .any(|other| other.name != *node && should_get_clients(other))
    }

    fn outlook(&self, state: &ClusterState, lost: &NodeName, has_majority: bool) -> String {
        let DomainTargets {
            nodes,
            floating,
            has_others,
        } = &self.targets;
        let has_other =
            |names: &BTreeSet<NodeName>| has_majority && names.iter().any(|name| name != lost);
        let can_move = |address: &IpAddr| has_other(&possible_holders(state, *address));

        let is_hit = nodes.values().any(|node| node == lost) || !floating.iter().all(can_move);
        let has_survivor = *has_others
            || floating.iter().any(can_move)
            || nodes
                .iter()
                .any(|(address, node)| node != lost && responds(state, node, address));

        if self.targets == DomainTargets::default() {
            "no address is known".to_owned()
        } else if is_hit || !has_survivor {
            let effect = if has_survivor {
                "some clients would wait for a timeout or fail"
            } else {
                "all clients would fail"
            };
            let can_follow = self.substitutes.as_ref().is_some_and(has_other);
            if can_follow
                && let Some(port) = self.port
                && !PortReach::nodes_of(state, port)
                    .as_ref()
                    .is_some_and(has_other)
            {
                format!(
                    "{effect} until port {port} is open on another node, and for up to \
                     {RECORD_TTL} s more"
                )
            } else if can_follow {
                format!(
                    "{effect} until JACO has changed the records, and for up to {RECORD_TTL} s more"
                )
            } else {
                format!("{effect} until you send them to another address")
            }
        } else if !floating.is_empty()
            && let Some(port) = self.port
        {
            format!("clients would reach the floating address, whose holder must have port {port}")
        } else if !floating.is_empty() {
            "clients would reach another node at the floating address within seconds".to_owned()
        } else if *has_others {
            format!("clients use an address of no node; a load balancer there must avoid {lost}")
        } else {
            format!("no client is sent to {lost}")
        }
    }
}

fn reaches(state: &ClusterState) -> Vec<DomainReach> {
    let mut resolved = state.resolved_domains.clone();
    let zones = ManagedZone::all(state);

    let reach = |domain: Domain| {
        let mut targets = match domain.as_str().parse::<IpAddr>() {
            Ok(address) => DomainTargets::of(state, &[address].into()),
            Err(_) => resolved.remove(&domain).unwrap_or_default(),
        };
        let mut substitutes = None;
        let mut port = None;

        if let Some(zone) = ManagedZone::containing(&zones, domain.as_str())
            && let Some(status) = zone.status.names.get(&domain)
            && matches!(status.state, DnsNameState::Managed | DnsNameState::Failed)
            && !zone.is_paused
        {
            // Later, the lookup counts: the zone may be delegated to another provider.
            if targets.nodes.is_empty() || state.clock.since(status.changed_at) < CACHED_FOR {
                targets = DomainTargets::of(state, &status.addresses);
            }
            let follows = status.failure.is_none() && zone.status.failure.is_none();
            substitutes = follows.then(|| candidates(state, zone));
            port = zone.ports.get(&domain).copied();
        }
        DomainReach {
            domain,
            targets,
            substitutes,
            port,
        }
    };
    let domains = &served_domains(state) | &adopted_names(state);
    domains.into_iter().map(reach).collect()
}

fn candidates(state: &ClusterState, zone: &ManagedZone) -> BTreeSet<NodeName> {
    state
        .nodes
        .values()
        .filter(|node| should_get_clients(node) && !zone.addresses_of(state, node).is_empty())
        .map(|node| node.name.clone())
        .collect()
}

fn responds(state: &ClusterState, node: &NodeName, address: &IpAddr) -> bool {
    state.nodes.get(node).is_some_and(|node| {
        node.condition == NodeCondition::Reachable && public_addresses::all(node).contains(address)
    })
}

fn listed<T: Display>(items: &BTreeSet<T>) -> String {
    let names: Vec<String> = items
        .iter()
        .take(MAX_LISTED)
        .map(ToString::to_string)
        .collect();

    match items.len() - names.len() {
        0 => names.join(", "),
        more => format!("{} and {more} more", names.join(", ")),
    }
}
