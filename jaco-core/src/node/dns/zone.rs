//! The tables: one zone per bridge of the node, names and addresses both ways.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use crate::cluster::addresses::{Pool, gateway};
use crate::cluster::deployment::{Deployment, Replica};
use crate::cluster::state::ClusterState;
use crate::id::{DeploymentName, NetworkName, NodeName, ServiceName};
use crate::manifest::spec::{NetworkMode, ServiceSpec};
use crate::node::blocks::Block;
use crate::node::{bridges, containers};

/// Every name of a cluster is below this one.
pub(super) const DOMAIN: &str = "jaco.internal";

/// Everything that a node's responders know.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Zones {
    pub(super) zones: Vec<Zone>,
    /// Which zone a bridge serves, by its gateway.
    pub(super) bridges: BTreeMap<Ipv4Addr, usize>,
    /// The zones that a replica sees, by each of its addresses.
    pub(super) askers: BTreeMap<Ipv4Addr, Vec<usize>>,
    /// Upstreams from the `dns` of a replica's service, which replace those of the node. By each
    /// address of the replica.
    pub(super) upstreams: BTreeMap<Ipv4Addr, Vec<IpAddr>>,
    /// Where new /24s come from.
    pub(super) pool: Option<Pool>,
    /// The gateways of all /24s, of earlier pools too.
    pub(super) subnets: BTreeSet<Ipv4Addr>,
}

/// The names of one network of one deployment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Zone {
    /// `.<deployment>`.
    pub(super) suffix: String,
    /// Addresses by what stands before the suffix or the domain; none while nothing serves.
    pub(super) names: BTreeMap<String, Vec<Ipv4Addr>>,
    /// The deployments that have each short name; empty unless the network is shared.
    pub(super) owners: BTreeMap<String, Vec<DeploymentName>>,
    /// Full names by address.
    pub(super) pointers: BTreeMap<Ipv4Addr, String>,
}

impl Zones {
    /// The gateways on which the node answers.
    pub fn gateways(&self) -> impl Iterator<Item = Ipv4Addr> {
        self.bridges.keys().copied()
    }

    /// Upstreams from the `dns` of the client's service; empty for the node's own.
    pub fn upstreams(&self, asker: Ipv4Addr) -> &[IpAddr] {
        self.upstreams.get(&asker).map_or(&[], Vec::as_slice)
    }

    /// Removes upstreams that containers cannot reach, since the node sends these queries.
    #[must_use]
    pub fn without(mut self, denied: &[Block]) -> Self {
        let mut all = std::mem::take(&mut self.upstreams);
        for upstreams in all.values_mut() {
            upstreams.retain(|address| {
                let is_ours = matches!(address, IpAddr::V4(v4) if self.is_ours(*v4));
                let is_this_host = address.is_loopback() || address.is_unspecified();
                let is_denied = denied.iter().any(|block| block.contains(*address));
                !(is_ours || is_this_host || is_denied || address.is_multicast())
            });
        }
        self.upstreams = all;
        self
    }

    /// The addresses that names lead to; some more than once.
    pub fn addresses(&self) -> impl Iterator<Item = Ipv4Addr> {
        let names = self.zones.iter().flat_map(|zone| zone.names.values());
        names.flatten().copied()
    }
}

/// What this node answers: a zone for each network that it has a bridge of.
pub fn zones(state: &ClusterState, node: &NodeName) -> Zones {
    let mut hosted: BTreeMap<_, Vec<(NetworkName, Ipv4Addr)>> = BTreeMap::new();
    let mut shared = Vec::new();
    for scope in bridges::hosted(state, node) {
        let subnet = state.subnets.get(&scope);
        if scope.network.is_shared() {
            shared.extend(subnet.map(|subnet| (scope.network, subnet.gateway())));
        } else if let Some(subnet) = subnet {
            let networks = hosted.entry(scope.deployment).or_default();
            networks.push((scope.network, subnet.gateway()));
        }
    }
    let mut zones = Zones {
        pool: state.cluster.as_ref().map(|cluster| cluster.ipam_pool),
        subnets: state.subnets.values().map(|s| s.gateway()).collect(),
        ..Zones::default()
    };
    for (deployment, networks) in hosted {
        if let Some(deployment) = state.deployments.get(&deployment) {
            zones.add(deployment, &networks);
        }
    }
    for (network, gateway) in shared {
        zones.add_shared(state, &network, gateway);
    }
    for deployment in state.deployments.values() {
        let here = deployment.replicas.values().filter(|it| it.node == *node);
        here.for_each(|replica| zones.add_upstreams(deployment, replica));
    }
    zones
}

