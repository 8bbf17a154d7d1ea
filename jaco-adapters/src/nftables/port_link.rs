//! The pair of interfaces through which an admitted packet enters the host a second time.

use std::net::{IpAddr, Ipv4Addr};

use futures::TryStreamExt;
use jaco_core::node::network::stand_ins::INTERFACE;
use jaco_core::ports::HostError;
use rtnetlink::packet_route::address::{AddressAttribute, AddressScope};
use rtnetlink::packet_route::link::{InfoData, InfoVeth};
use rtnetlink::{LinkUnspec, LinkVeth};

use crate::transport::links::{Links, failed, io_failed};

/// The end into which packets are sent.
pub(super) const ENTRANCE: &str = "jaco-admit";
/// Without ARP, an interface sends frames to its own hardware address, so both ends have this one.
const HARDWARE_ADDRESS: [u8; 6] = [0x02, 0x6a, 0x61, 0x63, 0x6f, 0x01];
const MTU: u32 = 65_535;

/// Creates or repairs the pair, and assigns the stand-in address.
pub(super) async fn ensure(stand_in: Ipv4Addr) -> Result<(), HostError> {
    let links = Links::open()?;
    if links.index(INTERFACE).await?.is_none() {
        // udev replaces a hardware address that was not set at the creation.
        let peer = LinkUnspec::new_with_name(ENTRANCE).address(HARDWARE_ADDRESS.into());
        let pair = LinkVeth::new(INTERFACE, ENTRANCE)
            .set_info_data(InfoData::Veth(InfoVeth::Peer(peer.build())))
            .address(HARDWARE_ADDRESS.into());
        links
            .handle
            .link()
            .add(pair.build())
            .execute()
            .await
            .map_err(|error| failed(&error))?;
    }

    for name in [ENTRANCE, INTERFACE] {
        let settings = LinkUnspec::new_with_index(links.existing(name).await?)
            .arp(false)
            .mtu(MTU)
            .up();
        links
            .handle
            .link()
            .set(settings.build())
            .execute()
            .await
            .map_err(|error| failed(&error))?;
    }
    assign(&links, links.existing(INTERFACE).await?, stand_in.into())
        .await
        .map_err(|error| failed(&error))?;

    // The route back to a client leads through another interface, which needs the loose filter.
    for (setting, value) in [("rp_filter", "2"), ("forwarding", "1")] {
        std::fs::write(
            format!("/proc/sys/net/ipv4/conf/{INTERFACE}/{setting}"),
            value,
        )
        .map_err(|error| io_failed(&error))?;
    }
    Ok(())
}

pub(super) async fn exists() -> Result<bool, HostError> {
    Ok(Links::open()?.index(INTERFACE).await?.is_some())
}

pub(super) async fn remove() -> Result<(), HostError> {
    Links::open()?.delete(INTERFACE).await
}

/// Leaves an interface with exactly one address.
async fn assign(links: &Links, index: u32, address: IpAddr) -> Result<(), rtnetlink::Error> {
    let addresses = links.handle.address();
    let found: Vec<_> = addresses
        .get()
        .set_link_index_filter(index)
        .execute()
        .try_collect()
        .await?;
    let (own, others): (Vec<_>, Vec<_>) = found.into_iter().partition(|message| {
        message
            .attributes
            .contains(&AddressAttribute::Local(address))
    });

    for other in others {
        addresses.del(other).execute().await?;
    }
    if own.is_empty() {
        // With this scope, the kernel never chooses it as the source for another interface.
        let mut request = addresses.add(index, address, 32);
        request.message_mut().header.scope = AddressScope::Link;
        request.execute().await?;
    }
    Ok(())
}
