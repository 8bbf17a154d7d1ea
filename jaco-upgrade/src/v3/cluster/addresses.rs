use std::collections::BTreeMap;
use std::fmt;
use std::net::Ipv4Addr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::v3::id::{DeploymentName, NetworkName, NodeName, ReplicaId, ServiceName};
use crate::v3::serde_text::as_text;
use crate::v3::time::Timestamp;

pub const ADDRESS_COOLDOWN: Duration = Duration::from_secs(60);

pub const ADDRESSES_PER_NETWORK: usize = 253;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Pool([u8; 2]);

impl Pool {
    pub fn parse(text: &str) -> Option<Self> {
        let address: Ipv4Addr = text.strip_suffix("/16")?.parse().ok()?;
        let [a, b, 0, 0] = address.octets() else {
            return None;
        };
        Some(Self([a, b]))
    }

    pub(super) fn subnets(self) -> impl Iterator<Item = Ipv4Addr> {
        (0..=255).map(move |third| Ipv4Addr::new(self.0[0], self.0[1], third, 0))
    }
}

impl fmt::Display for Pool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.0.0/16", self.0[0], self.0[1])
    }
}

as_text!(Pool, "not a /16 like 10.244.0.0/16");

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Scope {
    pub deployment: DeploymentName,
    pub network: NetworkName,
}

impl Scope {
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

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Subnet {
    pub base: Ipv4Addr,
    pub used: BTreeMap<u8, ReplicaId>,
    pub resting: BTreeMap<u8, Timestamp>,
}

impl Subnet {
    pub(crate) fn kept(&self) -> impl Iterator<Item = (Ipv4Addr, AddressKeeper)> {
        self.kept_octets()
            .map(|(last, keeper)| (self.host(last), keeper))
    }

    fn kept_octets(&self) -> impl Iterator<Item = (u8, AddressKeeper)> {
        let holders = self.used.iter();
        holders.filter_map(|(last, holder)| Some((*last, AddressKeeper::of(holder)?)))
    }

    fn host(&self, last: u8) -> Ipv4Addr {
        sibling(self.base, last)
    }

    pub(super) fn allocate(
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
        let unused = (2..=254).find(|last| !self.used.contains_key(last) && is_rested(last));

        let last = match closest {
            Some((last, other)) if other == *keeper || unused.is_none() => last,
            _ => unused?,
        };
        self.used.insert(last, replica.clone());
        Some(self.host(last))
    }

    pub(super) fn take_kept(
        &mut self,
        address: Ipv4Addr,
        replica: &ReplicaId,
        keeper: &AddressKeeper,
    ) -> Option<Ipv4Addr> {
        let (last, _) = self
            .kept_octets()
            .find(|(last, other)| self.host(*last) == address && other == keeper)?;

        self.resting.remove(&last);
        self.used.insert(last, replica.clone());
        Some(address)
    }

    pub(super) fn release(
        &mut self,
        replica: &ReplicaId,
        keeper: Option<&AddressKeeper>,
        now: Timestamp,
    ) {
        let freed = self.used.iter().filter(|(_, holder)| *holder == replica);
        let freed: Vec<u8> = freed.map(|(last, _)| *last).collect();

        for last in freed {
            self.used.remove(&last);
            self.used
                .extend(keeper.map(|keeper| (last, keeper.as_holder())));
            self.resting.insert(last, now + ADDRESS_COOLDOWN);
        }
    }

    pub(super) fn release_kept(&mut self, is_gone: impl Fn(&AddressKeeper) -> bool) {
        self.used
            .retain(|_, holder| !AddressKeeper::of(holder).is_some_and(|keeper| is_gone(&keeper)));
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct AddressKeeper {
    pub(crate) deployment: DeploymentName,
    pub(crate) service: ServiceName,
    pub(crate) node: NodeName,
}

impl fmt::Display for Subnet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/24", self.base)
    }
}

fn sibling(address: Ipv4Addr, last: u8) -> Ipv4Addr {
    let [a, b, c, _] = address.octets();
    Ipv4Addr::new(a, b, c, last)
}
