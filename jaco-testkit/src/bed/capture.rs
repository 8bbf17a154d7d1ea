//! Packet capture in a network namespace.

use std::net::{Ipv4Addr, SocketAddrV4};
use std::os::fd::{AsRawFd, OwnedFd};

use anyhow::{Context, Result, bail};
use nix::errno::Errno;
use nix::sys::socket::{
    AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, recv, setsockopt, socket, sockopt,
};

use super::namespace::Namespace;

/// The size of the socket buffer. A test reads the capture only at its end.
const BUFFER: usize = 64 << 20;
/// The maximum size of a frame, even with offloading.
const MAX_PACKET_BYTES: usize = 1 << 17;

/// A capture of all frames on all interfaces of a namespace.
#[derive(Debug)]
pub struct Capture(OwnedFd);

/// A captured IPv4 packet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Packet {
    /// The IP protocol: 6 for TCP, 17 for UDP. For other protocols, the ports are 0.
    pub protocol: u8,
    pub source: SocketAddrV4,
    pub destination: SocketAddrV4,
    /// The bytes after the IP header.
    pub body: Vec<u8>,
}

impl Capture {
    /// Starts capturing in a namespace.
    pub fn start(namespace: &Namespace) -> Result<Self> {
        let open = || {
            let flags = SockFlag::SOCK_NONBLOCK | SockFlag::SOCK_CLOEXEC;
            let (family, kind) = (AddressFamily::Packet, SockType::Raw);
            socket(family, kind, flags, SockProtocol::EthAll)
        };
        let socket = namespace
            .enter(open)?
            .context("cannot open a packet socket")?;
        setsockopt(&socket, sockopt::RcvBufForce, &BUFFER)?;
        Ok(Self(socket))
    }

    /// Ends the capture and returns its frames.
    pub fn frames(self) -> Result<Vec<Vec<u8>>> {
        let mut frames = Vec::new();
        let mut buffer = vec![0; MAX_PACKET_BYTES];
        loop {
            match recv(self.0.as_raw_fd(), &mut buffer, MsgFlags::empty()) {
                Ok(length) => frames.push(buffer[..length].to_vec()),
                Err(Errno::EAGAIN) => return Ok(frames),
                Err(error) => bail!("cannot read frames: {error}"),
            }
        }
    }
}

impl Packet {
    /// Parses the IPv4 packet in an Ethernet frame, if it has one.
    pub fn of(frame: &[u8]) -> Option<Self> {
        let ip = frame.get(14..)?;
        if frame[12..14] != [8, 0] || ip.len() < 20 {
            return None;
        }
        let body = ip.get(usize::from(ip[0] & 15) * 4..)?;
        let ends = |at: usize| -> [u8; 4] { [ip[at], ip[at + 1], ip[at + 2], ip[at + 3]] };
        let port = |at: usize| match (ip[9], body.get(at..at + 2)) {
            (6 | 17, Some(port)) => u16::from_be_bytes([port[0], port[1]]),
            _ => 0,
        };
        Some(Self {
            protocol: ip[9],
            source: SocketAddrV4::new(Ipv4Addr::from(ends(12)), port(0)),
            destination: SocketAddrV4::new(Ipv4Addr::from(ends(16)), port(2)),
            body: body.to_vec(),
        })
    }
}
