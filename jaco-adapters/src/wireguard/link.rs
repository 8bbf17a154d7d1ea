//! Creates the mesh interface, assigns its address and MTU, and brings it up.

use std::net::{IpAddr, Ipv4Addr};
use std::pin::pin;

use futures::TryStreamExt;
use jaco_core::network::mesh::mtu;
use jaco_core::ports::HostError;
use rtnetlink::packet_route::address::AddressAttribute;
use rtnetlink::packet_route::route::RouteAttribute;
use rtnetlink::{LinkUnspec, LinkWireguard, RouteMessageBuilder};

use crate::transport::links::{self, Links, code, failed};

/// Creates the kernel WireGuard interface, unless it exists. Returns `Unavailable` if the kernel
/// does not support WireGuard.
pub(super) async fn add_wireguard(links: &Links, name: &str) -> Result<(), HostError> {
    let link = LinkWireguard::new(name).build();
    match links.handle.link().add(link).execute().await {
        Err(error) if code(&error) != Some(nix::libc::EEXIST) => match code(&error) {
            Some(nix::libc::EOPNOTSUPP) => {
                let reason = "this kernel lacks WireGuard support".to_owned();
                Err(HostError::Unavailable(reason))
            }
            _ => Err(failed(&error)),
        },
        _ => Ok(()),
    }
}

/// Sets `address` as the interface's only IPv4 address and brings the interface up.
pub(super) async fn bring_up(
    links: &Links,
    name: &str,
    address: Ipv4Addr,
) -> Result<(), HostError> {
    let index = links.existing(name).await?;
    let addresses = links.handle.address();
    let list = addresses.get().set_link_index_filter(index).execute();
    let present: Vec<_> = list.try_collect().await.map_err(|error| failed(&error))?;
    let ours = AddressAttribute::Local(address.into());
    let mut has_address = false;
    for message in present {
        if message.attributes.contains(&ours) {
            has_address = true;
        } else if message.attributes.iter().any(is_v4) {
            let removed = addresses.del(message).execute().await;
            removed.map_err(|error| failed(&error))?;
        }
    }
    if !has_address {
        let added = addresses.add(index, address.into(), 32).execute().await;
        added.map_err(|error| failed(&error))?;
    }
    let up = LinkUnspec::new_with_index(index).up();
    let set = links.handle.link().set(up.build()).execute().await;
    set.map_err(|error| failed(&error))
}

/// Sets the largest MTU at which packets reach all `peers` without fragmentation.
pub(super) async fn fit_mtu(
    links: &Links,
    name: &str,
    peers: impl Iterator<Item = IpAddr>,
) -> Result<(), HostError> {
    let mut routes = Vec::new();
    for peer in peers {
        // Skip peers without a route, since they receive no packets.
        routes.extend(route_mtu(links, peer).await.map(|mtu| (peer, mtu)));
    }
    let index = links.existing(name).await?;
    let fitted = LinkUnspec::new_with_index(index).mtu(mtu(routes.into_iter()).into());
    let set = links.handle.link().set(fitted.build()).execute().await;
    set.map_err(|error| failed(&error))
}

/// Returns the MTU of the interface through which `to` is routed.
async fn route_mtu(links: &Links, to: IpAddr) -> Option<u32> {
    let length = if to.is_ipv4() { 32 } else { 128 };
    let wanted = RouteMessageBuilder::<IpAddr>::new().destination_prefix(to, length);
    let routes = links.handle.route().get(wanted.ok()?.build()).execute();
    let route = pin!(routes).try_next().await.ok()??;
    let index = route
        .attributes
        .iter()
        .find_map(|attribute| match attribute {
            RouteAttribute::Oif(index) => Some(*index),
            _ => None,
        })?;
    let found = links.handle.link().get().match_index(index).execute();
    links::mtu(&pin!(found).try_next().await.ok()??)
}

fn is_v4(attribute: &AddressAttribute) -> bool {
    matches!(attribute, AddressAttribute::Local(address) if address.is_ipv4())
}
