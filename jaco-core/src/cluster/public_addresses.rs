//! The addresses at which clients reach a node, and the label that sets them for a host behind NAT.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use super::node::Node;
use crate::cidr;
use crate::error::Error;

/// The key of the label. Its value is a comma-separated list of addresses, or `none`.
pub(crate) const ADDRESS_LABEL: &str = "jaco.public-address";
const MAX_VALUE_BYTES: usize = 255;

/// Checks the value of the label, if `labels` has it.
///
/// # Errors
///
/// `validation_failed` unless it is `none` or a list of addresses that a host can have.
pub fn check_label(labels: &BTreeMap<String, String>) -> Result<(), Error> {
    match labels.get(ADDRESS_LABEL) {
        Some(value) if parse(value).is_none() => Err(Error::invalid(
            "labels",
            format!(
                "{ADDRESS_LABEL} must be none, or addresses such as 203.0.113.7,2001:db8::7, got \
                 \"{value:.100}\""
            ),
        )),
        _ => Ok(()),
    }
}

/// Returns true for this label with a valid value. Unlike others, it may have colons and commas.
pub(crate) fn is_address_label(key: &str, value: &str) -> bool {
    key == ADDRESS_LABEL && value.len() <= MAX_VALUE_BYTES && parse(value).is_some()
}

/// Returns the addresses for clients on the Internet: those of the label, or one of each family.
pub(crate) fn public(node: &Node) -> BTreeSet<IpAddr> {
    if let Some(addresses) = labelled(node) {
        return addresses;
    }

    let (ipv4, ipv6): (BTreeSet<_>, BTreeSet<_>) = node
        .addresses()
        .filter(|address| is_public(*address))
        .partition(IpAddr::is_ipv4);
    let main = |family: &BTreeSet<IpAddr>| advertised(node).filter(|own| family.contains(own));

    // Among several IPv6 addresses, some are usually temporary.
    let only_ipv6 = ipv6.first().copied().filter(|_| ipv6.len() == 1);
    let chosen = [
        main(&ipv4).or(ipv4.first().copied()),
        main(&ipv6).or(only_ipv6),
    ];
    chosen.into_iter().flatten().collect()
}

/// Returns the address that other nodes connect to, unless that is a host name.
pub(crate) fn advertised(node: &Node) -> Option<IpAddr> {
    node.host().trim_matches(['[', ']']).parse().ok()
}

/// Returns every address that leads to the node.
pub(crate) fn all(node: &Node) -> BTreeSet<IpAddr> {
    node.addresses()
        .chain(labelled(node).unwrap_or_default())
        .collect()
}

/// Returns true if the label keeps the node out of all records.
pub(crate) fn is_excluded(node: &Node) -> bool {
    labelled(node).is_some_and(|addresses| addresses.is_empty())
}

fn labelled(node: &Node) -> Option<BTreeSet<IpAddr>> {
    Some(parse(node.label(ADDRESS_LABEL)?).unwrap_or_default())
}

fn parse(value: &str) -> Option<BTreeSet<IpAddr>> {
    if value == "none" {
        return Some(BTreeSet::new());
    }

    value
        .split(',')
        .map(|text| {
            let address = text.trim().parse::<IpAddr>().ok()?.to_canonical();
            is_routable(address).then_some(address)
        })
        .collect()
}

fn is_public(address: IpAddr) -> bool {
    is_routable(address) && !cidr::private().any(|block| block.contains(address))
}

fn is_routable(address: IpAddr) -> bool {
    let stays_on_link = match address {
        IpAddr::V4(address) => address.is_link_local() || address.is_broadcast(),
        IpAddr::V6(address) => address.is_unicast_link_local(),
    };

    !(stays_on_link || address.is_unspecified() || address.is_loopback() || address.is_multicast())
}
