//! The DNS tables: one zone per bridge on the node, with forward and reverse records.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use crate::cidr::Block;
use crate::cluster;
use crate::cluster::addresses::{Pool, gateway};
use crate::cluster::deployment::{Deployment, Replica};
use crate::cluster::lineage::LineageRecord;
use crate::cluster::queries::lineage::{has_distinct_replicas, has_identity};
use crate::cluster::queries::service_names::{DOMAIN, is_on, offered_now, short_name};
use crate::cluster::queries::stranded::is_avoided;
use crate::cluster::state::ClusterState;
use crate::cluster::sync_pair::SyncPhase;
use crate::id::{DeploymentName, NetworkName, NodeName, ServiceName};
use crate::ingress::previews::PreviewClients;
use crate::ingress::trust::TrustedPeers;
use crate::manifest::spec::{NetworkMode, Placement, ServiceSpec};
use crate::network::bridges;
use crate::node::containers;

/// All DNS data that a node serves.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Zones {
    pub(super) zones: Vec<Zone>,
    /// The index of each bridge's zone, by gateway address.
    pub(super) bridges: BTreeMap<Ipv4Addr, usize>,
    /// The indices of the zones that a replica can see, by each of its addresses.
    pub(super) clients: BTreeMap<Ipv4Addr, Vec<usize>>,
    /// The `dns` servers of a replica's service, by each of its addresses. They replace the node's
    /// upstreams.
    pub(super) upstreams: BTreeMap<Ipv4Addr, Vec<IpAddr>>,
    /// The names of each replica on this node, by each of its addresses.
    pub(super) own: BTreeMap<Ipv4Addr, OwnNames>,
    /// The pool from which subnets are allocated.
    pub(super) pool: Option<Pool>,
    /// The gateways of all subnets, including those from earlier pools.
    pub(super) subnets: BTreeSet<Ipv4Addr>,
    /// The gateways of the subnets whose queries never leave the cluster.
    confined: BTreeSet<Ipv4Addr>,
}

/// The names under which a container always finds itself, and those that only it has for others.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct OwnNames {
    /// The suffix `.<deployment>`, which a query may add to any of the names.
    pub(super) suffix: String,
    pub(super) names: BTreeSet<String>,
    /// The addresses that these names omit. A single replica does not find its predecessor, which
    /// could otherwise answer its health check.
    pub(super) hidden: BTreeSet<Ipv4Addr>,
    /// The service that each alias in `links` stands for.
    pub(super) links: BTreeMap<String, String>,
}

/// The names of one network of one deployment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Zone {
    /// The suffix `.<deployment>`.
    pub(super) suffix: String,
    /// Addresses by name, without the suffix or domain. The list is empty while no replica has
    /// started.
    pub(super) names: BTreeMap<String, Vec<Ipv4Addr>>,
    /// The deployments that own each short name. Empty unless the network is shared.
    pub(super) owners: BTreeMap<String, Vec<DeploymentName>>,
    /// Fully qualified names by address.
    pub(super) ptr_records: BTreeMap<Ipv4Addr, String>,
}

impl Zones {
    /// Returns the gateway addresses on which the node serves DNS.
    pub fn gateways(&self) -> impl Iterator<Item = Ipv4Addr> {
        self.bridges.keys().copied()
    }

    /// Returns the `dns` servers of the client's service, or an empty slice to use the node's
    /// upstreams.
    pub fn upstreams(&self, client: Ipv4Addr) -> &[IpAddr] {
        self.upstreams.get(&client).map_or(&[], Vec::as_slice)
    }

    /// Returns false for a client in a drill, or in a preview without `egress`. The names that it
    /// asks for could carry data out of the cluster.
    pub(super) fn may_forward(&self, client: Ipv4Addr) -> bool {
        !self.confined.contains(&gateway(client))
    }

    /// Removes upstreams that containers are not allowed to reach, since the node sends these
    /// queries on their behalf.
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

