//! An HTTP/1.1 connection to an upstream.
//!
//! The connection has no task of its own. The request that uses it also drives it, so that a
//! request wakes one task instead of two.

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

/// The state of hyper's connection future, which performs the reads and writes.
enum Http1Driver {
    Running(Connection<UpstreamStream, RequestBody>),
    /// The future has finished. Its stream is kept for a possible tunnel.
    Ended(Connection<UpstreamStream, RequestBody>),
    Dropped,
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
            // A proxy must remove such spaces instead of rejecting the response (RFC 9112, 5.1).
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

    /// Performs pending reads and writes. Errors surface through the response or its body.
    fn drive(&mut self, cx: &Context<'_>) {
        self.driver.poll(self.waker.context_for(cx));
    }

    /// Returns true if the connection appears ready for another request.
    pub(super) fn is_idle(&mut self) -> bool {
        let cx = self.waker.detached_context();
        if !self.sender.is_ready() {
            // Poll again after the last frame, so that the connection notices that the exchange has
            // ended.
            self.driver.poll(cx);
        }
        matches!(self.driver, Http1Driver::Running(_)) && self.sender.is_ready()
    }

    /// Sends a request and waits for the head of the response. Returns `None` if `is_overdue`
    /// becomes ready first.
    pub(crate) async fn send(
        &mut self,
        request: Request<RequestBody>,
        mut is_overdue: impl FnMut(&mut Context<'_>) -> Poll<()>,
    ) -> Option<Result<Response<Incoming>, TrySendError<Request<RequestBody>>>> {
        let sender = &mut self.sender;
        let mut response = pin!(
            self.waker
                .without_waking(|| sender.try_send_request(request))
        );
        poll_fn(|cx| {
            self.drive(cx);
            // The response arrives only while the connection is driven, so it needs no waker.
            let mut noop = Context::from_waker(Waker::noop());
            let mut polled = response.as_mut().poll(&mut noop);
            if polled.is_pending() && matches!(self.driver, Http1Driver::Ended(_)) {
                // The connection closed before it accepted the request. Dropping the driver returns
                // the request.
                self.driver = Http1Driver::Dropped;
                polled = response.as_mut().poll(&mut noop);
            }
            match polled {
                Poll::Ready(response) => Poll::Ready(Some(response)),
                Poll::Pending => is_overdue(cx).map(|()| None),
            }
        })
        .await
    }

    /// Polls the next frame of a response body.
    pub(super) fn poll_frame(
        &mut self,
        body: &mut Incoming,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
        // The first poll signals to the connection that the body can accept a frame.
        let ready = self
            .waker
            .without_waking(|| Pin::new(&mut *body).poll_frame(cx));
        if ready.is_ready() {
            return ready;
        }
        self.drive(cx);
        self.waker.without_waking(|| Pin::new(body).poll_frame(cx))
    }

    /// Recovers the stream after `101 Switching Protocols`, along with any bytes read past the
    /// head.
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
            && let Self::Running(connection) = std::mem::replace(self, Self::Dropped)
        {
            *self = Self::Ended(connection);
        }
    }
}
