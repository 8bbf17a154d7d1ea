//! Compares who can reach a deployment's services under two of its specs.

use std::fmt;

use super::route_rules::covers;
use super::spec::{DeploymentSpec, PublishedPort, RouteSpec};
use crate::values::id::{ANY_DOMAIN, ServiceName, find_by_host};

/// An address at which clients outside the cluster reach a service.
#[derive(Clone, Copy, Debug)]
pub enum Opening<'a> {
    Route(&'a RouteSpec),
    Port(&'a PublishedPort),
}

impl fmt::Display for Opening<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Route(route) => write!(f, "{}{}", route.domain, route.path),
            Self::Port(port) => write!(f, "port {}", port.host),
        }
    }
}

impl DeploymentSpec {
    /// Returns the route that the ingress selects for a host and a path.
    pub fn route_for(&self, host: &str, path: &str) -> Option<&RouteSpec> {
        let routed = |name: &str| {
            let mut domains = self.routes.iter().map(|route| &route.domain);
            domains.find(|domain| domain.as_str() == name)
        };
        let domain = find_by_host(host, routed).or_else(|| routed(ANY_DOMAIN))?;

        self.routes
            .iter()
            .filter(|route| route.domain == *domain && covers(&route.path, path))
            .max_by_key(|route| route.path.len())
    }

    /// Returns true if every client of `opening` reaches the service at the same address here.
    pub fn opens(&self, service: &ServiceName, opening: Opening<'_>) -> bool {
        match opening {
            Opening::Route(route) => self
                .route_for(route.domain.as_str(), &route.path)
                .is_some_and(|own| {
                    own.service == *service && own.rules.admits_clients_of(&route.rules)
                }),
            Opening::Port(port) => self.services.get(service).is_some_and(|service| {
                let mut ports = service.ports.iter();
                ports.any(|own| has_same_address(own, port) && (port.is_local || !own.is_local))
            }),
        }
    }

    /// Returns true if the spec has a route or a published port.
    pub fn has_openings(&self) -> bool {
        !self.routes.is_empty() || self.all_ports().next().is_some()
    }

    /// Returns true if both specs have the same routes and published ports.
    pub fn has_same_openings(&self, other: &Self) -> bool {
        self.routes == other.routes && self.all_ports().eq(other.all_ports())
    }

    /// Returns the routes that keep out some clients that `old` admits.
    fn restricted_since<'a>(&'a self, old: &'a Self) -> impl Iterator<Item = &'a RouteSpec> {
        self.routes.iter().filter(|route| {
            old.route_for(route.domain.as_str(), &route.path)
                .filter(|before| before.rules.redirect.is_none())
                .is_some_and(|before| !route.rules.admits_clients_of(&before.rules))
        })
    }

    /// Returns an address that this spec closes or restricts, and that `old` has open. An address
    /// that has only moved, as to another domain or host port, does not count.
    pub fn closed_since<'a>(&'a self, old: &'a Self) -> Option<Opening<'a>> {
        let removed = || {
            let mut routes = old.routes.iter();
            routes.find(|route| route.rules.redirect.is_none() && !self.replaces_route(old, route))
        };
        let port = || {
            old.public_ports()
                .find(|(service, port)| !self.replaces_port(service, port))
                .map(|(_, port)| Opening::Port(port))
        };

        self.restricted_since(old)
            .next()
            .or_else(removed)
            .map(Opening::Route)
            .or_else(port)
    }

    /// Returns true if the clients of a route of `old` still have a way in.
    pub(crate) fn replaces_route(&self, old: &Self, route: &RouteSpec) -> bool {
        let leads_there = |own: &RouteSpec| {
            let has_moved = old.route_for(own.domain.as_str(), &own.path).is_none()
                && !covers(&route.path, &own.path);

            (&own.domain, &own.path) == (&route.domain, &route.path)
                || own.service == route.service && (covers(&own.path, &route.path) || has_moved)
        };

        self.routes.iter().any(|own| {
            own.rules.redirect.is_none()
                && leads_there(own)
                && own.rules.admits_clients_of(&route.rules)
        }) || self
            .public_ports()
            .any(|(service, port)| (service, port.container) == (&route.service, route.port))
    }

    /// Returns true if the clients of an earlier published port still have a way in.
    pub(crate) fn replaces_port(&self, service: &ServiceName, port: &PublishedPort) -> bool {
        self.public_ports().any(|(name, own)| {
            has_same_address(own, port)
                || (name, own.container, own.protocol) == (service, port.container, port.protocol)
        }) || self.routes.iter().any(|route| {
            (&route.service, route.port) == (service, port.container)
                && route.path.is_empty()
                && !route.rules.is_protected()
        })
    }

    fn public_ports(&self) -> impl Iterator<Item = (&ServiceName, &PublishedPort)> {
        self.all_ports().filter(|(_, port)| !port.is_local)
    }

    fn all_ports(&self) -> impl Iterator<Item = (&ServiceName, &PublishedPort)> {
        self.services
            .iter()
            .flat_map(|(name, service)| service.ports.iter().map(move |port| (name, port)))
    }
}

fn has_same_address(one: &PublishedPort, other: &PublishedPort) -> bool {
    (one.host, one.protocol) == (other.host, other.protocol)
}