    /// Resolves the domains of each preview, inside it, to the ingress on its gateway.
    #[must_use]
    pub fn with_preview_domains(mut self, state: &ClusterState, balancers: &TrustedPeers) -> Self {
        for (gateway, name) in PreviewClients::of(state).gateways {
            let Some((&zone, preview)) =
                self.bridges.get(&gateway).zip(state.deployments.get(&name))
            else {
                continue;
            };

            // If TLS ends at a balancer that the preview can reach, only that serves its HTTPS.
            let reaches_balancer = !balancers.is_empty()
                && cluster::queries::previews::policy(state, &name)
                    .is_some_and(|policy| policy.egress);
            for route in preview
                .spec()
                .routes
                .iter()
                .filter(|route| route.tls || !reaches_balancer)
            {
                self.zones[zone]
                    .names
                    .entry(route.domain.to_string())
                    .or_insert(vec![gateway]);
            }
        }
        self
    }

    /// Returns all addresses that names resolve to, possibly with duplicates.
    pub fn addresses(&self) -> impl Iterator<Item = Ipv4Addr> {
        let names = self.zones.iter().flat_map(|zone| zone.names.values());
        names.flatten().copied()
    }
}

/// Builds the zones that this node serves, one for each network that it hosts.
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
    let confined = state
        .subnets
        .iter()
        .filter(|(scope, _)| is_confined(state, &scope.deployment));
    let mut zones = Zones {
        confined: confined.map(|(_, subnet)| subnet.gateway()).collect(),
        pool: state.cluster.as_ref().map(|cluster| cluster.ipam_pool),
        subnets: state.subnets.values().map(|s| s.gateway()).collect(),
        ..Zones::default()
    };
    for (deployment, networks) in hosted {
        if let Some(deployment) = state.deployments.get(&deployment) {
            zones.add(state, deployment, &networks);
        }
    }
    for (network, gateway) in shared {
        zones.add_shared(state, &network, gateway);
    }
    for deployment in state.deployments.values() {
        let here = deployment.replicas.values().filter(|it| it.node == *node);
        for replica in here {
            zones.add_upstreams(state, deployment, replica);
            zones.add_own_names(deployment, replica);
        }
    }
    zones
}

impl Zones {
    /// Adds a shared network with one zone per deployment, because a short name resolves to the
    /// client's own deployment first.
    fn add_shared(&mut self, state: &ClusterState, network: &NetworkName, gateway: Ipv4Addr) {
        let members = state.deployments.values().filter(|deployment| {
            let mut services = deployment.spec().services.values();
            let mut replicas = deployment.replicas.values();
            services.any(|service| service.networks.contains_key(network))
                || replicas.any(|replica| replica.addresses.contains_key(network))
        });
        let members = members.map(|it| (it.as_ref(), Zone::new(state, it, network)));
        let members: Vec<(&Deployment, Zone)> = members.collect();
        self.bridges.insert(gateway, self.zones.len());
        self.zones.push(Zone::shared(&members, network, None));
        for (deployment, _) in &members {
            let replicas = deployment.replicas.values();
            let attached = replicas.filter(|replica| replica.addresses.contains_key(network));
            for address in attached.flat_map(|replica| replica.addresses.values()) {
                let seen = self.clients.entry(*address).or_default();
                seen.push(self.zones.len());
            }
            self.zones
                .push(Zone::shared(&members, network, Some(deployment)));
        }
    }

    fn add_upstreams(&mut self, state: &ClusterState, deployment: &Deployment, replica: &Replica) {
        let service = deployment.service_of(replica);
        let named = service.into_iter().flat_map(|it| &it.container.dns);
        let named: Vec<IpAddr> = named
            .filter_map(|text| text.parse::<IpAddr>().ok())
            // The kernel sends to `::ffff:127.0.0.1` as it does to `127.0.0.1`.
            .map(|server| server.to_canonical())
            .filter(|server| may_query(state, deployment, replica, *server))
            .collect();
        if !named.is_empty() {
            let addresses = replica.addresses.values();
            self.upstreams
                .extend(addresses.map(|at| (*at, named.clone())));
        }
    }

