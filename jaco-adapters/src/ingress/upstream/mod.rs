//! Connections to replicas: pooled HTTP/1.1 and multiplexed HTTP/2.

pub(super) mod h2c;
pub(super) mod http1;
pub(super) mod pool;
mod preface;
pub(super) mod request_body;
pub(super) mod request_head;
pub(super) mod stream;

use std::io;
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::time::Duration;

use nix::sys::socket::{setsockopt, sockopt};
use socket2::{SockRef, TcpKeepalive};
use tokio::net::{TcpSocket, TcpStream};

/// A replica that dies while it is cut off from this node cannot reset its connections, and a
/// client that waits for a reply sends nothing. A probe draws that reset, or times out.
const PROBES: TcpKeepalive = TcpKeepalive::new()
    .with_time(Duration::from_secs(10))
    .with_interval(Duration::from_secs(10))
    .with_retries(9);

/// A failure to read a body.
pub(super) type BodyError = Box<dyn std::error::Error + Send + Sync>;

/// Connects within `timeout`, with Nagle's algorithm off.
pub(super) async fn dial(address: SocketAddrV4, timeout: Duration) -> io::Result<TcpStream> {
    dial_from(None, address, timeout).await
}

/// Connects like [`dial`], from one of this host's addresses.
pub(super) async fn dial_from(
    source: Option<Ipv4Addr>,
    address: SocketAddrV4,
    timeout: Duration,
) -> io::Result<TcpStream> {
    let socket = TcpSocket::new_v4()?;
    if let Some(source) = source {
        // Otherwise, all replicas together would share one range of source ports.
        setsockopt(&socket, sockopt::IpBindAddressNoPort, &true)?;
        socket.bind((source, 0).into())?;
    }

    let connect = socket.connect(SocketAddr::V4(address));
    let stream = tokio::time::timeout(timeout, connect).await??;
    stream.set_nodelay(true)?;
    SockRef::from(&stream).set_tcp_keepalive(&PROBES)?;
    Ok(stream)
}
