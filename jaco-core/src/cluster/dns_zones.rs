//! The zones whose address records the cluster manages, and where its domains point.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::floating::{floating_addresses, possible_holders};
use super::node::Node;
use super::public_addresses::{self, ADDRESS_LABEL};
use super::state::ClusterState;
use crate::id::{ANY_DOMAIN, Domain, NodeName, is_address, wildcard_of};
use crate::time::Timestamp;

/// A zone of `jaco dns manage`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct ManagedZone {
    pub(crate) name: Domain,
    /// The log index of an admin's last change. A report about an earlier one is rejected.
    pub(crate) revision: u64,
    pub(crate) addresses: ZoneAddresses,
    /// True after a restore, since the original cluster may still run.
    pub(crate) is_paused: bool,
    pub(crate) choices: BTreeMap<Domain, NameChoice>,
    /// The port that the clients of an adopted name use.
    pub(crate) ports: BTreeMap<Domain, u16>,
    pub(crate) status: ZoneStatus,
}

/// The addresses that the records of a zone get.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum ZoneAddresses {
    /// Those of the nodes on the Internet.
    #[default]
    Public,
    /// Those at which the nodes reach each other.
    Private,
    /// The floating addresses of the cluster.
    Floating,
}

/// An admin's decision about one name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum NameChoice {
    /// Its records may be replaced once, regardless of their owner.
    Adopting,
    /// It is managed even without a route.
    Adopted,
    Released,
}

/// The leader's last findings about a zone.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ZoneStatus {
    /// False from an admin's change until the end of the next attempt.
    pub(crate) is_checked: bool,
    /// True once the provider has listed the zone.
    pub(crate) was_read: bool,
    /// The time at which each node that serves again returns to the records.
    pub(crate) returning: BTreeMap<NodeName, Timestamp>,
    pub(crate) failure: Option<String>,
    /// The addresses that the cluster may have written. Each is recorded before it is used.
    pub(crate) claimed: BTreeSet<IpAddr>,
    pub(crate) names: BTreeMap<Domain, NameStatus>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct NameStatus {
    pub(crate) state: DnsNameState,
    /// The addresses that the provider had.
    pub(crate) addresses: BTreeSet<IpAddr>,
    pub(crate) changed_at: Timestamp,
    /// The addresses that all recent changes have kept, so that not even a late or partial request
    /// removes one. `None` before the first change.
    pub(crate) firm: Option<BTreeSet<IpAddr>>,
    /// The time at which the last change was planned.
    pub(crate) planned_at: Timestamp,
    pub(crate) failure: Option<String>,
}

/// The state of a name in a managed zone.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum DnsNameState {
    /// Its records have not been written yet.
    #[default]
    Pending,
    /// Its records follow the nodes.
    Managed,
    /// The provider has refused a change.
    Failed,
    /// It has addresses that no cluster has marked, or gets them from a foreign wildcard.
    Foreign,
    /// It has a CNAME, a delegation or a routing policy.
    Alias,
    /// It gets MX records from a wildcard, which any record of its own would hide.
    WildcardMx,
    /// It has this cluster's mark, and someone else has added or removed an address.
    Edited,
    /// It has the mark of another cluster.
    Contested,
    /// An admin has excluded it.
    Released,
}

/// The targets that the leader's resolvers returned for each domain that leads to the cluster.
pub(crate) type ResolvedDomains = BTreeMap<Domain, DomainTargets>;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct DomainTargets {
    /// The addresses of present and former members.
    pub(crate) nodes: BTreeMap<IpAddr, NodeName>,
    pub(crate) floating: BTreeSet<IpAddr>,
    /// True if it also has other addresses. They are not stored, since those of a CDN change often.
    pub(crate) has_others: bool,
}

/// An admin's command about DNS records.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum DnsAction {
    /// Opts a zone in, or resumes it. Without addresses, it keeps those that it has.
    Manage(Domain, Option<ZoneAddresses>),
    /// Stops changing a zone, and leaves its records.
    Unmanage(Domain),
    /// Takes over the records of a name, for the clients of a port. `None` leaves its port
    /// unchanged.
    Adopt(Domain, Option<u16>),
    /// Stops changing a name, and leaves its records.
    Release(Domain),
}

/// A finding of the leader.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DnsReport {
    Zone {
        name: Domain,
        revision: u64,
        status: ZoneStatus,
    },
    Resolved(ResolvedDomains),
}

impl ManagedZone {
    pub(crate) fn all(state: &ClusterState) -> Vec<Self> {
        state.dns_zones.values().cloned().collect()
    }

    pub(crate) fn named(state: &ClusterState, name: &Domain) -> Option<Self> {
        state.dns_zones.get(name).cloned()
    }

