//! Implements the `FloatingAddress` port with netlink, and announces on the link or through a hook.

mod hook;

use std::net::IpAddr;
use std::time::Duration;

use async_trait::async_trait;
use futures::TryStreamExt;
use jaco_core::cidr::Block;
use jaco_core::id::NodeName;
use jaco_core::network::floating::FloatingSettings;
use jaco_core::ports::HostError;
use jaco_core::ports::floating_address::FloatingAddress;
use rtnetlink::packet_route::address::{
    AddressAttribute, AddressHeaderFlags, AddressMessage, CacheInfo,
};
use rtnetlink::packet_route::link::LinkFlags;

use crate::system::neighbours;
use crate::transport::links::{Links, code, failed, io_failed, is_floating, own_address};

/// A floating address on a Linux host.
#[derive(Debug)]
pub struct LinuxFloatingAddress(FloatingSettings);

impl LinuxFloatingAddress {
    /// Creates the port, and changes nothing on the host.
    pub fn new(settings: FloatingSettings) -> Self {
        Self(settings)
    }

    fn is_same(&self, assigned: &AddressMessage) -> bool {
        own_address(&assigned.attributes) == Some(self.0.address)
    }

    /// Returns the index of the interface for the address.
    async fn interface(&self, links: &Links) -> Result<u32, HostError> {
        let mut fixed = addresses(links).await?;
        fixed.retain(|assigned| !is_floating(assigned));

        // A renewal would make that address expire.
        if fixed.iter().any(|assigned| self.is_same(assigned)) {
            return Err(unfit("the host's own network settings have this address"));
        }

        match (&self.0.interface, &self.0.command) {
            (Some(name), _) => links.existing(name).await,
            (None, Some(_)) => links.existing("lo").await,
            (None, None) => fixed
                .iter()
                .filter(|assigned| is_in_network(self.0.address, assigned))
                .max_by_key(|assigned| assigned.header.prefix_len)
                .map(|assigned| assigned.header.index)
                .ok_or_else(|| unfit("no interface is in its network; set `interface`")),
        }
    }
}

#[async_trait]
impl FloatingAddress for LinuxFloatingAddress {
    fn settings(&self) -> &FloatingSettings {
        &self.0
    }

    async fn check(&self) -> Result<(), HostError> {
        let links = Links::open()?;
        let index = self.interface(&links).await?;
        let mut found = links.handle.link().get().match_index(index).execute();
        let link = found.try_next().await.map_err(|error| failed(&error))?;
        let flags = link.map_or(LinkFlags::empty(), |link| link.header.flags);

        if !flags.contains(LinkFlags::LowerUp) {
            return Err(unfit("its interface is down"));
        }
        match &self.0.command {
            Some(words) => hook::check(words),
            None if flags.intersects(LinkFlags::Noarp | LinkFlags::Loopback) => Err(unfit(
                "its interface cannot announce addresses; set `command`",
            )),
            None => Ok(()),
        }
    }

    async fn probe(&self) -> Result<Option<String>, HostError> {
        let index = self.interface(&Links::open()?).await?;
        neighbours::probe(index, self.0.address)
            .await
            .map_err(|error| io_failed(&error))
    }

    async fn hold(&self, lifetime: Duration) -> Result<(), HostError> {
        let links = Links::open()?;
        let index = self.interface(&links).await?;
        let address = self.0.address;

        // The kernel chooses another source for the host's connections: in IPv4 because this
        // address has no network, and in IPv6 because its preferred lifetime is zero.
        let prefix = Block::from(address).length();
        let mut lifetimes = CacheInfo::default();
        lifetimes.ifa_valid = lifetime.as_secs() as u32;

        let mut request = links.handle.address().add(index, address, prefix).replace();
        let message = request.message_mut();
        message
            .attributes
            .push(AddressAttribute::CacheInfo(lifetimes));
        // Duplicate address detection would find the former holder, and disable the address.
        message
            .header
            .flags
            .set(AddressHeaderFlags::Nodad, address.is_ipv6());

        request.execute().await.map_err(|error| {
            HostError::Failed(format!("cannot add the address: {}", failed(&error)))
        })
    }

    async fn announce(&self, node: &NodeName) -> Result<(), HostError> {
        if let Some(words) = &self.0.command {
            return hook::run(words, self.0.address, node).await;
        }

        let index = self.interface(&Links::open()?).await?;
        neighbours::announce(index, self.0.address).map_err(|error| io_failed(&error))
    }

    async fn release(&self) -> Result<(), HostError> {
        let links = Links::open()?;

        for assigned in addresses(&links).await? {
            if self.is_same(&assigned)
                && is_floating(&assigned)
                && let Err(error) = links.handle.address().del(assigned).execute().await
                && code(&error) != Some(nix::libc::EADDRNOTAVAIL)
            {
                return Err(failed(&error));
            }
        }
        Ok(())
    }
}

async fn addresses(links: &Links) -> Result<Vec<AddressMessage>, HostError> {
    let listed = links.handle.address().get().execute();
    listed.try_collect().await.map_err(|error| failed(&error))
}

fn is_in_network(address: IpAddr, assigned: &AddressMessage) -> bool {
    own_address(&assigned.attributes)
        .and_then(|own| Block::read(&format!("{own}/{}", assigned.header.prefix_len)))
        .is_some_and(|network| network.contains(address))
}

fn unfit(reason: &str) -> HostError {
    HostError::Failed(reason.to_owned())
}
