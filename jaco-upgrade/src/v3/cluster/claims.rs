use std::collections::BTreeMap;

use crate::v3::access::Rights;
use crate::v3::error::{Error, ErrorCode};
use crate::v3::id::{DeploymentKind, Domain, NodeName, ServiceName};
use crate::v3::manifest::spec::{DeploymentSpec, NetworkMode, Placement, Protocol, ServiceSpec};

pub(super) struct Claims<'a> {
    spec: &'a DeploymentSpec,
    ports: Vec<HostPort<'a>>,
    groups: BTreeMap<(u16, Protocol, PortGroup<'a>), Vec<usize>>,
    domains: BTreeMap<&'a Domain, usize>,
    prefixes: BTreeMap<String, &'a ServiceName>,
}

impl<'a> Claims<'a> {
    pub(super) fn of(spec: &'a DeploymentSpec) -> Self {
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

    pub(super) fn check_ports(&self, other: &'a DeploymentSpec) -> Result<(), Error> {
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

    pub(super) fn check_domains(&self, other: &DeploymentSpec) -> Result<(), Error> {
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

    pub(super) fn check_replica_ids(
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

pub(super) struct HostPort<'a> {
    pub(super) service: &'a ServiceName,
    pub(super) port: u16,
    pub(super) protocol: Protocol,
    listener: Option<&'a ServiceSpec>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum PortGroup<'a> {
    All,
    Published,
    PinnedTo(&'a NodeName),
    Unconstrained { is_pinned: bool },
}

impl<'a> HostPort<'a> {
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

    pub(super) fn verb(&self) -> &'static str {
        match self.listener {
            None => "publishes",
            Some(_) => "is routed on",
        }
    }
}

pub(super) fn host_ports(spec: &DeploymentSpec) -> impl Iterator<Item = HostPort<'_>> {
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
