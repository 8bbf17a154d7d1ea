//! Validation rules across services, and between `jaco.yaml` and the compose file.
//!
//! Each rule is a function that records its violations. Rules that depend on the cluster (members,
//! tokens, owners of domains and ports) are checked when the deployment is applied.

mod cycles;
mod route_rules;
mod schedules;
pub(crate) mod updates;
pub(crate) mod volumes;

use std::collections::{BTreeMap, BTreeSet};

use super::compose::{ALLOW_PRIVILEGED, Compose, ComposeService, reserved_for, service_path};
use super::findings::{Findings, listed};
use super::jaco::{Jaco, Located, Override, PlacementValue};
use super::position::Positioned;
use super::route_entry::RouteEntry;
use super::spec::{NetworkMode, Protocol};
use super::yaml::At;
use crate::values::error::ErrorCode;
use crate::values::id::DEFAULT_NETWORK;

/// The input of the validation rules.
pub(crate) struct Rules<'a> {
    pub(crate) jaco: &'a Jaco,
    pub(crate) compose: &'a Compose,
    /// The compose services whose profiles are not enabled.
    pub(crate) inactive: &'a BTreeSet<String>,
    pub(crate) findings: &'a Findings,
    services: BTreeMap<&'a str, &'a ComposeService>,
    overrides: BTreeMap<&'a str, &'a Override>,
}

impl<'a> Rules<'a> {
    pub(crate) fn new(
        jaco: &'a Jaco,
        compose: &'a Compose,
        inactive: &'a BTreeSet<String>,
        findings: &'a Findings,
    ) -> Self {
        let services = compose
            .services
            .iter()
            .map(|s| (s.name.as_str(), s))
            .collect();
        Self {
            jaco,
            compose,
            inactive,
            findings,
            services,
            overrides: jaco
                .overrides
                .iter()
                .map(|it| (&*it.service.value, it))
                .collect(),
        }
    }

    /// Runs the rules that involve only `jaco.yaml`.
    pub(crate) fn check_jaco(&self) {
        self.routes_are_distinct();
        route_rules::check_aliases(&self.jaco.routes, self.findings);
        route_rules::check_on_demand(&self.jaco.routes, self.findings);
        route_rules::check_prefix_redirects(&self.jaco.routes, self.findings);
        route_rules::check_protected_patterns(&self.jaco.routes, self.findings);
        route_rules::check_stripped_paths(&self.jaco.routes, self.findings);
        route_rules::check_other_domains(&self.jaco.routes, self.findings);
        self.domains_have_one_tls_mode();
    }

    /// Runs all validation rules.
    pub(crate) fn check(&self) {
        self.check_jaco();
        self.routes_have_services();
        self.overrides_name_services_once();
        self.jaco.overrides.iter().for_each(|entry| {
            self.hosts(entry);
            self.schedules(entry);
        });
        self.nothing_needs_scheduled_services();
        self.global_services_have_no_replicas();
        self.networks_are_declared();
        self.host_ports_are_opened_once();
        self.references_between_services();
        self.network_modes_stand_alone();
        self.privileged_services_opt_in();
        cycles::check(self.compose, &self.services, self.findings);
    }

    /// Checks that a privileged service opts in with the label or `allow_privileged` in
    /// `jaco.yaml`.
    fn privileged_services_opt_in(&self) {
        for service in &self.compose.services {
            let entry = self.overrides.get(service.name.as_str());
            if entry.is_some_and(|entry| entry.allow_privileged) {
                continue;
            }
            if let Some(Positioned { name, path, at, .. }) = &service.unlabelled_privilege {
                let service = service.name.as_str();
                let message = format!(
                    "service {service:?} sets {name}, which needs the label \
                     {ALLOW_PRIVILEGED}: \"true\""
                );
                self.findings.invalid(*at, path, message);
            }
        }
    }

    fn routes_have_services(&self) {
        let mut publishers = BTreeMap::new();
        for service in self.compose.services.iter().rev() {
            let ports = service.ports.iter().map(|port| &port.value);
            publishers.extend(ports.map(|port| ((port.host, port.protocol), service)));
        }
        route_rules::check_other_services(&self.jaco.routes, &self.services, self.findings);
        for route in &self.jaco.routes {
            let others = route.other_services.iter();
            let unknown = others.filter(|it| !self.services.contains_key(&*it.value));
            unknown.for_each(|service| self.unknown_service(service));
            let Some(service) = &route.service else {
                continue;
            };
            let name = &service.value;
            let mode = self.services.get(&**name).map(|it| &it.network_mode);
            match mode {
                None => self.unknown_service(service),
                Some(NetworkMode::Networks) => {}
                Some(NetworkMode::Host) => {
                    let published = publishers.get(&(route.port, Protocol::Tcp));
                    self.host_port_is_free(route, name, published.copied());
                }
                Some(NetworkMode::None | NetworkMode::Service(_)) => {
                    let message = format!(
                        "route to service {name:?}, which sets network_mode and so has no address"
                    );
                    self.findings.invalid(service.at, &service.path, message);
                }
            }
        }
    }

