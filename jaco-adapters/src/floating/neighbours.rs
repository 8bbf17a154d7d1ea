//! Updates the neighbour caches of a link: an ARP announcement (RFC 5227, section 2.3), or an
//! unsolicited neighbour advertisement (RFC 4861, section 7.2.6).

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::os::fd::AsRawFd;

use etherparse::PacketBuilder;
use nix::ifaddrs::getifaddrs;
use nix::sys::socket::{MsgFlags, sendto};
use socket2::{Domain, Socket, Type};

/// Announces that `address` is at the interface `index`.
pub(super) fn announce(index: u32, address: IpAddr) -> io::Result<()> {
    let (link, hardware) = getifaddrs()?
        .filter_map(|interface| interface.address?.as_link_addr().copied())
        .find(|link| link.ifindex() == index as usize && link.halen() == 6)
        .and_then(|link| Some((link, link.addr()?)))
        .ok_or_else(|| io::Error::other("the interface has no Ethernet address"))?;
    let frame = match address {
        IpAddr::V4(address) => arp_announcement(hardware, address),
        IpAddr::V6(address) => advertisement(hardware, address)?,
    };

    let socket = Socket::new(Domain::PACKET, Type::RAW, None)?;
    sendto(socket.as_raw_fd(), &frame, &link, MsgFlags::MSG_DONTWAIT)?;
    Ok(())
}

fn arp_announcement(hardware: [u8; 6], address: Ipv4Addr) -> Vec<u8> {
    const BROADCAST: &[u8] = &[0xff; 6];
    const ARP: &[u8] = &[0x08, 0x06];
    /// Ethernet, IPv4, the lengths of their addresses, and the operation.
    const REQUEST: &[u8] = &[0, 1, 0x08, 0, 6, 4, 0, 1];

    let address = address.octets();
    [
        BROADCAST, &hardware, ARP, REQUEST, &hardware, &address, &[0; 6], &address,
    ]
    .concat()
}

fn advertisement(hardware: [u8; 6], address: Ipv6Addr) -> io::Result<Vec<u8>> {
    const ALL_NODES: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1);
    const ALL_NODES_HARDWARE: [u8; 6] = [0x33, 0x33, 0, 0, 0, 1];
    const HOP_LIMIT: u8 = 255;
    const ADVERTISEMENT: u8 = 136;
    const OVERRIDE: [u8; 4] = [0x20, 0, 0, 0];
    const TARGET_HARDWARE_OPTION: &[u8] = &[2, 1];

    let body = [&address.octets(), TARGET_HARDWARE_OPTION, &hardware].concat();
    let mut frame = Vec::new();
    PacketBuilder::ethernet2(hardware, ALL_NODES_HARDWARE)
        .ipv6(address.octets(), ALL_NODES.octets(), HOP_LIMIT)
        .icmpv6_raw(ADVERTISEMENT, 0, OVERRIDE)
        .write(&mut frame, &body)
        .map_err(io::Error::other)?;
    Ok(frame)
}
