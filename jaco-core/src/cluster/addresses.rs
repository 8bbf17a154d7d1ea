//! Address management: the pool is split into one /24 per deployment and network, and each replica
//! gets one address per network. See `docs/concepts/networking.md`.
//!
//! The address of a removed replica stays with its service, because clients may
//! have resolved the service's name only once. Nodes forward it to a live replica
//! (`network::forwarding`), until a new replica of that service on the same node takes it over.
//!
//! Invariants (`tests/cluster/cluster_props.rs`): no two scopes share a /24; no two replicas share
//! an address; a released address is not reused for [`ADDRESS_COOLDOWN`].

use std::collections::BTreeMap;
use std::fmt;
use std::net::Ipv4Addr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::id::{DeploymentName, NetworkName, NodeName, ReplicaId, ServiceName};
use crate::time::Timestamp;
use jaco_manifest::as_text;

/// Time before the address of a removed replica can be reused.
pub const ADDRESS_COOLDOWN: Duration = Duration::from_secs(60);

/// Maximum number of replicas in one network (`.2` to `.254`).
pub const ADDRESSES_PER_NETWORK: usize = 253;

/// A private /16 from which subnets are allocated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Pool([u8; 2]);

impl Pool {
    /// Parses `a.b.0.0/16`. Any other prefix length is rejected.
    pub fn parse(text: &str) -> Option<Self> {
        let address: Ipv4Addr = text.strip_suffix("/16")?.parse().ok()?;
        let [a, b, 0, 0] = address.octets() else {
            return None;
        };
        Some(Self([a, b]))
    }

    /// Returns true if `address` is in the pool.
    pub fn contains(self, address: Ipv4Addr) -> bool {
        address.octets().starts_with(&self.0)
    }

    /// Returns the /16 that contains `address`.
    pub fn around(address: Ipv4Addr) -> Self {
        let [a, b, ..] = address.octets();
        Self([a, b])
    }

    /// Returns the base addresses of the 256 subnets in ascending order.
    pub(crate) fn subnets(self) -> impl Iterator<Item = Ipv4Addr> {
        (0..=255).map(move |third| Ipv4Addr::new(self.0[0], self.0[1], third, 0))
    }
}

impl fmt::Display for Pool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.0.0/16", self.0[0], self.0[1])
    }
}

as_text!(Pool, "not a /16 like 10.244.0.0/16");

/// The owner of a /24, written as `<deployment>/<network>`.
///
/// A shared network is written as `@<network>`. The `@` is part of its name, and its deployment is
/// empty.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Scope {
    pub deployment: DeploymentName,
    pub network: NetworkName,
}

impl Scope {
    /// Creates the scope for a network used by `deployment`.
    pub fn new(deployment: &DeploymentName, network: &NetworkName) -> Self {
        let owner = if network.is_shared() {
            DeploymentName::new("")
        } else {
            deployment.clone()
        };
        Self {
            deployment: owner,
            network: network.clone(),
        }
    }

    /// Parses `<deployment>/<network>` or `@<network>`.
    pub fn parse(text: &str) -> Option<Self> {
        let is_shared = NetworkName::from(text).is_shared();
        let (deployment, network) = if is_shared {
            ("", text)
        } else {
            text.split_once('/')?
        };
        Some(Self::new(&deployment.into(), &network.into()))
    }
}

impl fmt::Display for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.network.is_shared() {
            self.network.fmt(f)
        } else {
            write!(f, "{}/{}", self.deployment, self.network)
        }
    }
}

as_text!(Scope, "not deployment/network");

/// A /24 and the addresses allocated from it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Subnet {
    /// The address that ends in `.0`.
    pub base: Ipv4Addr,
    /// The replica that holds each address, by last octet.
    pub used: BTreeMap<u8, ReplicaId>,
    /// The addresses without a replica that services keep, by last octet.
    pub kept: BTreeMap<u8, AddressKeeper>,
    /// Recently released addresses by last octet, with the time from which each can be reused.
    pub resting: BTreeMap<u8, Timestamp>,
}

impl Subnet {
    /// Returns the gateway address (`.1`), which is the same on every node.
    pub fn gateway(&self) -> Ipv4Addr {
        gateway(self.base)
    }