impl Zones {
    /// A network that deployments share has a zone for each of them, since a short name means a
    /// service of one's own first.
    fn add_shared(&mut self, state: &ClusterState, network: &NetworkName, gateway: Ipv4Addr) {
        let members = state.deployments.values().filter(|deployment| {
            let mut services = deployment.spec().services.values();
            let mut replicas = deployment.replicas.values();
            services.any(|service| service.networks.contains_key(network))
                || replicas.any(|replica| replica.addresses.contains_key(network))
        });
        let members = members.map(|it| (it.as_ref(), Zone::new(it, network)));
        let members: Vec<(&Deployment, Zone)> = members.collect();
        self.bridges.insert(gateway, self.zones.len());
        self.zones.push(Zone::shared(&members, network, None));
        for (deployment, _) in &members {
            let replicas = deployment.replicas.values();
            let attached = replicas.filter(|replica| replica.addresses.contains_key(network));
            for address in attached.flat_map(|replica| replica.addresses.values()) {
                let seen = self.askers.entry(*address).or_default();
                seen.push(self.zones.len());
            }
            self.zones
                .push(Zone::shared(&members, network, Some(deployment)));
        }
    }

    fn add_upstreams(&mut self, deployment: &Deployment, replica: &Replica) {
        let service = deployment.service_of(replica);
        let named = service.into_iter().flat_map(|it| &it.container.dns);
        let named: Vec<IpAddr> = named.filter_map(|text| text.parse().ok()).collect();
        if !named.is_empty() {
            let addresses = replica.addresses.values();
            self.upstreams
                .extend(addresses.map(|at| (*at, named.clone())));
        }
    }

    fn add(&mut self, deployment: &Deployment, networks: &[(NetworkName, Ipv4Addr)]) {
        let mut numbers = BTreeMap::new();
        for (network, gateway) in networks {
            numbers.insert(network, self.zones.len());
            self.bridges.insert(*gateway, self.zones.len());
            self.zones.push(Zone::new(deployment, network));
        }
        for replica in deployment.replicas.values() {
            let seen = replica.addresses.keys().filter_map(|n| numbers.get(n));
            let seen: Vec<usize> = seen.copied().collect();
            for address in replica.addresses.values() {
                self.askers.insert(*address, seen.clone());
            }
        }
    }

    /// True for an address that only a replica can have.
    pub(super) fn is_ours(&self, address: Ipv4Addr) -> bool {
        self.pool.is_some_and(|pool| pool.contains(address))
            || self.subnets.contains(&gateway(address))
    }
}

impl Zone {
    /// Services are called `<service>.<deployment>`, and `<service>` unless the asker's own
    /// deployment has that name. Nobody is called like a host of the outside world.
    fn shared(
        all: &[(&Deployment, Self)],
        network: &NetworkName,
        asker: Option<&Deployment>,
    ) -> Self {
        let mut zone = Self {
            suffix: format!(".{network}"),
            names: BTreeMap::new(),
            owners: BTreeMap::new(),
            pointers: BTreeMap::new(),
        };
        let own = asker.map(own_names).unwrap_or_default();
        for (deployment, theirs) in all {
            let is_own = asker.is_some_and(|asker| asker.name == deployment.name);
            let plain = theirs.names.iter().filter(|(name, _)| !name.contains('.'));
            for (name, addresses) in plain {
                let full = zone.names.entry(format!("{name}{}", theirs.suffix));
                full.or_default().extend(addresses);
                if is_own || (asker.is_some() && !own.contains(name)) {
                    let short = zone.names.entry(name.clone()).or_default();
                    short.extend(addresses);
                    let owners = zone.owners.entry(name.clone()).or_default();
                    owners.push(deployment.name.clone());
                }
            }
            zone.pointers.extend(theirs.pointers.clone());
        }
        zone
    }

