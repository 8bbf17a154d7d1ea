//! Creates listening sockets, one per worker for each address.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use nix::sys::socket::{setsockopt, sockopt};
use socket2::{Domain, Protocol, Socket, TcpKeepalive, Type};

use super::kind::ListenerKind;

const BACKLOG: i32 = 4096;
const KEEPALIVE: Duration = Duration::from_secs(60);

/// Opens one socket per worker on the same address. With `SO_REUSEPORT`, the kernel distributes
/// connections among them.
pub(crate) fn bind(
    kind: ListenerKind,
    address: SocketAddr,
    workers: usize,
) -> io::Result<Vec<Socket>> {
    let socket = match kind {
        ListenerKind::Udp { .. } => datagram,
        _ => stream,
    };
    // Another process of this user, such as a second daemon, could silently share the port and take
    // some of the connections. Binding once without `SO_REUSEPORT` detects that.
    let probe = socket(address, false)?;
    let address = self::address(&probe)?;
    // A child that another thread has just forked keeps the probe open until it calls `exec`.
    probe.set_reuse_port(true)?;
    drop(probe);
    (0..workers).map(|_| socket(address, true)).collect()
}

/// Returns the addresses to bind for a listener. The IPv6 wildcard also includes the IPv4 wildcard,
/// and becomes just that if the kernel has no IPv6.
pub(crate) fn addresses(of: SocketAddr) -> Vec<SocketAddr> {
    if of.is_ipv4() || !of.ip().is_unspecified() {
        return vec![of];
    }
    let v4 = SocketAddr::from((Ipv4Addr::UNSPECIFIED, of.port()));
    match Socket::new(Domain::IPV6, Type::STREAM, None) {
        Ok(_) => vec![v4, of],
        Err(_) => vec![v4],
    }
}

/// Returns the address that a socket is bound to.
pub(crate) fn address(socket: &Socket) -> io::Result<SocketAddr> {
    let address = socket.local_addr()?.as_socket();
    address.ok_or_else(|| io::Error::other("the listener has no IP address"))
}

/// Returns true if `socket` is bound to `expected`.
pub(crate) fn is_at(socket: &Socket, expected: SocketAddr) -> bool {
    address(socket).is_ok_and(|address| address == expected)
}

fn datagram(address: SocketAddr, is_shared: bool) -> io::Result<Socket> {
    let domain = Domain::for_address(address);
    let socket = Socket::new(domain, Type::DGRAM, Some(Protocol::UDP))?;
    socket.set_reuse_port(is_shared)?;
    socket.set_nonblocking(true)?;
    // Record each datagram's destination, because responses must come from the address that the
    // client used.
    match address {
        SocketAddr::V4(_) => setsockopt(&socket, sockopt::Ipv4PacketInfo, &true)?,
        SocketAddr::V6(_) => {
            socket.set_only_v6(true)?;
            setsockopt(&socket, sockopt::Ipv6RecvPacketInfo, &true)?;
        }
    }
    socket.bind(&address.into())?;
    Ok(socket)
}

fn stream(address: SocketAddr, is_shared: bool) -> io::Result<Socket> {
    let domain = Domain::for_address(address);
    let socket = Socket::new(domain, Type::STREAM, Some(Protocol::TCP))?;
    if address.is_ipv6() {
        // IPv4 has its own socket, so that client addresses are not IPv4-mapped.
        socket.set_only_v6(true)?;
    }
    socket.set_reuse_address(true)?;
    socket.set_reuse_port(is_shared)?;
    // Accepted sockets inherit these two options, which saves system calls on each connection.
    socket.set_tcp_nodelay(true)?;
    socket.set_tcp_keepalive(&TcpKeepalive::new().with_time(KEEPALIVE))?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    Ok(socket)
}
