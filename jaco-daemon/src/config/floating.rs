//! Validates the entries of `floating_addresses`.

use std::net::{IpAddr, SocketAddr};

use jaco_core::cidr::Block;
use jaco_core::network::floating::FloatingSettings;

use super::file::File;

/// One pass renews all addresses, and must end well within their lease.
const MAX_ADDRESSES: usize = 16;

/// Returns the key and the problem of each invalid entry.
pub(super) fn violations(file: &File) -> impl Iterator<Item = (String, String)> {
    let entries = &file.floating_addresses;

    entries.iter().enumerate().filter_map(|(index, entry)| {
        let problem = violation(file, entry, &entries[..index])?;
        Some((
            format!("floating_addresses[{index}]"),
            format!("{} {problem}", entry.address),
        ))
    })
}

fn violation(
    file: &File,
    entry: &FloatingSettings,
    earlier: &[FloatingSettings],
) -> Option<&'static str> {
    let address = entry.address;
    let is_special = match address {
        IpAddr::V4(address) => address.is_broadcast() || address.is_link_local(),
        IpAddr::V6(address) => address.is_unicast_link_local() || address.to_ipv4().is_some(),
    };
    let host = |listener: &str| {
        listener
            .parse::<SocketAddr>()
            .ok()
            .map(|socket| socket.ip())
    };
    let own = [
        host(&file.listen_addr),
        host(&file.cluster_addr),
        file.advertise_addr.parse().ok(),
    ];
    let is_in = |pool: &str| Block::read(pool).is_some_and(|pool| pool.contains(address));
    // A listener such as `:80` has no host, and is one for IPv4.
    let is_served = |listener: &str| match host(listener) {
        Some(host) if !host.is_unspecified() => false,
        Some(IpAddr::V6(_)) => true,
        _ => address.is_ipv4(),
    };
    let has_program = |words: &Vec<String>| words.first().is_some_and(|word| word.starts_with('/'));

    let problems = [
        (
            is_special
                || address.is_unspecified()
                || address.is_loopback()
                || address.is_multicast(),
            "is not an address that clients can connect to",
        ),
        (
            earlier.iter().any(|other| other.address == address),
            "is listed twice",
        ),
        (
            earlier.len() == MAX_ADDRESSES,
            "exceeds the limit of 16 addresses",
        ),
        (
            own.contains(&Some(address)),
            "is the address of this node; choose one that no host has",
        ),
        (
            is_in(&file.ipam_pool) || is_in(&file.mesh_pool),
            "is in ipam_pool or mesh_pool",
        ),
        (
            !is_served(&file.http_addr) || !is_served(&file.https_addr),
            "needs http_addr and https_addr on all addresses, such as [::]:80",
        ),
        (
            entry
                .interface
                .iter()
                .any(|name| !(1..=15).contains(&name.len())),
            "needs an interface name of 1 to 15 characters",
        ),
        (
            !entry.command.iter().all(has_program),
            "needs a command that begins with the absolute path of a program",
        ),
    ];
    problems
        .into_iter()
        .find_map(|(applies, problem)| applies.then_some(problem))
}
