//! Ports, domains and replica names that must belong to a single service or deployment.
//!
//! The new deployment is indexed once, and each other deployment is scanned once. If there are
//! several conflicts, the error names the first in the order of the new deployment.

use std::collections::BTreeMap;

use crate::access::Rights;
use crate::error::{Error, ErrorCode};
use crate::id::{DeploymentKind, Domain, NodeName, ServiceName};
use crate::manifest::spec::{DeploymentSpec, NetworkMode, Placement, Protocol, ServiceSpec};

/// The index of everything that a deployment claims.
pub(crate) struct Claims<'a> {
    spec: &'a DeploymentSpec,
    ports: Vec<HostPort<'a>>,
    /// Positions in `ports` of the first two services of each group. A service does not conflict
    /// with itself, so one is not enough.
    groups: BTreeMap<(u16, Protocol, PortGroup<'a>), Vec<usize>>,
    /// The position of the first route of each domain.
    domains: BTreeMap<&'a Domain, usize>,
    /// Services by the prefix of their replica ids.
    prefixes: BTreeMap<String, &'a ServiceName>,
}

impl<'a> Claims<'a> {
    pub(crate) fn of(spec: &'a DeploymentSpec) -> Self {
        let ports: Vec<HostPort<'a>> = host_ports(spec).collect();
        let mut groups: BTreeMap<_, Vec<usize>> = BTreeMap::new();
        for (position, user) in ports.iter().enumerate() {
            for group in user.groups() {
                let first = groups.entry((user.port, user.protocol, group)).or_default();
                if first.len() < 2 && first.iter().all(|at| ports[*at].service != user.service) {
                    first.push(position);
                }
            }
        }
        let mut domains = BTreeMap::new();
        for (position, route) in spec.routes.iter().enumerate() {
            domains.entry(&route.domain).or_insert(position);
        }
        let prefixes = spec
            .services
            .keys()
            .map(|name| (format!("{}-{name}", spec.name), name));
        Self {
            spec,
            ports,
            groups,
            domains,
            prefixes: prefixes.collect(),
        }
    }

    /// Checks that no two services use the same port on a node. Otherwise, clients of the second
    /// service would reach the first.
    pub(crate) fn check_ports(&self, other: &'a DeploymentSpec) -> Result<(), Error> {
        let is_same_deployment = self.spec.name == other.name;
        let conflicts = host_ports(other).filter_map(|theirs| {
            let members = |group| self.groups.get(&(theirs.port, theirs.protocol, group));
            let rivals = theirs.rivals().into_iter().filter_map(members).flatten();
            let is_itself =
                |at: usize| is_same_deployment && self.ports[at].service == theirs.service;
            let first = rivals.copied().filter(|at| !is_itself(*at)).min()?;
            Some((first, theirs.service))
        });
        let Some((position, owner)) = conflicts.min_by_key(|(position, _)| *position) else {
            return Ok(());
        };
        let ours = &self.ports[position];
        let message = format!(
            "service \"{}\" {} host port {}/{}, which service \"{owner}\" of deployment \
             \"{}\" owns",
            ours.service,
            ours.verb(),
            ours.port,
            ours.protocol,
            other.name
        );
        Err(Error::new(ErrorCode::PortConflict, message)
            .with("owner", format!("{}/{owner}", other.name))
            .with("port", ours.port))
    }

    pub(crate) fn check_domains(&self, other: &DeploymentSpec) -> Result<(), Error> {
        let taken = other
            .routes
            .iter()
            .filter_map(|route| self.domains.get(&route.domain));
        let Some(position) = taken.min() else {
            return Ok(());
        };
        let owner = match other.name.kind() {
            DeploymentKind::Api => "JACO's API; see `jaco api hide`".to_owned(),
            _ => format!("deployment \"{}\"", other.name),
        };
        let message = format!(
            "domain \"{}\" belongs to {owner}",
            self.spec.routes[*position].domain
        );
        Err(Error::new(ErrorCode::ValidationFailed, message)
            .with("field", "routes")
            .with("owner", &other.name))
    }