    /// Returns the innermost of `zones` that contains a domain.
    pub(crate) fn containing<'a>(zones: &'a [Self], domain: &str) -> Option<&'a Self> {
        zones
            .iter()
            .filter(|zone| {
                let below = domain.strip_suffix(zone.name.as_str());
                below.is_some_and(|below| below.is_empty() || below.ends_with('.'))
            })
            .max_by_key(|zone| zone.name.as_str().len())
    }

    pub(crate) fn store(self, state: &mut ClusterState) {
        state.dns_zones.insert(self.name.clone(), self);
    }

    /// Returns the names that should have records in this zone, which is one of `zones`.
    pub(crate) fn wanted_names(&self, state: &ClusterState, zones: &[Self]) -> BTreeSet<Domain> {
        let mut names = served_domains(state);
        names.extend(self.choices.keys().cloned());
        names.extend(hidden_from_wildcards(&names));

        names.retain(|name| {
            Self::containing(zones, name.as_str()).is_some_and(|zone| zone.name == self.name)
                && self.choices.get(name) != Some(&NameChoice::Released)
                && !is_address(name.as_str())
        });
        names
    }

    /// Returns the addresses that the records get for a node that serves.
    pub(crate) fn addresses_of(&self, state: &ClusterState, node: &Node) -> BTreeSet<IpAddr> {
        match self.addresses {
            ZoneAddresses::Floating => floating_addresses(state)
                .into_iter()
                .filter(|address| possible_holders(state, *address).contains(&node.name))
                .collect(),
            _ if public_addresses::is_excluded(node) => BTreeSet::new(),
            ZoneAddresses::Public => public_addresses::public(node),
            ZoneAddresses::Private => public_addresses::advertised(node).into_iter().collect(),
        }
    }
}

/// Returns the hosts of wildcard routes that a deeper name hides. A record for `api.eu.example.com`
/// makes `eu.example.com` exist, so `*.example.com` no longer answers for it (RFC 4592).
fn hidden_from_wildcards(names: &BTreeSet<Domain>) -> BTreeSet<Domain> {
    let ancestors = names.iter().flat_map(|name| {
        let name = name.as_str();
        name.match_indices('.').map(|(dot, _)| &name[dot + 1..])
    });

    ancestors
        .filter(|host| wildcard_of(host).is_some_and(|above| names.contains(&Domain::new(above))))
        .map(Domain::new)
        .collect()
}

impl DomainTargets {
    /// Sorts addresses by where they lead. One that several nodes share belongs to their router.
    pub(crate) fn of(state: &ClusterState, addresses: &BTreeSet<IpAddr>) -> Self {
        let floating = &floating_addresses(state) & addresses;
        let mut nodes = BTreeMap::new();

        for address in addresses.difference(&floating) {
            let mut owners = state
                .nodes
                .values()
                .filter(|node| public_addresses::all(node).contains(address));
            if let (Some(only), None) = (owners.next(), owners.next()) {
                nodes.insert(*address, only.name.clone());
            }
        }

        Self {
            has_others: nodes.len() + floating.len() < addresses.len(),
            nodes,
            floating,
        }
    }
}

/// Returns the domains of all routes. One wildcard stands for the previews of each deployment.
pub(crate) fn served_domains(state: &ClusterState) -> BTreeSet<Domain> {
    let mut domains = BTreeSet::new();

    for deployment in state.deployments.values() {
        if !deployment.deleting && deployment.name.kind().is_watched() {
            let spec = deployment.spec();
            domains.extend(spec.routes.iter().map(|route| route.domain.clone()));
            domains.extend(
                spec.previews
                    .as_ref()
                    .map(|policy| format!("*.{}", policy.zone).into()),
            );
        }
    }

    domains.remove(ANY_DOMAIN);
    domains
}

/// Returns the names that an admin has adopted, with or without a route.
pub(crate) fn adopted_names(state: &ClusterState) -> BTreeSet<Domain> {
    ManagedZone::all(state)
        .into_iter()
        .flat_map(|zone| zone.choices)
        .filter(|(_, choice)| *choice != NameChoice::Released)
        .map(|(name, _)| name)
        .collect()
}

/// Returns true while the records of a domain are about to be written, or are younger than the
/// `wait` of their zone. A lookup would then leave a negative answer in the resolver's cache.
pub(crate) fn awaits_records(
    state: &ClusterState,
    zones: &[ManagedZone],
    domain: &Domain,
    wait: impl Fn(&Domain) -> Duration,
    now: Timestamp,
) -> bool {
    let Some(zone) = ManagedZone::containing(zones, domain.as_str())
        .filter(|zone| !zone.is_paused && zone.status.failure.is_none())
    else {
        return false;
    };

    let wanted = zone.wanted_names(state, zones);
    let name = wanted
        .get(domain)
        .or_else(|| wanted.get(&*wildcard_of(domain.as_str())?));

    name.is_some_and(|name| {
        zone.status
            .names
            .get(name)
            .is_none_or(|status| match status.state {
                // The records wait for the port, whose service may wait for a certificate.
                DnsNameState::Pending => !zone.ports.contains_key(name) || !zone.status.is_checked,
                DnsNameState::Managed => now < status.changed_at + wait(&zone.name),
                _ => false,
            })
    })
}

/// Keeps a restored state from taking the records of the original, or using its hosts' addresses.
pub(crate) fn pause_after_restore(state: &mut ClusterState) {
    for mut zone in ManagedZone::all(state) {
        zone.is_paused = true;
        zone.store(state);
    }

    for (name, mut node) in state.nodes.clone() {
        Arc::make_mut(&mut node).labels.remove(ADDRESS_LABEL);
        state.nodes.insert(name, node);
    }
    state.resolved_domains.clear();
}
