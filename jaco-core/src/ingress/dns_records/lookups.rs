//! Records where the domains of all routes point, managed or not, for `doctor` and `plan --lose`.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use crate::cluster::dns_zones::{DnsReport, DomainTargets, ManagedZone};
use crate::cluster::queries::dns_zones::{awaits_records, served_domains};
use crate::cluster::{ClusterState, Command};
use crate::id::{Domain, NodeName, is_address};
use crate::ingress::certs::dns::DEFAULT_WAIT;
use crate::time::Timestamp;

const LOOKUP_INTERVAL: Duration = Duration::from_secs(60);

/// The times of the leader's last lookups.
#[derive(Debug, Default)]
pub struct DomainSurvey(BTreeMap<Domain, Timestamp>);

/// The lookup of one domain.
#[derive(Debug)]
pub struct DomainLookup {
    domain: Domain,
    /// The result of the previous lookup, until [`Self::resolve`] replaces it.
    targets: DomainTargets,
}

impl DomainSurvey {
    /// The time between two calls of [`Self::due`].
    pub const INTERVAL: Duration = Duration::from_secs(5);

    /// Returns the lookups to make now.
    pub fn due(&mut self, state: &ClusterState, now: Timestamp) -> Vec<DomainLookup> {
        if state.is_drill() {
            return Vec::new();
        }

        self.0
            .retain(|_, at| (*at..*at + LOOKUP_INTERVAL).contains(&now));
        let mut known = state.resolved_domains.clone();
        let zones = ManagedZone::all(state);

        let mut due = Vec::new();
        for domain in served_domains(state) {
            if !self.0.contains_key(&domain)
                && !is_address(domain.as_str())
                && !awaits_records(state, &zones, &domain, |_| DEFAULT_WAIT, now)
            {
                self.0.insert(domain.clone(), now);
                let targets = known.remove(&domain).unwrap_or_default();
                due.push(DomainLookup { domain, targets });
            }
        }
        due
    }

    /// Returns the command that records the lookups, unless the state has their results.
    pub fn report(state: &ClusterState, lookups: Vec<DomainLookup>) -> Option<Command> {
        let known = &state.resolved_domains;
        let served = served_domains(state);

        let mut domains = known.clone();
        domains.extend(
            lookups
                .into_iter()
                .map(|lookup| (lookup.domain, lookup.targets)),
        );
        domains.retain(|domain, targets| {
            served.contains(domain) && *targets != DomainTargets::default()
        });

        (domains != *known).then(|| Command::ReportDns(DnsReport::Resolved(domains)))
    }
}

impl DomainLookup {
    /// Returns the name to look up. For a wildcard, that is a name that it covers.
    pub fn host(&self) -> Domain {
        self.domain.as_str().replacen('*', "jaco-probe", 1).into()
    }

    /// Takes the answer of a resolver. Returns its addresses that a member once had and none has
    /// now. They count as dead unless they are passed to [`Self::accept`].
    pub fn resolve(&mut self, state: &ClusterState, addresses: &BTreeSet<IpAddr>) -> Vec<IpAddr> {
        let mut former: BTreeMap<IpAddr, NodeName> = std::mem::take(&mut self.targets.nodes);
        former.retain(|address, _| {
            addresses.contains(address) && DomainTargets::of(state, &[*address].into()).has_others
        });
        let dead: BTreeSet<IpAddr> = former.keys().copied().collect();

        self.targets = DomainTargets::of(state, &(addresses - &dead));
        self.targets.nodes.extend(former);
        dead.into_iter().collect()
    }

    /// Records that a web server responds at a former address, such as a new load balancer.
    pub fn accept(&mut self, address: IpAddr) {
        self.targets.nodes.remove(&address);
        self.targets.has_others = true;
    }
}
