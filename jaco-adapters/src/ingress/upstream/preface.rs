//! A stream to an upstream that detects whether the upstream supports HTTP/2.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use hyper::rt::{Read, ReadBufCursor, Write};
use hyper_util::rt::TokioIo;
use jaco_core::ingress::protocol::begins_http2;
use tokio::io::{AsyncRead, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::oneshot;

/// Size of an HTTP/2 frame header, in bytes.
const FRAME_HEAD: usize = 9;

/// A stream that signals success if its first bytes are a SETTINGS frame, and fails otherwise.
pub(super) struct PrefaceCheck {
    stream: TokioIo<TcpStream>,
    head: [u8; FRAME_HEAD],
    /// Number of header bytes read so far.
    read: usize,
    confirmed: Option<oneshot::Sender<()>>,
}

impl PrefaceCheck {
    pub(super) fn new(stream: TcpStream, confirmed: oneshot::Sender<()>) -> Self {
        Self {
            stream: TokioIo::new(stream),
            head: [0; FRAME_HEAD],
            read: 0,
            confirmed: Some(confirmed),
        }
    }

    /// Reads more of the first frame header, and checks it once it is complete.
    fn check(
        &mut self,
        cx: &mut Context<'_>,
        buffer: &mut ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        let end = FRAME_HEAD.min(self.read + buffer.remaining());
        let mut bytes = ReadBuf::new(&mut self.head[self.read..end]);
        ready!(Pin::new(self.stream.inner_mut()).poll_read(cx, &mut bytes))?;
        let new = bytes.filled().len();
        buffer.put_slice(&self.head[self.read..self.read + new]);
        self.read += new;
        if self.read == FRAME_HEAD
            && let Some(confirmed) = self.confirmed.take()
        {
            if !begins_http2(self.head) {
                let error = io::Error::new(io::ErrorKind::InvalidData, "not HTTP/2");
                return Poll::Ready(Err(error));
            }
            let _ = confirmed.send(());
        }
        Poll::Ready(Ok(()))
    }
}

impl Read for PrefaceCheck {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        mut buffer: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        if self.confirmed.is_some() {
            return self.check(cx, &mut buffer);
        }
        Pin::new(&mut self.stream).poll_read(cx, buffer)
    }
}

impl Write for PrefaceCheck {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, bytes)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
