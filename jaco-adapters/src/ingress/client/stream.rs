//! Adapts a client's stream to hyper, rejecting ambiguous requests and tracking stalls.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context as TaskContext, Poll};
use std::time::Duration;

use bytes::{Buf, Bytes};
use hyper::rt::{Read, ReadBufCursor, Write};
use tokio::io::{AsyncReadExt, ReadBuf};

use super::framing::{Ambiguous, Framing};
use crate::ingress::context::WorkerContext;
use crate::ingress::io::{Io, write_slices};
use crate::ingress::request::activity::Activity;

/// Bytes passed to hyper in place of an ambiguous request. A zero byte is invalid in a head, so
/// hyper responds with 400 after the responses to earlier requests.
const INVALID_HEAD: &[u8] = b"\0\r\n\r\n";
/// Maximum time to keep reading from a client before closing its connection.
const LINGER_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum number of bytes of the next request that are read before the current response has ended.
const MAX_READ_AHEAD: usize = 4096;

pub(super) struct ClientStream<S> {
    stream: S,
    framing: Framing,
    is_refused: bool,
    /// Scanned bytes that did not fit in hyper's buffer.
    checked: Bytes,
    /// Bytes that were read while checking whether the client is still connected.
    ahead: Bytes,
    context: Rc<WorkerContext>,
    activity: Rc<Activity>,
}

impl<S: Io> ClientStream<S> {
    pub(super) fn new(stream: S, context: Rc<WorkerContext>, activity: Rc<Activity>) -> Self {
        Self {
            stream,
            framing: Framing::default(),
            is_refused: false,
            checked: Bytes::new(),
            ahead: Bytes::new(),
            context,
            activity,
        }
    }

    /// Returns the stream and any bytes that were read ahead.
    pub(super) fn into_inner(self) -> (S, impl Buf) {
        (self.stream, self.checked.chain(self.ahead))
    }

    /// Briefly discards input if the client is still sending. Closing a socket with unread bytes
    /// resets it, and the client would lose the error response.
    pub(super) async fn linger(mut self) {
        if !self.is_refused && !self.framing.in_body() {
            return;
        }
        let mut bytes = vec![0; 16 * 1024];
        let ended = async { while let Ok(1..) = self.stream.read(&mut bytes).await {} };
        let _ = tokio::time::timeout(LINGER_TIMEOUT, ended).await;
    }

    /// Returns true if a client that is waiting for a response has disconnected. hyper could check
    /// this too, but would need a buffer for each connection.
    fn has_disconnected(&mut self, cx: &mut TaskContext<'_>) -> bool {
        let is_waiting = self.activity.awaits_response() && !self.framing.in_body();
        if !is_waiting || self.is_refused || !self.ahead.is_empty() {
            return false;
        }
        let mut buffer = self.context.read_buffer.borrow_mut();
        let mut bytes = ReadBuf::new(&mut buffer[..MAX_READ_AHEAD]);
        match Pin::new(&mut self.stream).poll_read(cx, &mut bytes) {
            Poll::Ready(Ok(())) => {
                self.ahead = Bytes::copy_from_slice(bytes.filled());
                self.ahead.is_empty()
            }
            Poll::Ready(Err(_)) => true,
            Poll::Pending => false,
        }
    }

    /// Passes bytes to hyper, stopping at an ambiguous head.
    fn pass(&mut self, bytes: &[u8], output: &mut ReadBufCursor<'_>) {
        let end = match self.framing.scan(bytes) {
            Ok(()) => bytes.len(),
            Err(Ambiguous(at)) => {
                self.is_refused = true;
                at
            }
        };
        let bytes = &bytes[..end];
        let encoded = self.framing.queries.encode(bytes);
        if self.is_refused && bytes.is_empty() {
            // hyper would interpret an empty read as the end of the connection.
            put_invalid_head(output);
        } else if let Some(encoded) = encoded {
            self.checked = encoded;
            self.put_checked(output);
        } else {
            output.put_slice(bytes);
        }
    }

    fn put_checked(&mut self, output: &mut ReadBufCursor<'_>) {
        let length = self.checked.len().min(output.remaining());
        output.put_slice(&self.checked.split_to(length));
    }

    fn wrote(&self, wrote: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        match wrote {
            Poll::Ready(_) => self.activity.sent(),
            Poll::Pending => self.activity.stalled(),
        }
        wrote
    }
}

fn put_invalid_head(output: &mut ReadBufCursor<'_>) {
    output.put_slice(&INVALID_HEAD[..INVALID_HEAD.len().min(output.remaining())]);
}

impl<S: Io> Read for ClientStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut TaskContext<'_>,
        mut output: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        if !self.checked.is_empty() {
            self.put_checked(&mut output);
            return Poll::Ready(Ok(()));
        }
        if self.is_refused {
            put_invalid_head(&mut output);
            return Poll::Ready(Ok(()));
        }
        let this = &mut *self;
        if !this.ahead.is_empty() {
            let length = this.ahead.len().min(output.remaining());
            let bytes = this.ahead.split_to(length);
            this.pass(&bytes, &mut output);
            this.activity.received(this.framing.in_head());
            return Poll::Ready(Ok(()));
        }
        let context = Rc::clone(&this.context);
        let mut buffer = context.read_buffer.borrow_mut();
        let size = buffer.len().min(output.remaining());
        let mut bytes = ReadBuf::new(&mut buffer[..size]);
        match Pin::new(&mut this.stream).poll_read(cx, &mut bytes) {
            Poll::Ready(Ok(())) => {
                this.pass(bytes.filled(), &mut output);
                this.activity.received(this.framing.in_head());
                Poll::Ready(Ok(()))
            }
            Poll::Ready(Err(error)) => Poll::Ready(Err(error)),
            Poll::Pending => {
                if this.framing.in_body() {
                    this.activity.stalled();
                }
                Poll::Pending
            }
        }
    }
}

impl<S: Io> Write for ClientStream<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut TaskContext<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let wrote = Pin::new(&mut self.stream).poll_write(cx, bytes);
        self.wrote(wrote)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut TaskContext<'_>,
        bytes: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let wrote = write_slices(Pin::new(&mut self.stream), cx, bytes);
        self.wrote(wrote)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    /// Also checks whether the client has disconnected, because hyper flushes at the end of every
    /// poll.
    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut TaskContext<'_>) -> Poll<io::Result<()>> {
        if self.has_disconnected(cx) {
            return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
        }
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut TaskContext<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
