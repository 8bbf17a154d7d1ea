//! A client's byte stream as hyper reads and writes it: checked for ambiguous requests, and
//! watched for slowness.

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

/// No head may contain a zero byte: hyper answers 400 when it reads this in place of an ambiguous
/// request, after the responses to earlier requests.
const INVALID_HEAD: &[u8] = b"\0\r\n\r\n";
/// How long the bytes of a closed client are still read.
const LINGER_TIMEOUT: Duration = Duration::from_secs(2);
/// Bytes of a client's next request that are read before the response to the last one has ended.
const MAX_READ_AHEAD: usize = 4096;

pub(super) struct ClientStream<S> {
    stream: S,
    framing: Framing,
    is_refused: bool,
    /// Checked bytes that hyper has had no room for.
    checked: Bytes,
    /// What was read while checking whether the client is still there.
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

    /// The stream, and what was read ahead.
    pub(super) fn into_inner(self) -> (S, impl Buf) {
        (self.stream, self.checked.chain(self.ahead))
    }

    /// Reads and discards for a moment if the client is still sending. Closing a socket with unread
    /// bytes resets it, and the client would lose the response that says why.
    pub(super) async fn linger(mut self) {
        if !self.is_refused && !self.framing.in_body() {
            return;
        }
        let mut bytes = vec![0; 16 * 1024];
        let ended = async { while let Ok(1..) = self.stream.read(&mut bytes).await {} };
        let _ = tokio::time::timeout(LINGER_TIMEOUT, ended).await;
    }

    /// Whether a client that waits for a response has closed the connection. hyper can check this
    /// as well, but needs a buffer for each connection.
    fn has_left(&mut self, cx: &mut TaskContext<'_>) -> bool {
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

    /// Passes bytes to hyper, up to an ambiguous head.
    fn pass(&mut self, bytes: &[u8], room: &mut ReadBufCursor<'_>) {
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
            // An empty read would mean that the client has closed the connection.
            put_invalid_head(room);
        } else if let Some(encoded) = encoded {
            self.checked = encoded;
            self.put_checked(room);
        } else {
            room.put_slice(bytes);
        }
    }

    fn put_checked(&mut self, room: &mut ReadBufCursor<'_>) {
        let length = self.checked.len().min(room.remaining());
        room.put_slice(&self.checked.split_to(length));
    }

    fn wrote(&self, wrote: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        match wrote {
            Poll::Ready(_) => self.activity.sent(),
            Poll::Pending => self.activity.stalled(),
        }
        wrote
    }
}

fn put_invalid_head(room: &mut ReadBufCursor<'_>) {
    room.put_slice(&INVALID_HEAD[..INVALID_HEAD.len().min(room.remaining())]);
}

impl<S: Io> Read for ClientStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut TaskContext<'_>,
        mut room: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        if !self.checked.is_empty() {
            self.put_checked(&mut room);
            return Poll::Ready(Ok(()));
        }
        if self.is_refused {
            put_invalid_head(&mut room);
            return Poll::Ready(Ok(()));
        }
        let this = &mut *self;
        if !this.ahead.is_empty() {
            let length = this.ahead.len().min(room.remaining());
            let bytes = this.ahead.split_to(length);
            this.pass(&bytes, &mut room);
            this.activity.received(this.framing.in_head());
            return Poll::Ready(Ok(()));
        }
        let context = Rc::clone(&this.context);
        let mut buffer = context.read_buffer.borrow_mut();
        let size = buffer.len().min(room.remaining());
        let mut bytes = ReadBuf::new(&mut buffer[..size]);
        match Pin::new(&mut this.stream).poll_read(cx, &mut bytes) {
            Poll::Ready(Ok(())) => {
                this.pass(bytes.filled(), &mut room);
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

    /// hyper flushes last whenever it has done what it can, so this is where to check whether the
    /// client has left.
    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut TaskContext<'_>) -> Poll<io::Result<()>> {
        if self.has_left(cx) {
            return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
        }
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut TaskContext<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