    fn add_own_names(&mut self, deployment: &Deployment, replica: &Arc<Replica>) {
        let (Some(service), Some(holder)) =
            (deployment.service_of(replica), holder(deployment, replica))
        else {
            return;
        };

        let mut hidden: BTreeSet<Ipv4Addr> = BTreeSet::new();
        if service.replicas <= 1 && service.placement != Placement::Global {
            let others = deployment.replicas_of(&replica.service);
            let others = others.filter(|other| other.id != replica.id);
            hidden.extend(others.flat_map(|other| other.addresses.values()));
        }

        // A new link replaces no container, so the replica's own revision may lack it.
        let current = deployment.spec().services.get(&replica.service);
        let unchanged = current.filter(|current| current.spec_hash == service.spec_hash);
        let links = &unchanged.unwrap_or(service).links;

        for address in holder.addresses.values() {
            let own = self.own.entry(*address).or_default();
            own.suffix = format!(".{}", deployment.name);
            own.hidden.extend(&hidden);
            own.links.extend(links.clone());
            own.names.insert(short_name(replica.id.as_str()));

            for network in holder.addresses.keys() {
                let names = service_names(&replica.service, service, network);
                own.names.extend(names.map(short_name));
            }
        }
    }

    fn add(
        &mut self,
        state: &ClusterState,
        deployment: &Deployment,
        networks: &[(NetworkName, Ipv4Addr)],
    ) {
        let mut numbers = BTreeMap::new();
        for (network, gateway) in networks {
            numbers.insert(network, self.zones.len());
            self.bridges.insert(*gateway, self.zones.len());
            self.zones.push(Zone::new(state, deployment, network));
        }
        for replica in deployment.replicas.values() {
            let seen = replica.addresses.keys().filter_map(|n| numbers.get(n));
            let seen: Vec<usize> = seen.copied().collect();
            for address in replica.addresses.values() {
                self.clients.insert(*address, seen.clone());
            }
        }
    }

    /// Returns true if `address` belongs to the cluster's container networks.
    pub(super) fn is_ours(&self, address: Ipv4Addr) -> bool {
        self.pool.is_some_and(|pool| pool.contains(address))
            || self.subnets.contains(&gateway(address))
    }
}

impl Zone {
    /// Builds a shared network's zone as seen by `client`.
    ///
    /// Services are named `<service>.<deployment>`, and also `<service>` unless the client's own
    /// deployment uses that name. Aliases with dots are omitted, so they cannot shadow external
    /// hosts.
    fn shared(
        all: &[(&Deployment, Self)],
        network: &NetworkName,
        client: Option<&Deployment>,
    ) -> Self {
        let mut zone = Self {
            suffix: format!(".{network}"),
            names: BTreeMap::new(),
            owners: BTreeMap::new(),
            ptr_records: BTreeMap::new(),
        };
        let own = client.map(own_names).unwrap_or_default();
        for (deployment, theirs) in all {
            let is_own = client.is_some_and(|client| client.name == deployment.name);
            let private = private_hostnames(deployment, network);
            let plain = theirs.names.iter().filter(|(name, _)| !name.contains('.'));
            for (name, addresses) in plain {
                let full = zone.names.entry(format!("{name}{}", theirs.suffix));
                full.or_default().extend(addresses);
                // Some programs, such as nginx with `resolver`, ask DNS even for `localhost`.
                let is_offered =
                    name != "localhost" && !own.contains(name) && !private.contains(name);
                if is_own || (client.is_some() && is_offered) {
                    let short = zone.names.entry(name.clone()).or_default();
                    short.extend(addresses);
                    let owners = zone.owners.entry(name.clone()).or_default();
                    owners.push(deployment.name.clone());
                }
            }
            zone.ptr_records.extend(theirs.ptr_records.clone());
        }
        zone
    }

