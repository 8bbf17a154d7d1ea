//! One HTTP/1.1 connection to an upstream.
//!
//! It has no task of its own: whoever uses it drives it, together with the request, so that a
//! request wakes one task and not two.

use std::future::{Future, poll_fn};
use std::io;
use std::net::SocketAddrV4;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use hyper::body::{Body as _, Frame, Incoming};
use hyper::client::conn::TrySendError;
use hyper::client::conn::http1::{Builder, Connection, SendRequest};
use hyper::{Request, Response};
use tokio::net::TcpStream;

use super::dial;
use super::request_body::RequestBody;
use super::stream::UpstreamStream;
use super::waker::ConnectionWaker;
use crate::ingress::limits::{IngressLimits, MAX_HEADERS};

pub(crate) struct Http1 {
    sender: SendRequest<RequestBody>,
    driver: Http1Driver,
    waker: ConnectionWaker,
}

/// hyper's future that reads and writes.
enum Http1Driver {
    Running(Connection<UpstreamStream, RequestBody>),
    /// Finished. The stream is left, for a tunnel.
    Ended(Connection<UpstreamStream, RequestBody>),
    Gone,
}

impl Http1 {
    pub(crate) async fn connect(
        address: SocketAddrV4,
        limits: &IngressLimits,
    ) -> io::Result<Box<Self>> {
        let stream = UpstreamStream::new(dial(address, limits.connect).await?);
        let handshake = Builder::new()
            .max_header_size(limits.header_size)
            .max_headers(MAX_HEADERS)
            // A proxy removes them (RFC 9112, 5.1).
            .allow_spaces_after_header_name_in_responses(true)
            .handshake(stream)
            .await;
        let (sender, connection) = handshake.map_err(io::Error::other)?;
        Ok(Box::new(Self {
            sender,
            driver: Http1Driver::Running(connection),
            waker: ConnectionWaker::new(),
        }))
    }

    /// Reads and writes. Errors are reported to whoever waits for the response or its body.
    fn drive(&mut self, cx: &Context<'_>) {
        self.driver.poll(self.waker.context_for(cx));
    }

    /// True if another request may be sent, as far as is known.
    pub(super) fn is_idle(&mut self) -> bool {
        let cx = self.waker.detached_context();
        if !self.sender.is_ready() {
            // The last frame was read; now the connection can notice that the exchange is over.
            self.driver.poll(cx);
        }
        matches!(self.driver, Http1Driver::Running(_)) && self.sender.is_ready()
    }

    /// Sends a request and waits for the head of the response. None if `is_overdue` is ready
    /// first.
    pub(crate) async fn send(
        &mut self,
        request: Request<RequestBody>,
        mut is_overdue: impl FnMut(&mut Context<'_>) -> Poll<()>,
    ) -> Option<Result<Response<Incoming>, TrySendError<Request<RequestBody>>>> {
        let sender = &mut self.sender;
        let mut response = pin!(self.waker.muted(|| sender.try_send_request(request)));
        poll_fn(|cx| {
            self.drive(cx);
            // The response comes while the connection is driven, so it need not wake the task.
            let mut noop = Context::from_waker(Waker::noop());
            let mut polled = response.as_mut().poll(&mut noop);
            if polled.is_pending() && matches!(self.driver, Http1Driver::Ended(_)) {
                // Closed before it took the request, which comes back when the driver is gone.
                self.driver = Http1Driver::Gone;
                polled = response.as_mut().poll(&mut noop);
            }
            match polled {
                Poll::Ready(response) => Poll::Ready(Some(response)),
                Poll::Pending => is_overdue(cx).map(|()| None),
            }
        })
        .await
    }

    /// The next frame of a response's body.
    pub(super) fn poll_frame(
        &mut self,
        body: &mut Incoming,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
        // The first poll tells the connection that there is room for a frame.
        let ready = self.waker.muted(|| Pin::new(&mut *body).poll_frame(cx));
        if ready.is_ready() {
            return ready;
        }
        self.drive(cx);
        self.waker.muted(|| Pin::new(body).poll_frame(cx))
    }

    /// Takes the stream back after `101 Switching Protocols`, with what was read beyond.
    pub(crate) async fn into_stream(mut self: Box<Self>) -> Option<(TcpStream, Bytes)> {
        poll_fn(|cx| {
            self.drive(cx);
            match self.driver {
                Http1Driver::Running(_) => Poll::Pending,
                _ => Poll::Ready(()),
            }
        })
        .await;
        let Http1Driver::Ended(connection) = self.driver else {
            return None;
        };
        let parts = connection.into_parts();
        Some((parts.io.into_inner(), parts.read_buf))
    }
}

impl Http1Driver {
    fn poll(&mut self, mut cx: Context<'_>) {
        let Self::Running(connection) = self else {
            return;
        };
        if Pin::new(connection).poll(&mut cx).is_ready()
            && let Self::Running(connection) = std::mem::replace(self, Self::Gone)
        {
            *self = Self::Ended(connection);
        }
    }
}
