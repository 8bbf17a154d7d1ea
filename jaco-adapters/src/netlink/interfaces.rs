//! Lists this host's network interfaces over netlink. `/sys` is not used, because it shows the
//! interfaces of the namespace in which it was mounted.

use std::collections::BTreeMap;
use std::net::IpAddr;

use futures::TryStreamExt;
use jaco_core::network::advertise::{Interface, InterfaceKind};
use jaco_core::ports::HostError;
use rtnetlink::packet_route::link::{InfoKind, LinkAttribute, LinkInfo, LinkMessage};

use crate::transport::links::{Links, failed, is_floating, own_address};

/// Returns every interface with its kind and addresses, in the kernel's order. Floating addresses
/// are left out, so that a node neither advertises nor reports one as its own.
///
/// # Errors
///
/// Fails if the netlink request fails.
pub async fn interfaces() -> Result<Vec<Interface>, HostError> {
    let links = Links::open()?;
    let listed = links.handle.link().get().execute().try_collect::<Vec<_>>();
    let listed = listed.await.map_err(|error| failed(&error))?;
    let assigned = links
        .handle
        .address()
        .get()
        .execute()
        .try_collect::<Vec<_>>();
    let assigned = assigned.await.map_err(|error| failed(&error))?;
    let mut addresses: BTreeMap<u32, Vec<IpAddr>> = BTreeMap::new();
    for message in assigned.iter().filter(|message| !is_floating(message)) {
        let own = addresses.entry(message.header.index).or_default();
        own.extend(own_address(&message.attributes));
    }
    let is_bridge = |index| {
        let mut all = listed.iter();
        all.any(|link| link.header.index == index && kind(link) == Some(&InfoKind::Bridge))
    };
    let interface = |link: &LinkMessage| Interface {
        name: name(link),
        kind: InterfaceKind::of(
            kind(link).map(ToString::to_string).as_deref(),
            controller(link).is_some_and(is_bridge),
        ),
        addresses: addresses
            .get(&link.header.index)
            .cloned()
            .unwrap_or_default(),
    };
    Ok(listed.iter().map(interface).collect())
}

fn name(link: &LinkMessage) -> String {
    let name = link
        .attributes
        .iter()
        .find_map(|attribute| match attribute {
            LinkAttribute::IfName(name) => Some(name.clone()),
            _ => None,
        });
    name.unwrap_or_default()
}

/// Returns the index of the bridge or bond that this link belongs to.
fn controller(link: &LinkMessage) -> Option<u32> {
    link.attributes
        .iter()
        .find_map(|attribute| match attribute {
            LinkAttribute::Controller(index) => Some(*index),
            _ => None,
        })
}

fn kind(link: &LinkMessage) -> Option<&InfoKind> {
    let infos = link
        .attributes
        .iter()
        .filter_map(|attribute| match attribute {
            LinkAttribute::LinkInfo(infos) => Some(infos),
            _ => None,
        });
    infos.flatten().find_map(|info| match info {
        LinkInfo::Kind(kind) => Some(kind),
        _ => None,
    })
}