    /// Checks the routed port of a service on the host network, where it is a host port.
    fn host_port_is_free(
        &self,
        route: &RouteEntry,
        name: &str,
        published: Option<&ComposeService>,
    ) {
        let port = route.port;
        let number = port.to_string();
        let mut details = vec![("port", &*number), ("service", name)];
        let (code, owner) = match (reserved_for(port), published) {
            (Some(owner), _) => (ErrorCode::ReservedPort, owner.to_owned()),
            (None, Some(service)) => {
                details.push(("owner", service.name.as_str()));
                let owner = format!("service {:?} publishes it", service.name.as_str());
                (ErrorCode::PortConflict, owner)
            }
            (None, None) => return,
        };
        let message = format!(
            "route to port {port} of service {name:?}, which is on the host's network; {owner}"
        );
        let Located { at, path, .. } = &route.entry;
        self.findings.refuse(code, *at, path, message, &details);
    }

    fn routes_are_distinct(&self) {
        let mut seen = BTreeSet::new();
        for route in &self.jaco.routes {
            if !seen.insert((&route.domain, &route.path)) {
                let message = format!(
                    "two routes have the domain {:?} and the path {:?}",
                    route.domain, route.path
                );
                self.findings
                    .invalid(route.entry.at, &route.entry.path, message);
            }
        }
    }

    fn domains_have_one_tls_mode(&self) {
        let mut modes: BTreeMap<&str, bool> = BTreeMap::new();
        for route in &self.jaco.routes {
            let tls = route.tls.unwrap_or(self.jaco.acme);
            let first = *modes.entry(&route.domain).or_insert(tls);
            if first != tls {
                let domain = &route.domain;
                let message =
                    format!("domain {domain:?} has routes with tls: auto and with tls: off");
                let (at, path) = (route.entry.at, &route.entry.path);
                let details = [("domain", &**domain)];
                self.findings
                    .refuse(ErrorCode::RouteTlsMixed, at, path, message, &details);
            }
        }
    }

    fn overrides_name_services_once(&self) {
        let mut seen = BTreeSet::new();
        for Override { service, .. } in &self.jaco.overrides {
            let name = &service.value;
            if !self.services.contains_key(&**name) && !self.inactive.contains(name) {
                self.unknown_service(service);
            } else if !seen.insert(name) {
                let message = format!("service {name:?} has two entries");
                self.findings.invalid(service.at, &service.path, message);
            }
        }
    }

    /// Checks that `placement: hosts` and `hosts` are used together, and that all replicas fit.
    fn hosts(&self, entry: &Override) {
        let name = &entry.service.value;
        let service = self.services.get(&**name);
        let word = entry.placement.as_ref().map(|placement| placement.value);
        match (&entry.hosts, &entry.placement) {
            (None, Some(placement)) if placement.value == PlacementValue::Hosts => {
                let message = format!("service {name:?} uses placement=hosts; list its hosts");
                self.findings
                    .invalid(placement.at, &placement.path, message);
            }
            (Some(hosts), _) if word != Some(PlacementValue::Hosts) => {
                let message = format!("service {name:?} lists hosts, which need placement: hosts");
                self.findings.invalid(hosts.at, &hosts.path, message);
            }
            (Some(hosts), _) => self.pinned(entry, hosts, service.copied()),
            _ => {}
        }
    }

    /// Rejects a replica count in either file for a service that `placement` or `deploy.mode` makes
    /// global.
    fn global_services_have_no_replicas(&self) {
        for service in &self.compose.services {
            let name = service.name.as_str();
            let entry = self.overrides.get(name);
            let word = entry
                .and_then(|entry| entry.placement.as_ref())
                .map(|p| p.value);
            if !word.map_or(service.deploy.mode.is_global(), |w| {
                w == PlacementValue::Global
            }) {
                continue;
            }
            let own = entry.and_then(|entry| entry.replicas.as_ref());
            let own = own.map(|replicas| (replicas.at, replicas.path.clone()));
            let composed = service.deploy.replicas;
            let composed =
                composed.map(|(_, at)| (at, service_path(&service.name, "deploy.replicas")));
            for (at, path) in own.into_iter().chain(composed) {
                let message = format!("service {name:?} uses placement=global; remove replicas");
                self.findings.invalid(at, path, message);
            }
        }
    }

