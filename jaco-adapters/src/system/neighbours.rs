//! Probes for an address on a link, and announces it: with ARP (RFC 5227), or with neighbour
//! discovery (RFC 4861).

use std::io::{self, Read};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::os::fd::AsRawFd;
use std::time::Duration;

use etherparse::PacketBuilder;
use nix::ifaddrs::getifaddrs;
use nix::sys::socket::{LinkAddr, MsgFlags, bind, sendto};
use socket2::{Domain, Protocol, Socket, Type};

const PROBES: usize = 3;
const PROBE_WAIT: Duration = Duration::from_millis(100);
/// The frames that are read after each probe, so that a busy link cannot prolong it.
const MAX_FRAMES: usize = 1_000;
const HOP_LIMIT: u8 = 255;
const ADVERTISEMENT: u8 = 136;

/// Announces that `address` is at the interface `index`.
pub(crate) fn announce(index: u32, address: IpAddr) -> io::Result<()> {
    let (link, hardware) = ethernet(index)?;
    let frame = match address {
        IpAddr::V4(address) => arp_request(hardware, address, address),
        IpAddr::V6(address) => advertisement(hardware, address)?,
    };

    let socket = Socket::new(Domain::PACKET, Type::RAW, None)?;
    sendto(socket.as_raw_fd(), &frame, &link, MsgFlags::MSG_DONTWAIT)?;
    Ok(())
}

/// Returns the hardware address of a neighbour of the interface `index` that has `address`.
pub(crate) async fn probe(index: u32, address: IpAddr) -> io::Result<Option<String>> {
    let (link, hardware) = ethernet(index)?;
    let question = match address {
        IpAddr::V4(address) => arp_request(hardware, Ipv4Addr::UNSPECIFIED, address),
        IpAddr::V6(address) => solicitation(hardware, address)?,
    };

    // The socket receives frames of the question's type, which it takes in network byte order.
    let ether_type = i32::from(u16::from_ne_bytes([question[12], question[13]]));
    let mut socket = Socket::new(Domain::PACKET, Type::RAW, Some(Protocol::from(ether_type)))?;
    socket.set_nonblocking(true)?;
    bind(socket.as_raw_fd(), &link)?;

    let mut frame = [0_u8; 128];
    for _ in 0..PROBES {
        socket.send(&question)?;
        tokio::time::sleep(PROBE_WAIT).await;

        for _ in 0..MAX_FRAMES {
            let Ok(length) = socket.read(&mut frame) else {
                break;
            };
            let sender = &frame[6..12];
            if claims(&frame[..length], address) && sender != hardware.as_slice() {
                let bytes = Vec::from_iter(sender.iter().map(|byte| format!("{byte:02x}")));
                return Ok(Some(bytes.join(":")));
            }
        }
    }
    Ok(None)
}

/// Returns true for an ARP frame from `address`, or an advertisement of it.
fn claims(frame: &[u8], address: IpAddr) -> bool {
    const ICMPV6: u8 = 58;

    let has = |at: usize, bytes: &[u8]| frame.get(at..at + bytes.len()) == Some(bytes);
    match address {
        IpAddr::V4(address) => has(28, &address.octets()),
        IpAddr::V6(address) => {
            has(20, &[ICMPV6]) && has(54, &[ADVERTISEMENT]) && has(62, &address.octets())
        }
    }
}

fn ethernet(index: u32) -> io::Result<(LinkAddr, [u8; 6])> {
    getifaddrs()?
        .filter_map(|interface| interface.address?.as_link_addr().copied())
        .find(|link| link.ifindex() == index as usize && link.halen() == 6)
        .and_then(|link| Some((link, link.addr()?)))
        .ok_or_else(|| io::Error::other("the interface has no Ethernet address"))
}

fn arp_request(hardware: [u8; 6], sender: Ipv4Addr, target: Ipv4Addr) -> Vec<u8> {
    const BROADCAST: &[u8] = &[0xff; 6];
    const ARP: &[u8] = &[0x08, 0x06];
    /// Ethernet, IPv4, the lengths of their addresses, and the operation.
    const REQUEST: &[u8] = &[0, 1, 0x08, 0, 6, 4, 0, 1];

    let (sender, target) = (sender.octets(), target.octets());
    [
        BROADCAST, &hardware, ARP, REQUEST, &hardware, &sender, &[0; 6], &target,
    ]
    .concat()
}

fn advertisement(hardware: [u8; 6], address: Ipv6Addr) -> io::Result<Vec<u8>> {
    const ALL_NODES: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1);
    const ALL_NODES_HARDWARE: [u8; 6] = [0x33, 0x33, 0, 0, 0, 1];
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

fn solicitation(hardware: [u8; 6], address: Ipv6Addr) -> io::Result<Vec<u8>> {
    const SOLICITATION: u8 = 135;

    // The owner listens to a group that is named after the last three bytes of the address.
    let [.., high, middle, low] = address.octets();
    let mut group = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 1, 0xff00, 0).octets();
    group[13..].copy_from_slice(&[high, middle, low]);

    let mut frame = Vec::new();
    PacketBuilder::ethernet2(hardware, [0x33, 0x33, 0xff, high, middle, low])
        .ipv6(Ipv6Addr::UNSPECIFIED.octets(), group, HOP_LIMIT)
        .icmpv6_raw(SOLICITATION, 0, [0; 4])
        .write(&mut frame, &address.octets())
        .map_err(io::Error::other)?;
    Ok(frame)
}
