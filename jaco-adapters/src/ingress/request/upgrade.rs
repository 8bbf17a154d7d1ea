//! Tunnels for connections on which the client and the upstream have switched protocols.

use std::cell::Cell;
use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use bytes::{Buf, Bytes};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, ReadBuf, copy_bidirectional};

use crate::ingress::deadline::DeadlineTimer;
use crate::ingress::io::Io;
use crate::ingress::table::UpstreamUse;
use crate::ingress::upstream::stream::UpstreamStream;

/// The upstream's side of a tunnel, which starts once the client has received `101`.
pub(crate) struct UpgradeTunnel {
    pub(super) upstream: UpstreamStream,
    /// Bytes that the upstream has already sent in the new protocol.
    pub(super) early: Bytes,
    pub(super) upstream_use: UpstreamUse,
    pub(super) idle_timeout: Duration,
}

impl UpgradeTunnel {
    /// Copies bytes in both directions until both sides have closed, or nothing was transferred for
    /// `idle_timeout`. `early` holds the bytes that the client has already sent.
    pub(crate) async fn run(self, mut client: impl Io, mut early: impl Buf) {
        let idle_timeout = self.idle_timeout;
        let last_used = Cell::new(Instant::now());
        let mut upstream = TimedStream {
            stream: self.upstream,
            last_used: &last_used,
        };
        let mut copied = pin!(async {
            upstream.write_all_buf(&mut early).await?;
            upstream.flush().await?;
            client.write_all(&self.early).await?;
            copy_bidirectional(&mut client, &mut upstream).await
        });
        let mut timer = DeadlineTimer::new(idle_timeout);
        poll_fn(|cx| {
            // An error means that one side has disconnected; dropping both streams closes the
            // other.
            if copied.as_mut().poll(cx).is_ready() {
                return Poll::Ready(());
            }
            timer.poll(cx, last_used.get().checked_add(idle_timeout), idle_timeout)
        })
        .await;
        drop(self.upstream_use);
    }
}

/// A stream that records the time of its last read or write.
struct TimedStream<'a> {
    stream: UpstreamStream,
    last_used: &'a Cell<Instant>,
}

impl AsyncRead for TimedStream<'_> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let read = ready!(Pin::new(&mut self.stream).poll_read(cx, buf));
        self.last_used.set(Instant::now());
        Poll::Ready(read)
    }
}

impl AsyncWrite for TimedStream<'_> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = ready!(Pin::new(&mut self.stream).poll_write(cx, buf));
        self.last_used.set(Instant::now());
        Poll::Ready(written)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
