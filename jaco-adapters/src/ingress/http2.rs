//! Settings of HTTP/2 connections to clients and upstreams.

use std::future::Future;
use std::time::Duration;

use hyper::rt::Executor;

/// The ALPN identifier of HTTP/2.
pub(crate) const ALPN: &[u8] = b"h2";
/// A peer that does not answer a ping within this time is considered dead.
pub(crate) const PING_TIMEOUT: Duration = Duration::from_secs(20);
/// Flow-control windows of a stream and of a connection, in bytes.
pub(crate) const STREAM_WINDOW: u32 = 256 * 1024;
pub(crate) const CONNECTION_WINDOW: u32 = 1024 * 1024;
/// Maximum number of bytes buffered per stream while the peer is not reading.
pub(crate) const SEND_BUFFER: usize = 128 * 1024;

/// An executor that runs hyper's tasks on the worker's own thread.
#[derive(Clone, Copy)]
pub(crate) struct LocalExecutor;

impl<F: Future + 'static> Executor<F> for LocalExecutor {
    fn execute(&self, future: F) {
        tokio::task::spawn_local(async move { drop(future.await) });
    }
}
