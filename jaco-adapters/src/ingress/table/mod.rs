//! The published routes, with this node's state for each upstream.

mod certificate;
mod upstream;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::SocketAddrV4;
use std::sync::Arc;

use jaco_core::cluster::certs::Issued;
use jaco_core::id::{Domain, ReplicaId, find_by_host};
use jaco_core::ingress::balance::UpstreamLoad;
use jaco_core::ingress::port_forwards::PortForwards;
use jaco_core::ingress::previews::PreviewClients;
use jaco_core::ingress::{InFlight, Route, RouteTable, Upstream};
use jaco_core::manifest::spec::Protocol;
use jaco_core::ports::Sealer;
use rustls::sign::CertifiedKey;

use super::telemetry::counts::{IngressCounts, RouteCounts};
use certificate::ServedCertificate;
use upstream::UpstreamState;

pub(super) use upstream::{UpstreamUse, UseKind};

/// An immutable snapshot of the routes. A request keeps the table that it started with.
#[derive(Default)]
pub(super) struct Table {
    pub(super) routes: Arc<RouteTable>,
    pub(super) previews: PreviewClients,
    /// The source addresses of published ports. They change together with the routes.
    pub(crate) port_sources: Option<Arc<PortForwards>>,
    certificates: HashMap<Domain, Arc<ServedCertificate>>,
    /// The IP address whose certificate a client without a server name gets.
    address: Option<Domain>,
    /// The domains that get a self-signed certificate, for a CA that follows a redirect.
    pub(super) in_validation: BTreeSet<Domain>,
    upstreams: BTreeMap<SocketAddrV4, Arc<UpstreamState>>,
    /// Upstreams of earlier tables that may still be in use.
    withdrawn: Vec<Arc<UpstreamState>>,
    /// Counters keyed by the route's memory address, which is stable for the life of the table.
    counts: HashMap<usize, Arc<RouteCounts>>,
    /// Number of published UDP ports.
    pub(super) udp_ports: usize,
    /// True if any domain has certificates on demand.
    pub(super) has_on_demand: bool,
}

impl Table {
    /// Builds a table, carrying over upstream state and certificates from `previous`. Requests are
    /// counted only if `counts` is set.
    pub(super) fn new(
        routes: Arc<RouteTable>,
        previous: &Table,
        sealer: &dyn Sealer,
        counts: Option<&IngressCounts>,
    ) -> Self {
        let http = routes
            .domains
            .values()
            .flatten()
            .flat_map(Route::all_upstreams);
        let ports = routes
            .ports
            .values()
            .flat_map(|route| route.upstreams.iter());
        let state = |upstream: &Upstream| {
            let known = previous.upstreams.get(&upstream.address);
            let known = known.filter(|state| state.replica == upstream.replica);
            let state = known.map_or_else(|| Arc::new(UpstreamState::of(upstream)), Arc::clone);
            (upstream.address, state)
        };
        let upstreams = http.chain(ports).map(state).collect();
        let withdrawn = previous.withdrawn(&upstreams);
        for state in &withdrawn {
            if routes.former_primaries.contains(&state.ip) {
                state.sever();
            }
        }

        let certificates = routes.certificates.iter().filter_map(|(domain, issued)| {
            let certificate = previous.opened(domain, issued).or_else(|| {
                let opened = certificate::open(domain, issued, sealer);
                let log = |reason: &certificate::UnusableCertificate| {
                    tracing::error!(
                        subsystem = "ingress",
                        %domain,
                        %reason,
                        "failed to load certificate"
                    );
                };
                opened.inspect_err(log).ok().map(Arc::new)
            });
            Some((domain.clone(), certificate?))
        });
        let counted = counts.into_iter().flat_map(|counts| {
            let all = routes.domains.iter();
            let all = all.flat_map(|(domain, routes)| routes.iter().map(move |r| (domain, r)));
            all.map(|(domain, route)| (address_of(route), counts.of(domain, route)))
        });
        let ports = routes.ports.keys();
        Self {
            udp_ports: ports.filter(|(_, it)| *it == Protocol::Udp).count(),
            has_on_demand: routes.has_on_demand(),
            address: routes.address_certificate().cloned(),
            in_validation: routes.domains_in_validation(),
            counts: counted.collect(),
            certificates: certificates.collect(),
            previews: previous.previews.clone(),
            port_sources: None,
            routes,
            upstreams,
            withdrawn,
        }
    }

    /// Returns the upstreams that are missing from the next table, plus those removed earlier that
    /// are still in use.
    fn withdrawn(
        &self,
        next: &BTreeMap<SocketAddrV4, Arc<UpstreamState>>,
    ) -> Vec<Arc<UpstreamState>> {
        // Active uses and older tables both hold a reference to the state.
        let in_use = |state: &&Arc<UpstreamState>| Arc::strong_count(state) > 1;
        let earlier = self.withdrawn.iter().filter(in_use);
        let left = self.upstreams.iter().filter(|(address, state)| {
            let now = next.get(address);
            now.is_none_or(|now| !Arc::ptr_eq(now, state))
        });
        earlier
            .chain(left.map(|(_, state)| state))
            .cloned()
            .collect()
    }

    /// Counts the in-flight requests and connections to a replica that was removed from the table.
    pub(super) fn in_flight(&self, replica: &ReplicaId) -> InFlight {
        let left = self.withdrawn.iter().filter(|it| it.replica == *replica);
        let in_flight = left.map(|state| state.in_flight());
        in_flight.fold(InFlight::default(), |all, one| InFlight {
            requests: all.requests + one.requests,
            connections: all.connections + one.connections,
        })
    }

    /// Returns the certificate if this table has already decrypted it.
    fn opened(&self, domain: &Domain, issued: &Issued) -> Option<Arc<ServedCertificate>> {
        let certificate = self.certificates.get(domain)?;
        (certificate.chain == issued.chain).then(|| Arc::clone(certificate))
    }

    /// Returns the certificate for a host name, or else for the wildcard one label above it.
    pub(super) fn certificate(&self, host: &str) -> Option<&Arc<CertifiedKey>> {
        let certificate = find_by_host(host, |name| self.certificates.get(name));
        Some(&certificate?.key)
    }

    pub(super) fn address_certificate(&self) -> Option<&Arc<CertifiedKey>> {
        self.certificate(self.address.as_ref()?.as_str())
    }

    pub(super) fn has_certificates(&self) -> bool {
        !self.certificates.is_empty() || !self.in_validation.is_empty()
    }

    /// Returns the counters of a route in this table, or `None` if requests are not counted.
    pub(super) fn counts(&self, route: &Route) -> Option<&Arc<RouteCounts>> {
        if self.counts.is_empty() {
            None
        } else {
            self.counts.get(&address_of(route))
        }
    }

    pub(super) fn has_upstream(&self, address: &SocketAddrV4) -> bool {
        self.upstreams.contains_key(address)
    }

    pub(super) fn load(&self, upstream: &Upstream) -> UpstreamLoad {
        let state = self.upstreams.get(&upstream.address);
        state.map(|state| state.load()).unwrap_or_default()
    }

    /// Starts counting a request or connection to an upstream in this table.
    pub(super) fn begin(&self, upstream: &Upstream, kind: UseKind) -> UpstreamUse {
        let state = self.upstreams.get(&upstream.address).map(Arc::clone);
        let state = state.unwrap_or_else(|| Arc::new(UpstreamState::of(upstream)));
        UpstreamUse::new(state, kind)
    }
}

fn address_of(route: &Route) -> usize {
    std::ptr::from_ref(route).addr()
}
