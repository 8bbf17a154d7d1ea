//! The output of `jaco dns`, and the problems of managed zones.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::cluster::ClusterState;
use crate::cluster::dns_zones::{
    DnsNameState, DomainTargets, ManagedZone, NameChoice, ZoneAddresses,
};
use crate::cluster::incidents::{ProblemKind, Topic};
use crate::cluster::node::Node;
use crate::cluster::queries::dns_zones::served_domains;
use crate::cluster::queries::entrances::should_get_clients;
use crate::cluster::queries::floating::held_by;
use crate::cluster::queries::port_reach::PortReach;
use crate::id::{Domain, NodeName};
use crate::notice::Notice;
use crate::shell::Suggestion;

/// The output of `jaco dns list`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DnsZoneList {
    pub zones: Vec<DnsZoneRow>,
}

/// A managed zone with its names.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DnsZoneRow {
    pub zone: Domain,
    pub addresses: ZoneAddresses,
    /// False until the leader has acted on the last command.
    pub checked: bool,
    /// True once the provider has listed the zone. Until then, no record has been changed.
    pub found: bool,
    /// The reason why the records of the zone do not follow the nodes.
    pub problem: Option<String>,
    pub names: Vec<DnsNameRow>,
    /// The nodes that are kept out of the records, with the reason.
    pub absent_nodes: BTreeMap<NodeName, String>,
}

/// A name in a managed zone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DnsNameRow {
    pub name: Domain,
    pub state: DnsNameState,
    /// The addresses that the provider had at the last check.
    pub addresses: BTreeSet<IpAddr>,
    /// The port whose nodes it follows.
    pub port: Option<u16>,
    /// The nodes whose own addresses it has.
    pub nodes: BTreeSet<NodeName>,
    /// Those of them that are about to leave its records.
    pub leaving: BTreeSet<NodeName>,
    /// The reason why its records do not follow the nodes.
    pub reason: Option<String>,
}

impl DnsZoneList {
    /// Returns true while a node is about to leave the records of a name.
    pub fn is_withdrawing(&self, node: &NodeName) -> bool {
        let mut names = self.zones.iter().flat_map(|zone| &zone.names);
        names.any(|row| row.leaving.contains(node))
    }

    /// Returns true if a node stays in the records of a name until the provider accepts a change.
    pub fn awaits_provider(&self, node: &NodeName) -> bool {
        let mut names = self.zones.iter().flat_map(|zone| &zone.names);

        self.is_withdrawing(node)
            || names.any(|row| row.state == DnsNameState::Failed && row.nodes.contains(node))
    }

    /// Returns a warning for each name that still leads to a drained node.
    pub fn drain_warnings(&self, node: &NodeName) -> Vec<Notice> {
        let mut warnings = Vec::new();

        for zone in &self.zones {
            for row in zone.names.iter().filter(|row| row.nodes.contains(node)) {
                let fallback = if row.leaving.contains(node) {
                    "the provider has not confirmed the change"
                } else {
                    "no other node has its port"
                };
                let reason = row
                    .reason
                    .as_deref()
                    .or(zone.problem.as_deref())
                    .unwrap_or(fallback);
                warnings.push(Notice::RecordKeepsNode {
                    name: row.name.to_string(),
                    node: node.clone(),
                    reason: reason.to_string(),
                });
            }
        }
        warnings
    }
}

/// Lists the managed zones with their names.
pub fn list(state: &ClusterState) -> DnsZoneList {
    let zones = ManagedZone::all(state);

    let rows = zones.iter().map(|zone| {
        let mut names = zone.wanted_names(state, &zones);
        names.extend(zone.choices.keys().chain(zone.status.names.keys()).cloned());

        DnsZoneRow {
            zone: zone.name.clone(),
            addresses: zone.addresses,
            checked: zone.status.is_checked,
            found: zone.status.was_read,
            absent_nodes: state
                .nodes
                .values()
                .filter_map(|node| Some((node.name.clone(), absence(state, zone, node)?)))
                .collect(),
            problem: problem(zone),
            names: names
                .into_iter()
                .map(|name| name_row(state, zone, name))
                .collect(),
        }
    });
    DnsZoneList {
        zones: rows.collect(),
    }
}

/// Returns each problem with its topic and advice. A name that was never the cluster's is none,
/// since it may point to a CDN on purpose.
pub(crate) fn problems(state: &ClusterState) -> Vec<(Topic, String, String)> {
    let mut problems = Vec::new();
    if state.is_drill() {
        return problems;
    }

    for zone in ManagedZone::all(state) {
        let name = &zone.name;
        if let Some(reason) = problem(&zone) {
            let advice = if zone.is_paused {
                format!("once the old hosts are off, run `jaco dns manage {name}`")
            } else {
                "fix the cause; JACO retries automatically".to_owned()
            };
            let problem = format!("the records in {name} do not follow the nodes: {reason}");
            problems.push((
                Topic::of(ProblemKind::DnsFailing, name.as_str()),
                problem,
                advice,
            ));
        }

        for (name, status) in &zone.status.names {
            if matches!(status.state, DnsNameState::Edited | DnsNameState::Contested)
                && let Some(reason) = obstacle(status.state)
            {
                problems.push((
                    Topic::of(ProblemKind::DnsConflict, name.as_str()),
                    format!("the records of {name} do not follow the nodes: {reason}"),
                    format!(
                        "leave them with {release}, or point them at this cluster with {adopt}",
                        release = Suggestion::new("jaco dns release").arg(name),
                        adopt = Suggestion::new("jaco dns adopt").arg(name)
                    ),
                ));
            } else if status.state == DnsNameState::WildcardMx
                && let Some(reason) = obstacle(status.state)
            {
                problems.push((
                    Topic::of(ProblemKind::DnsConflict, name.as_str()),
                    format!("{name} gets no records: {reason}"),
                    format!(
                        "copy the MX records to the name at the provider, or run {adopt} if it \
                         receives no mail",
                        adopt = Suggestion::new("jaco dns adopt").arg(name)
                    ),
                ));
            } else if let Some(reason) = closed_port(state, &zone, name) {
                problems.push((
                    Topic::of(ProblemKind::DnsConflict, name.as_str()),
                    format!("clients of {name} may be refused: {reason}"),
                    format!(
                        "name the port that they use with {adopt}, and check its service with \
                         `jaco status`",
                        adopt = Suggestion::new("jaco dns adopt")
                            .arg(name)
                            .literal("--port <port>")
                    ),
                ));
            }
        }
    }
    problems
}

