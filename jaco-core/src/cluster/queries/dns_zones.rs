//! Finds the names that managed zones must have, and their addresses.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use super::floating::{floating_addresses, possible_holders};
use crate::cluster::dns_zones::{
    DnsNameState, DomainTargets, ManagedZone, NameChoice, ZoneAddresses,
};
use crate::cluster::node::Node;
use crate::cluster::public_addresses::{self, ADDRESS_LABEL};
use crate::cluster::state::ClusterState;
use crate::id::{ANY_DOMAIN, Domain, is_address, wildcard_of};
use crate::time::Timestamp;

impl ManagedZone {
    pub(crate) fn all(state: &ClusterState) -> Vec<Self> {
        state.dns_zones.values().cloned().collect()
    }

    pub(crate) fn named(state: &ClusterState, name: &Domain) -> Option<Self> {
        state.dns_zones.get(name).cloned()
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
