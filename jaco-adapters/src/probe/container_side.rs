//! Sends packets on behalf of a local container. They enter through the container's bridge, so they
//! pass the same filters as the container's own packets.
//!
//! A TAP device on the bridge sends the packets. The replies go to the container, which ignores
//! them, and a packet socket captures them on the way.

use std::io;
use std::net::Ipv4Addr;

use etherparse::{EtherType, Ethernet2Header};
use jaco_core::network::checks::PROBE_ATTEMPTS;
use jaco_core::ports::HostError;
use rtnetlink::LinkUnspec;
use rtnetlink::packet_route::link::{LinkAttribute, LinkMessage};
use socket2::{Domain, Protocol, SockFilter, Socket, Type};
use tun_rs::{DeviceBuilder, Layer, SyncDevice};

use super::attempt::{answer, probe_error};
use crate::transport::links::{Links, failed};

/// A locally administered hardware address, which no real device has.
const SOURCE: [u8; 6] = [0x02, 0x6a, 0x61, 0x63, 0x6f, 0x01];

pub(super) struct ContainerSide {
    device: SyncDevice,
    answers: Socket,
    header: [u8; Ethernet2Header::LEN],
}

impl ContainerSide {
    /// Prepares to send packets from the container address `from` on `bridge` to `to`.
    pub(super) async fn open(
        bridge: &str,
        from: Ipv4Addr,
        to: Ipv4Addr,
    ) -> Result<Self, HostError> {
        let convert = |error: io::Error| probe_error(&error);
        let links = Links::open()?;
        let bridge = links.link(bridge).await?;
        let destination = hardware_address(&bridge);
        let header = Ethernet2Header {
            source: SOURCE,
            destination: destination.ok_or_else(|| convert(io::ErrorKind::NotFound.into()))?,
            ether_type: EtherType::IPV4,
        };
        let answers = answers(to, from).map_err(convert)?;
        let device = DeviceBuilder::new().layer(Layer::L2).enable(false);
        let device = device.build_sync();
        // Some kernels do not support TAP devices.
        let device = device.map_err(|error| HostError::Unavailable(error.to_string()))?;
        let own = device.if_index().map_err(convert)?;
        let port = LinkUnspec::new_with_index(own)
            .controller(bridge.header.index)
            .up();
        let joined = links.handle.link().set(port.build()).execute().await;
        joined.map_err(|error| failed(&error))?;
        Ok(Self {
            device,
            answers,
            header: header.to_bytes(),
        })
    }

    /// Sends an IPv4 packet repeatedly until a reply arrives that `read` accepts.
    ///
    /// # Errors
    ///
    /// Fails if no reply arrives in time.
    pub(super) async fn ask<T: Send + 'static>(
        self,
        packet: Vec<u8>,
        read: impl Fn(&[u8]) -> Option<T> + Send + 'static,
    ) -> Result<T, HostError> {
        let asked = tokio::task::spawn_blocking(move || {
            let frame = [&self.header[..], &packet].concat();
            for _ in 0..PROBE_ATTEMPTS {
                self.device.send(&frame)?;
                if let Some(answer) = answer(&self.answers, &read)? {
                    return Ok(answer);
                }
            }
            Err(io::ErrorKind::TimedOut.into())
        });
        let done = asked.await.map_err(io::Error::other).flatten();
        done.map_err(|error| probe_error(&error))
    }
}

/// Opens a socket that captures the packets from `from` to `to` that pass through this host.
fn answers(from: Ipv4Addr, to: Ipv4Addr) -> io::Result<Socket> {
    /// Offsets of the source and destination addresses in an IPv4 header.
    const SOURCE: u32 = 12;
    const DESTINATION: u32 = 16;
    /// BPF opcodes: load a word, compare it and return the number of bytes to capture.
    const LOAD: u16 = 0x20;
    const EQUAL: u16 = 0x15;
    const TAKE: u16 = 0x06;
    // A socket bound to a single protocol would not see packets that this host sends.
    let every = i32::from((nix::libc::ETH_P_ALL as u16).to_be());
    let socket = Socket::new(Domain::PACKET, Type::DGRAM, Some(Protocol::from(every)))?;
    socket.attach_filter(&[
        SockFilter::new(LOAD, 0, 0, DESTINATION),
        SockFilter::new(EQUAL, 0, 3, to.to_bits()),
        SockFilter::new(LOAD, 0, 0, SOURCE),
        SockFilter::new(EQUAL, 0, 1, from.to_bits()),
        SockFilter::new(TAKE, 0, 0, u32::MAX),
        SockFilter::new(TAKE, 0, 0, 0),
    ])?;
    Ok(socket)
}

fn hardware_address(link: &LinkMessage) -> Option<[u8; 6]> {
    let mut attributes = link.attributes.iter();
    attributes.find_map(|attribute| match attribute {
        LinkAttribute::Address(address) => address.as_slice().try_into().ok(),
        _ => None,
    })
}