    fn new(state: &ClusterState, deployment: &Deployment, network: &NetworkName) -> Self {
        let name = deployment.name.as_str().to_ascii_lowercase();
        let mut zone = Self {
            suffix: format!(".{name}"),
            names: BTreeMap::new(),
            owners: BTreeMap::new(),
            ptr_records: BTreeMap::new(),
        };
        // A service without replicas keeps its name, since it may get some later.
        for (name, service) in &deployment.spec().services {
            if is_on(deployment.spec(), service, network) {
                zone.name_service(name, service, network, None);
            }
        }

        // Peers need each other's names to become healthy, so a service without a serving replica
        // resolves to its started ones.
        let replicas = deployment.replicas.values();
        let serving = replicas.filter(|replica| replica.is_serving());
        let served: BTreeSet<&ServiceName> = serving.map(|replica| &replica.service).collect();
        let canaries = deployment.canaries();
        for replica in deployment.replicas.values() {
            let is_named =
                replica.is_serving() || replica.is_started() && !served.contains(&replica.service);
            let is_named = is_named
                && !is_avoided(state, deployment, replica)
                && !canaries.contains(&replica.id);
            zone.add(deployment, replica, network, is_named);
        }

        // A connection to a standby waits until that has taken over, whereas a lookup would fail.
        for pair in deployment.sync_pairs.values() {
            let is_next = pair.phase >= SyncPhase::SwitchingOver;
            if let Some(standby) = pair.replica.as_ref().filter(|_| is_next)
                && !served.contains(&standby.service)
            {
                zone.add(deployment, standby, network, true);
            }
        }

        zone.add_lasting_names(state, deployment, network);
        zone
    }

    /// Adds the host names of replicas with data. Other services answer to the names that docker
    /// compose would give their containers, once the replicas with those IDs are gone.
    fn add_lasting_names(
        &mut self,
        state: &ClusterState,
        deployment: &Deployment,
        network: &NetworkName,
    ) {
        let lineage = LineageRecord::of(state, &deployment.name);
        for replica in deployment.replicas.values() {
            if let Some(address) = replica.addresses.get(network)
                && has_identity(state, deployment, replica)
            {
                let addresses = replica.is_started().then_some(*address);
                self.names
                    .insert(lineage.hostname(replica), Vec::from_iter(addresses));
            }
        }

        for (name, service) in &deployment.spec().services {
            if has_distinct_replicas(deployment, name) {
                continue;
            }

            let addresses = self
                .names
                .get(&short_name(name.as_str()))
                .cloned()
                .unwrap_or_default();
            for (number, address) in (1..=service.replicas).zip(addresses.iter().cycle()) {
                let alias = format!("{}-{name}-{number}", deployment.name);
                self.names
                    .entry(short_name(&alias))
                    .or_insert_with(|| vec![*address]);
            }
        }
    }

    /// Adds a replica. `is_named` is true if the names of its service resolve to it.
    fn add(
        &mut self,
        deployment: &Deployment,
        replica: &Arc<Replica>,
        network: &NetworkName,
        is_named: bool,
    ) {
        let Some(service) = deployment.service_of(replica) else {
            return;
        };
        let Some(holder) = holder(deployment, replica) else {
            return;
        };
        let Some(&address) = holder.addresses.get(network) else {
            return;
        };

        let named = is_named.then_some(address);
        self.name_service(&replica.service, service, network, named);
        self.name(replica.id.as_str(), replica.is_started().then_some(address));

        if holder.id == replica.id {
            let id = replica.id.as_str().to_ascii_lowercase();
            let full = format!("{id}{}.{DOMAIN}", self.suffix);
            self.ptr_records.insert(address, full);
        }
    }

    fn name_service(
        &mut self,
        name: &ServiceName,
        service: &ServiceSpec,
        network: &NetworkName,
        address: Option<Ipv4Addr>,
    ) {
        for name in service_names(name, service, network) {
            self.name(name, address);
        }
    }

