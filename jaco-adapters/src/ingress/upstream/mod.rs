//! Connections to replicas: pooled HTTP/1.1 and multiplexed HTTP/2.

pub(super) mod h2c;
pub(super) mod http1;
pub(super) mod pool;
mod preface;
pub(super) mod request_body;
pub(super) mod request_head;
pub(super) mod stream;

use std::io;
use std::net::{SocketAddr, SocketAddrV4};
use std::time::Duration;

use tokio::net::TcpStream;

/// A failure to read a body.
pub(super) type BodyError = Box<dyn std::error::Error + Send + Sync>;

/// Connects within `timeout`, with Nagle's algorithm off.
pub(super) async fn dial(address: SocketAddrV4, timeout: Duration) -> io::Result<TcpStream> {
    let connect = TcpStream::connect(SocketAddr::V4(address));
    let stream = tokio::time::timeout(timeout, connect).await??;
    stream.set_nodelay(true)?;
    Ok(stream)
}