    fn pinned(
        &self,
        entry: &Override,
        hosts: &Located<Vec<String>>,
        service: Option<&ComposeService>,
    ) {
        let distinct: BTreeSet<&String> = hosts.value.iter().collect();
        if hosts.value.is_empty() || distinct.len() < hosts.value.len() {
            let problem = if hosts.value.is_empty() {
                "no hosts"
            } else {
                "a host twice"
            };
            let message = format!("service {:?} lists {problem}", entry.service.value);
            self.findings.invalid(hosts.at, &hosts.path, message);
        }
        let composed = service.and_then(|service| service.deploy.replicas);
        let own = entry.replicas.as_ref();
        let replicas = own
            .map(|r| r.value)
            .or(composed.map(|(n, _)| n))
            .unwrap_or(1);
        let (at, path) = own.map_or((hosts.at, &hosts.path), |r| (r.at, &r.path));
        let count = u32::try_from(distinct.len()).unwrap_or(u32::MAX);
        if replicas > count && count > 0 {
            let message = format!("cannot place {replicas} replicas on {count} pinned hosts");
            let details = [
                ("service", &*entry.service.value),
                ("replicas", &replicas.to_string()),
                ("hosts", &count.to_string()),
            ];
            let code = ErrorCode::ReplicasExceedPinnedHosts;
            self.findings.refuse(code, at, path, message, &details);
        }
    }

    fn networks_are_declared(&self) {
        let overridden = self
            .jaco
            .overrides
            .iter()
            .flat_map(|entry| entry.networks.iter().flatten());
        for Located { value, at, path } in overridden {
            self.network_is_declared(value, *at, path);
        }
        for network in self
            .compose
            .services
            .iter()
            .flat_map(|service| &service.networks)
        {
            self.network_is_declared(&network.name, network.at, &network.path);
        }
    }

    /// Checks that a network is declared. The default network needs no declaration.
    fn network_is_declared(&self, name: &str, at: At, path: &str) {
        if self.findings.is_stopped()
            || self.compose.networks.contains_key(name)
            || matches!(name, "default" | DEFAULT_NETWORK)
        {
            return;
        }
        let declared = listed(self.compose.networks.keys().map(String::as_str));
        let message = format!("network {name:?} is not declared; declared networks: {declared}");
        let details = [("network", name), ("declared", &declared)];
        self.findings
            .refuse(ErrorCode::UnknownNetwork, at, path, message, &details);
    }

    fn host_ports_are_opened_once(&self) {
        let mut owners: BTreeMap<(u16, Protocol), &str> = BTreeMap::new();
        for service in &self.compose.services {
            for port in &service.ports {
                let key = (port.value.host, port.value.protocol);
                let Some(owner) = owners.get(&key) else {
                    owners.insert(key, service.name.as_str());
                    continue;
                };
                let (host, protocol) = key;
                let message = format!(
                    "service {:?} publishes host port {host}/{protocol}, which service {owner:?} \
                     already publishes",
                    service.name.as_str()
                );
                let details = [
                    ("port", &*host.to_string()),
                    ("protocol", &*protocol.to_string()),
                    ("owner", owner),
                ];
                let code = ErrorCode::PortConflict;
                self.findings
                    .refuse(code, port.at, &port.path, message, &details);
            }
        }
    }

    /// Checks that `depends_on` and `network_mode: service:` refer to services of the deployment.
    fn references_between_services(&self) {
        for service in &self.compose.services {
            for dependency in &service.depends_on {
                let known = self.services.contains_key(&*dependency.name)
                    || (self.inactive.contains(&dependency.name)
                        && !dependency.value.spec.required);
                if !known {
                    self.unknown_service(&Located {
                        value: dependency.name.clone(),
                        at: dependency.at,
                        path: dependency.path.clone(),
                    });
                }
            }
            if let (NetworkMode::Service(target), Some(at)) =
                (&service.network_mode, service.network_mode_at)
                && !self.services.contains_key(target.as_str())
            {
                self.unknown_service(&Located {
                    value: target.as_str().to_owned(),
                    at,
                    path: service_path(&service.name, "network_mode"),
                });
            }
        }
    }

    /// Rejects `networks` and `ports` on a service that sets `network_mode`.
    fn network_modes_stand_alone(&self) {
        for service in &self.compose.services {
            let Some(at) = service.network_mode_at else {
                continue;
            };
            let entry = self.overrides.get(service.name.as_str());
            let overridden = entry.is_some_and(|entry| entry.networks.is_some());
            let path = service_path(&service.name, "network_mode");
            let name = service.name.as_str();
            if overridden || !service.networks.is_empty() {
                let message = format!("service {name:?} sets both network_mode and networks");
                self.findings.invalid(at, &path, message);
            }
            if !service.ports.is_empty() {
                let message = format!(
                    "service {name:?} sets network_mode and so cannot publish ports; set `ports: \
                     []` for it in jaco.yaml"
                );
                self.findings.invalid(at, &path, message);
            }
        }
    }

    fn unknown_service(&self, named: &Located<String>) {
        if self.findings.is_stopped() {
            return;
        }
        let name = &*named.value;
        let declared = listed(self.services.keys().copied());
        let message = if self.inactive.contains(name) {
            format!("service {name:?} is in a disabled profile; use --profile")
        } else {
            format!("service {name:?} is not declared; declared services: {declared}")
        };
        let details = [("service", name), ("declared", &declared)];
        self.findings.refuse(
            ErrorCode::UnknownService,
            named.at,
            &named.path,
            message,
            &details,
        );
    }
}