fn problem(zone: &ManagedZone) -> Option<String> {
    if zone.is_paused {
        return Some("the zone is paused since the restore".to_owned());
    }

    zone.status.failure.clone().or_else(|| {
        let mut names = zone.status.names.iter();
        names.find_map(|(name, status)| Some(format!("{name}: {}", status.failure.as_ref()?)))
    })
}

/// Returns the reason why a node is in no record that follows the nodes.
fn absence(state: &ClusterState, zone: &ManagedZone, node: &Node) -> Option<String> {
    let addresses = zone.addresses_of(state, node);
    if zone.addresses == ZoneAddresses::Floating {
        None
    } else if addresses.is_empty() {
        Some("it has no address for this zone".to_owned())
    } else if let Some(time) = zone.status.returning.get(&node.name) {
        Some(format!("it serves again, and returns at {time}"))
    } else if should_get_clients(node) || !addresses.is_disjoint(&zone.status.claimed) {
        None
    } else if node.drain.is_some() {
        Some("it is drained".to_owned())
    } else {
        Some("it does not serve; see `jaco doctor`".to_owned())
    }
}

/// Describes a port that is closed where an adopted name leads. The clients of a name with neither
/// a port nor a route may use any port.
fn closed_port(state: &ClusterState, zone: &ManagedZone, name: &Domain) -> Option<String> {
    let status = zone.status.names.get(name)?;
    if zone.is_paused || !zone.choices.contains_key(name) {
        return None;
    }

    let targets = DomainTargets::of(state, &status.addresses);
    let holders = state.nodes.keys().filter(|node| {
        held_by(state, node)
            .iter()
            .any(|address| targets.floating.contains(address))
    });
    let entrances: BTreeSet<NodeName> = targets.nodes.values().chain(holders).cloned().collect();
    let describe = |port: u16, open: &BTreeSet<NodeName>| {
        let closed: Vec<&str> = entrances.difference(open).map(NodeName::as_str).collect();
        (!closed.is_empty()).then(|| format!("port {port} is closed on {}", closed.join(", ")))
    };

    if let Some(&port) = zone.ports.get(name) {
        let open = PortReach::nodes_of(state, port).unwrap_or_default();
        if open
            .iter()
            .all(|node| zone.addresses_of(state, &state.nodes[node]).is_empty())
        {
            return Some(format!("port {port} is open on no node with an address"));
        }
        describe(port, &open)
    } else if name.as_str().starts_with('*') || served_domains(state).contains(name) {
        None
    } else {
        PortReach::all(state)
            .into_iter()
            .filter(|(_, reach)| reach.is_host_mode && !reach.nodes.is_empty())
            .find_map(|(port, reach)| describe(port, &reach.nodes))
    }
}

fn name_row(cluster: &ClusterState, zone: &ManagedZone, name: Domain) -> DnsNameRow {
    let status = zone.status.names.get(&name).cloned().unwrap_or_default();
    let state = match zone.choices.get(&name) {
        Some(NameChoice::Released) => DnsNameState::Released,
        _ if status.state == DnsNameState::Managed && zone.status.failure.is_some() => {
            DnsNameState::Failed
        }
        _ => status.state,
    };

    let port = zone.ports.get(&name).copied();
    let is_fit = |node: &NodeName| should_get_clients(&cluster.nodes[node]);
    let can_move = state == DnsNameState::Managed
        && !zone.is_paused
        && port.is_none_or(|port| {
            PortReach::nodes_of(cluster, port)
                .unwrap_or_default()
                .iter()
                .any(is_fit)
        });

    let targets = DomainTargets::of(cluster, &status.addresses);
    let nodes: BTreeSet<NodeName> = targets.nodes.into_values().collect();
    let mut leaving = nodes.clone();
    leaving.retain(|node| can_move && !is_fit(node));

    let reason = status
        .failure
        .or_else(|| obstacle(state).map(str::to_owned))
        .or_else(|| closed_port(cluster, zone, &name));

    DnsNameRow {
        name,
        state,
        addresses: status.addresses,
        port,
        nodes,
        leaving,
        reason,
    }
}

fn obstacle(state: DnsNameState) -> Option<&'static str> {
    match state {
        DnsNameState::Foreign => Some("JACO did not create its records or its wildcard"),
        DnsNameState::Alias => Some("the name has a CNAME, a delegation or a routing policy"),
        DnsNameState::Edited => Some("an address was added or removed at the provider"),
        DnsNameState::WildcardMx => Some("an address would hide the MX records of its wildcard"),
        DnsNameState::Contested => Some("another cluster manages the name"),
        DnsNameState::Pending
        | DnsNameState::Managed
        | DnsNameState::Failed
        | DnsNameState::Released => None,
    }
}
