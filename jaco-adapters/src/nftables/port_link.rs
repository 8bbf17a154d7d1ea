//! The pair of interfaces through which an admitted packet enters the host a second time.
//!
//! Only traffic control can make a packet arrive on an interface of choice. Its filters are on our
//! own interface, so those of the host keep their queues and filters.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};

use futures::TryStreamExt;
use jaco_core::ingress::port_forwards::faces_clients;
use jaco_core::network::stand_ins::INTERFACE;
use jaco_core::ports::HostError;
use nix::net::if_::if_indextoname;
use rtnetlink::packet_route::AddressFamily;
use rtnetlink::packet_route::address::{AddressAttribute, AddressScope};
use rtnetlink::{LinkUnspec, LinkVeth};

use crate::command::{command, output_with_input};
use crate::transport::links::{Links, failed};

/// The end into which packets are sent.
pub(super) const ENTRANCE: &str = "jaco-admit";
const MTU: u32 = 65_535;

/// The interfaces that a table refers to. One that is created again has another index.
#[derive(Default, PartialEq, Eq)]
pub(super) struct PortLinks {
    entrance: u32,
    /// The names of the interfaces on which clients arrive, by index.
    pub(super) uplinks: BTreeMap<u32, String>,
}

/// Creates or repairs the pair, and assigns the stand-in address.
pub(super) async fn ensure(stand_in: Ipv4Addr) -> Result<PortLinks, HostError> {
    let links = Links::open()?;
    if links.index(INTERFACE).await?.is_none() {
        let pair = LinkVeth::new(INTERFACE, ENTRANCE);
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

    Ok(PortLinks {
        entrance: links.existing(ENTRANCE).await?,
        uplinks: uplinks(&links).await.map_err(|error| failed(&error))?,
    })
}

/// Redirects each packet that is sent into the entrance to the interface that it came from.
pub(super) async fn ensure_returns(links: &PortLinks) -> Result<(), HostError> {
    // A filter for an interface that is gone matches nothing, and can stay.
    let filters = links.uplinks.values().zip(1_u32..).map(|(name, number)| {
        format!(
            "filter replace dev {ENTRANCE} egress protocol ip pref 1 handle 800::{number:x} \
             u32 match u32 0 0 indev {name} action mirred ingress redirect dev {name}\n"
        )
    });
    let mut script = format!("qdisc replace dev {ENTRANCE} clsact\n");
    script.extend(filters);

    let output = output_with_input(command("tc").args(["-batch", "-"]), script.as_bytes())
        .await
        .map_err(|error| HostError::Unavailable(format!("tc of iproute2: {error}")))?;
    if output.status.success() {
        return Ok(());
    }

    let stderr = String::from_utf8_lossy(&output.stderr);
    Err(HostError::Failed(format!("tc: {}", stderr.trim())))
}

async fn uplinks(links: &Links) -> Result<BTreeMap<u32, String>, rtnetlink::Error> {
    let addresses: Vec<_> = links.handle.address().get().execute().try_collect().await?;

    Ok(addresses
        .iter()
        .filter(|address| address.header.family == AddressFamily::Inet)
        .map(|address| address.header.index)
        .filter_map(|index| Some((index, if_indextoname(index).ok()?.into_string().ok()?)))
        .filter(|(_, name)| faces_clients(name))
        .collect())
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
