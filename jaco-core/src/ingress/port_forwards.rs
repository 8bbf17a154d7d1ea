//! Decides which published ports the kernel forwards, and which address their replicas see. See
//! `docs/adr/0055-published-ports-in-the-kernel.md`.
//!
//! A node with replicas sends clients only to those, with their own address. Through another node,
//! or through the ingress's own listener, a client has that node's [stand-in](stand_ins) address.
//! It never has one of the cluster's private addresses, which a mail server would trust.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddrV4};

use super::{PortRoute, RouteTable};
use crate::cluster::addresses::Pool;
use crate::cluster::state::ClusterState;
use crate::id::NodeName;
use crate::manifest::spec::Protocol;
use crate::network::stand_ins;

/// The published ports of one node, apart from those on loopback or with a PROXY header.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PortForwards {
    /// The source of connections that cannot keep their own.
    pub stand_in: Ipv4Addr,
    /// The addresses of all containers.
    pub pool: Pool,
    /// The replicas among which the kernel divides the new flows of each port. No list is empty.
    pub targets: BTreeMap<(u16, Protocol), Vec<SocketAddrV4>>,
    /// The replicas with which existing flows can stay.
    serving: BTreeMap<(u16, Protocol), Vec<SocketAddrV4>>,
}

impl PortForwards {
    /// Returns the forwards of a table, or `None` if it has no such port.
    pub fn of(state: &ClusterState, node: &NodeName, table: &RouteTable) -> Option<Self> {
        if table.ports.is_empty() {
            return None;
        }

        let mut forwards = Self {
            stand_in: *stand_ins::by_node(state).get(node)?,
            pool: state.cluster.as_ref()?.ipam_pool,
            targets: BTreeMap::new(),
            serving: BTreeMap::new(),
        };
        for (port, route) in table
            .ports
            .iter()
            .filter(|(_, route)| is_plain(state, route))
        {
            let serving = route.upstreams.iter().map(|upstream| upstream.address);
            forwards.serving.insert(*port, serving.collect());

            if !route.upstreams.is_empty() {
                forwards.targets.insert(*port, nearest(route));
            }
        }
        (!forwards.serving.is_empty()).then_some(forwards)
    }

    /// Forwards only the ports that the ingress has opened. The others belong to other programs.
    #[must_use]
    pub fn limited_to(mut self, open: &BTreeSet<(u16, Protocol)>) -> Self {
        self.targets.retain(|port, _| open.contains(port));
        self
    }

    /// Returns the address from which the ingress connects for a client, or `None` for the node's
    /// own. As under Docker, a client on loopback counts as the node.
    pub fn source_for(&self, port: (u16, Protocol), client: IpAddr) -> Option<Ipv4Addr> {
        (self.serving.contains_key(&port) && !client.is_loopback()).then_some(self.stand_in)
    }

    /// Returns true if the kernel sends a flow for `destination` to a replica at `receiver`.
    pub fn is_forwarded(&self, destination: SocketAddrV4, receiver: SocketAddrV4) -> bool {
        self.pool.contains(*receiver.ip()) && !self.pool.contains(*destination.ip())
    }

    /// Returns true for a flow from another host to one of this host's `own` addresses.
    pub fn is_inbound(&self, own: &BTreeSet<Ipv4Addr>, client: Ipv4Addr, to: Ipv4Addr) -> bool {
        own.contains(&to) && !own.contains(&client) && !self.pool.contains(client)
    }

    /// Returns true if a flow from another host to this one must choose its replica again.
    pub fn is_misdirected(
        &self,
        protocol: Protocol,
        destination: SocketAddrV4,
        receiver: SocketAddrV4,
    ) -> bool {
        let port = (destination.port(), protocol);
        if self.is_forwarded(destination, receiver) {
            return self
                .serving
                .get(&port)
                .is_none_or(|serving| !serving.contains(&receiver));
        }

        // It has begun before the port had a replica.
        destination == receiver && self.targets.contains_key(&port)
    }

    /// Returns the forwards after all ports have been removed.
    #[must_use]
    pub fn without_ports(mut self) -> Self {
        self.targets.clear();
        self.serving.clear();
        self
    }
}

impl PortRoute {
    /// Returns false for a client that has arrived while the port was moving to loopback.
    pub fn admits(&self, client: IpAddr) -> bool {
        !self.is_local || client.is_loopback()
    }
}

/// Returns true if the kernel forwards the flows that arrive on an interface. The listener serves
/// the node itself and the cluster's containers.
pub fn faces_clients(interface: &str) -> bool {
    !interface.is_empty() && interface != "lo" && !interface.starts_with("jaco-")
}

/// Returns true if the replicas of a port see the source of its packets, and can answer any.
fn is_plain(state: &ClusterState, route: &PortRoute) -> bool {
    let is_enclosed = state
        .deployments
        .get(&route.deployment)
        .is_some_and(|deployment| {
            let spec = deployment.spec();
            spec.services
                .get(&route.service)
                .is_some_and(|service| spec.is_enclosed(service))
        });

    !route.is_local && !route.proxy_protocol && !is_enclosed
}

fn nearest(route: &PortRoute) -> Vec<SocketAddrV4> {
    let has_local = route.upstreams.iter().any(|upstream| upstream.local);

    route
        .upstreams
        .iter()
        .filter(|upstream| upstream.local == has_local)
        .map(|upstream| upstream.address)
        .collect()
}