    fn name(&mut self, name: &str, address: Option<Ipv4Addr>) {
        let addresses = self.names.entry(short_name(name)).or_default();
        // Skip duplicates: an alias can be listed twice or equal the service name.
        let new = address.filter(|address| addresses.last() != Some(address));
        addresses.extend(new);
    }
}

/// Returns false if the replica is confined so that it could not reach `server` by itself. The
/// firewall cannot enforce that, since the node sends the queries.
fn may_query(
    state: &ClusterState,
    deployment: &Deployment,
    replica: &Replica,
    server: IpAddr,
) -> bool {
    let is_internal = |network: &NetworkName| {
        let declared = deployment.spec().networks.get(network);
        !network.is_shared() && declared.is_some_and(|declared| declared.internal)
    };
    if is_confined(state, &deployment.name) || replica.addresses.keys().all(is_internal) {
        return false;
    }
    if !deployment.name.is_preview() {
        return true;
    }

    let is_node = state.nodes.values().any(|node| {
        server == IpAddr::V4(node.mesh_address) || node.addresses().any(|own| own == server)
    });
    !is_node
}

/// Returns true if the containers of a deployment may reach nothing outside the cluster.
fn is_confined(state: &ClusterState, name: &DeploymentName) -> bool {
    let has_egress =
        || cluster::queries::previews::policy(state, name).is_some_and(|policy| policy.egress);

    state.is_drill() || name.is_preview() && !has_egress()
}

/// Returns the names of a service in a network. A one-off container has only its own.
fn service_names<'a>(
    name: &'a ServiceName,
    service: &'a ServiceSpec,
    network: &NetworkName,
) -> impl Iterator<Item = &'a str> + use<'a> {
    let attachment = service.networks.get(network);
    let aliases = attachment
        .into_iter()
        .flat_map(|attachment| &attachment.aliases);
    let hostname = service.container.hostname.iter();
    let others = aliases.chain(hostname).filter(|_| !name.is_one_off());

    std::iter::once(name.as_str()).chain(others.map(String::as_str))
}

/// Returns each `hostname` that is not also a service's name or alias on this network. Other
/// deployments do not get it as a short name, since it could make the name of a service ambiguous.
fn private_hostnames(deployment: &Deployment, network: &NetworkName) -> BTreeSet<String> {
    let offered = offered_now(deployment, network);

    deployment
        .active_revisions()
        .flat_map(|revision| revision.spec.services.values())
        .filter_map(|service| service.container.hostname.as_deref())
        .map(short_name)
        .filter(|name| !offered.contains(name))
        .collect()
}

/// Returns the names of a deployment's services and replicas, on any network.
fn own_names(deployment: &Deployment) -> BTreeSet<String> {
    let services = deployment.spec().services.iter();
    let names = services.flat_map(|(name, service)| {
        let aliases = service.networks.values().flat_map(|it| &it.aliases);
        let others = aliases.chain(&service.container.hostname);
        std::iter::once(name.as_str()).chain(others.map(String::as_str))
    });
    let replicas = deployment.replicas.keys().map(|id| id.as_str());
    names.chain(replicas).map(str::to_ascii_lowercase).collect()
}

/// Returns the replica that holds this one's addresses: itself, unless it shares another's network.
fn holder<'a>(deployment: &'a Deployment, replica: &'a Arc<Replica>) -> Option<&'a Arc<Replica>> {
    let mut holder = replica;
    // Bound the loop, since replicas of two revisions could form a cycle.
    for _ in 0..=deployment.replicas.len() {
        match &deployment.service_of(holder)?.network_mode {
            NetworkMode::Service(with) => {
                holder = containers::network_peer(deployment, holder, with)?;
            }
            NetworkMode::Networks | NetworkMode::None | NetworkMode::Host => return Some(holder),
        }
    }
    None
}