    fn new(deployment: &Deployment, network: &NetworkName) -> Self {
        let name = deployment.name.as_str().to_ascii_lowercase();
        let mut zone = Self {
            suffix: format!(".{name}"),
            names: BTreeMap::new(),
            owners: BTreeMap::new(),
            pointers: BTreeMap::new(),
        };
        // A service without replicas keeps its name: they will come.
        for (name, service) in &deployment.spec().services {
            if is_on(deployment, service, network) {
                zone.name_service(name, service, network, None);
            }
        }
        for replica in deployment.replicas.values() {
            zone.add(deployment, replica, network);
        }
        zone
    }

    fn add(&mut self, deployment: &Deployment, replica: &Arc<Replica>, network: &NetworkName) {
        let Some(service) = deployment.service_of(replica) else {
            return;
        };
        let Some(holder) = holder(deployment, replica) else {
            return;
        };
        let Some(&address) = holder.addresses.get(network) else {
            return;
        };
        let serving = replica.is_serving().then_some(address);
        self.name_service(&replica.service, service, network, serving);
        self.name(replica.id.as_str(), serving);
        if holder.id == replica.id {
            let id = replica.id.as_str().to_ascii_lowercase();
            let full = format!("{id}{}.{DOMAIN}", self.suffix);
            self.pointers.insert(address, full);
        }
    }

    fn name_service(
        &mut self,
        name: &ServiceName,
        service: &ServiceSpec,
        network: &NetworkName,
        address: Option<Ipv4Addr>,
    ) {
        self.name(name.as_str(), address);
        if let Some(attachment) = service.networks.get(network) {
            for alias in &attachment.aliases {
                self.name(alias, address);
            }
        }
    }

    fn name(&mut self, name: &str, address: Option<Ipv4Addr>) {
        let name = name.to_ascii_lowercase();
        let addresses = self
            .names
            .entry(below_domain(&name).unwrap_or(&name).to_owned());
        let addresses = addresses.or_default();
        // A service may carry an alias twice, or one that is its own name.
        let new = address.filter(|address| addresses.last() != Some(address));
        addresses.extend(new);
    }
}

/// Returns the names of a deployment's services and replicas, on any network.
fn own_names(deployment: &Deployment) -> BTreeSet<String> {
    let services = deployment.spec().services.iter();
    let names = services.flat_map(|(name, service)| {
        let aliases = service.networks.values().flat_map(|it| &it.aliases);
        std::iter::once(name.as_str()).chain(aliases.map(String::as_str))
    });
    let replicas = deployment.replicas.keys().map(|id| id.as_str());
    names.chain(replicas).map(str::to_ascii_lowercase).collect()
}

/// What stands before [`DOMAIN`].
pub(super) fn below_domain(name: &str) -> Option<&str> {
    name.strip_suffix(DOMAIN)?.strip_suffix('.')
}

/// True when replicas of the service are reached on the network.
fn is_on(deployment: &Deployment, service: &ServiceSpec, network: &NetworkName) -> bool {
    let services = &deployment.spec().services;
    let mut service = service;
    // Validation refuses circles, so this bound is never reached.
    for _ in 0..=services.len() {
        match &service.network_mode {
            NetworkMode::Networks => return service.networks.contains_key(network),
            NetworkMode::None | NetworkMode::Host => return false,
            NetworkMode::Service(with) => match services.get(with) {
                Some(other) => service = other,
                None => return false,
            },
        }
    }
    false
}

/// The replica whose addresses a replica is reached by: itself, unless it shares the network of
/// another.
fn holder<'a>(deployment: &'a Deployment, replica: &'a Arc<Replica>) -> Option<&'a Arc<Replica>> {
    let mut holder = replica;
    // Two revisions together could make a circle.
    for _ in 0..=deployment.replicas.len() {
        match &deployment.service_of(holder)?.network_mode {
            NetworkMode::Service(with) => {
                holder = containers::beside(deployment, holder, with)?;
            }
            NetworkMode::Networks | NetworkMode::None | NetworkMode::Host => return Some(holder),
        }
    }
    None
}