    /// Returns the number of addresses available at `now`, including those that services keep.
    pub fn free(&self, now: Timestamp) -> usize {
        let resting = self.resting.values().filter(|until| **until > now).count();
        ADDRESSES_PER_NETWORK.saturating_sub(self.used.len() + resting)
    }

    /// Returns the addresses without a replica that services keep.
    pub(crate) fn kept(&self) -> impl Iterator<Item = (Ipv4Addr, AddressKeeper)> {
        self.kept_octets()
            .map(|(last, keeper)| (self.host(last), keeper))
    }

    fn kept_octets(&self) -> impl Iterator<Item = (u8, AddressKeeper)> + use<> {
        self.kept.clone().into_iter()
    }

    /// Returns true if no replica holds an address, and no service keeps one.
    pub(crate) fn is_unused(&self) -> bool {
        self.used.is_empty() && self.kept.is_empty()
    }

    fn host(&self, last: u8) -> Ipv4Addr {
        sibling(self.base, last)
    }

    /// Assigns an address to a replica of `keeper`: a kept address, or else an unused one.
    /// Only a full subnet reassigns an address that is kept for something else.
    pub(crate) fn allocate(
        &mut self,
        replica: &ReplicaId,
        keeper: &AddressKeeper,
        now: Timestamp,
    ) -> Option<Ipv4Addr> {
        self.resting.retain(|_, until| *until > now);
        let is_rested = |last: &u8| !self.resting.contains_key(last);

        let kept = self.kept_octets().filter(|(last, _)| is_rested(last));
        let closest = kept.min_by_key(|(_, other)| {
            (
                other.deployment != keeper.deployment,
                other.service != keeper.service,
                other.node != keeper.node,
            )
        });
        let unused = (2..=254).find(|last| {
            !self.used.contains_key(last) && !self.kept.contains_key(last) && is_rested(last)
        });

        let last = match closest {
            Some((last, other)) if other == *keeper || unused.is_none() => last,
            _ => unused?,
        };
        self.kept.remove(&last);
        self.used.insert(last, replica.clone());
        Some(self.host(last))
    }

    /// Gives a replica an address that its service keeps on its node, without the cooldown.
    pub(crate) fn take_kept(
        &mut self,
        address: Ipv4Addr,
        replica: &ReplicaId,
        keeper: &AddressKeeper,
    ) -> Option<Ipv4Addr> {
        let (last, _) = self
            .kept_octets()
            .find(|(last, other)| self.host(*last) == address && other == keeper)?;

        self.resting.remove(&last);
        self.kept.remove(&last);
        self.used.insert(last, replica.clone());
        Some(address)
    }

    /// Takes the address from a replica, and leaves it with `keeper` if there is one.
    pub(crate) fn release(
        &mut self,
        replica: &ReplicaId,
        keeper: Option<&AddressKeeper>,
        now: Timestamp,
    ) {
        let freed = self.used.iter().filter(|(_, holder)| *holder == replica);
        let freed: Vec<u8> = freed.map(|(last, _)| *last).collect();

        for last in freed {
            self.used.remove(&last);
            self.kept
                .extend(keeper.map(|keeper| (last, keeper.clone())));
            self.resting.insert(last, now + ADDRESS_COOLDOWN);
        }
    }

    /// Frees the kept addresses whose keeper satisfies `is_gone`.
    pub(crate) fn release_kept(&mut self, is_gone: impl Fn(&AddressKeeper) -> bool) {
        self.kept.retain(|_, keeper| !is_gone(keeper));
    }
}

/// The service for which an address is kept, and the node on which it was last used.
///
/// The address returns only to that node. Containers there have the old container's MAC address in
/// their ARP caches, and would not find the new one on another node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddressKeeper {
    pub(crate) deployment: DeploymentName,
    pub(crate) service: ServiceName,
    pub(crate) node: NodeName,
}

impl fmt::Display for Subnet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/24", self.base)
    }
}

/// Returns the gateway of the /24 that contains `address`.
pub fn gateway(address: Ipv4Addr) -> Ipv4Addr {
    sibling(address, 1)
}

fn sibling(address: Ipv4Addr, last: u8) -> Ipv4Addr {
    let [a, b, c, _] = address.octets();
    Ipv4Addr::new(a, b, c, last)
}