    /// Checks for container name collisions, such as deployment `a-b` with service `c` and
    /// deployment `a` with service `b-c`.
    pub(crate) fn check_replica_ids(
        &self,
        other: &DeploymentSpec,
        rights: &Rights,
    ) -> Result<(), Error> {
        let collisions = other.services.keys().filter_map(|theirs| {
            let ours = self.prefixes.get(&format!("{}-{theirs}", other.name))?;
            Some((ours, theirs))
        });
        let Some((name, theirs)) = collisions.min() else {
            return Ok(());
        };
        let owner = if rights.covers(&other.name) {
            format!("service \"{theirs}\" in deployment \"{}\"", other.name)
        } else {
            "another deployment".to_owned()
        };
        let message =
            format!("replica names of service \"{name}\" would collide with those of {owner}");
        Err(Error::new(ErrorCode::ValidationFailed, message)
            .with("field", format!("services.{name}")))
    }
}

/// A host port that a service needs.
pub(crate) struct HostPort<'a> {
    pub(crate) service: &'a ServiceName,
    pub(crate) port: u16,
    pub(crate) protocol: Protocol,
    /// The service, if it listens only on the nodes where it runs. `None` for a published port.
    listener: Option<&'a ServiceSpec>,
}

/// A set of users of one port. Two users conflict if they may need the port on the same node;
/// services with placement constraints are trusted to avoid that.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum PortGroup<'a> {
    All,
    Published,
    PinnedTo(&'a NodeName),
    Unconstrained { is_pinned: bool },
}

impl<'a> HostPort<'a> {
    /// Returns the groups that this user belongs to.
    fn groups(&self) -> Vec<PortGroup<'a>> {
        let Some(service) = self.listener else {
            return vec![PortGroup::All, PortGroup::Published];
        };
        let mut groups = vec![PortGroup::All];
        if let Placement::Hosts(hosts) = &service.placement {
            groups.extend(hosts.iter().map(PortGroup::PinnedTo));
        }
        if service.constraints.is_empty() {
            let is_pinned = matches!(service.placement, Placement::Hosts(_));
            groups.push(PortGroup::Unconstrained { is_pinned });
        }
        groups
    }

    /// Returns the groups whose members conflict with this user.
    fn rivals(&self) -> Vec<PortGroup<'a>> {
        let Some(service) = self.listener else {
            return vec![PortGroup::All];
        };
        let unconstrained = |is_pinned| {
            let group = PortGroup::Unconstrained { is_pinned };
            service.constraints.is_empty().then_some(group)
        };
        let mut groups = vec![PortGroup::Published];
        groups.extend(unconstrained(false));
        match &service.placement {
            Placement::Hosts(hosts) => groups.extend(hosts.iter().map(PortGroup::PinnedTo)),
            _ => groups.extend(unconstrained(true)),
        }
        groups
    }

    pub(crate) fn verb(&self) -> &'static str {
        match self.listener {
            None => "publishes",
            Some(_) => "is routed on",
        }
    }
}

/// Returns the ports that a deployment publishes, and the routed ports of its services on the host
/// network.
pub(crate) fn host_ports(spec: &DeploymentSpec) -> impl Iterator<Item = HostPort<'_>> {
    let routed = spec.routes.iter().filter_map(|route| {
        let service = spec.services.get(&route.service)?;
        (service.network_mode == NetworkMode::Host).then_some(HostPort {
            service: &route.service,
            port: route.port,
            protocol: Protocol::Tcp,
            listener: Some(service),
        })
    });
    let published = spec.services.iter().flat_map(|(service, of)| {
        of.ports.iter().map(move |port| HostPort {
            service,
            port: port.host,
            protocol: port.protocol,
            listener: None,
        })
    });
    published.chain(routed)
}
