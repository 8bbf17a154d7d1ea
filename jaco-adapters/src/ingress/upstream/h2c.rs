//! Cleartext HTTP/2 to upstreams with prior knowledge, using a few multiplexed connections per
//! upstream.
//!
//! An HTTP/2 server sends its settings before it reads anything. No request is sent on a new
//! connection until they have arrived.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::future::{Future, poll_fn};
use std::io;
use std::net::SocketAddrV4;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use hyper::body::Incoming;
use hyper::client::conn::TrySendError;
use hyper::client::conn::http2::{Builder, Connection, SendRequest};
use hyper::{Request, Response};
use hyper_util::rt::TokioTimer;
use tokio::sync::{Mutex, oneshot};

use super::dial;
use super::preface::PrefaceCheck;
use super::request_body::RequestBody;
use crate::ingress::http2::{
    CONNECTION_WINDOW, LocalExecutor, PING_TIMEOUT, SEND_BUFFER, STREAM_WINDOW,
};
use crate::ingress::limits::IngressLimits;
use crate::ingress::table::Table;

/// Maximum number of concurrent requests on one connection, unless the upstream allows fewer.
const MAX_STREAMS: usize = 250;

type H2cDriver = Connection<PrefaceCheck, RequestBody, LocalExecutor>;

/// The HTTP/2 connections of one worker, by upstream.
#[derive(Default)]
pub(crate) struct H2cConnections {
    upstreams: RefCell<HashMap<SocketAddrV4, Rc<H2cUpstream>>>,
}

#[derive(Default)]
struct H2cUpstream {
    connections: RefCell<Vec<Rc<H2c>>>,
    /// Held while a connection is being opened, so that waiting tasks can share it.
    connecting: Mutex<()>,
    /// The time and cause of the last failed connect. Tasks that were waiting for it fail without
    /// trying again.
    failed: Cell<Option<(Instant, ConnectError)>>,
}

/// An HTTP/2 connection, driven by a task of the worker.
struct H2c {
    sender: RefCell<SendRequest<RequestBody>>,
    streams: Cell<usize>,
    /// The upstream's current limit on concurrent streams.
    max_streams: Rc<Cell<usize>>,
    last_used: Cell<Instant>,
}

/// A slot for one request on a connection.
pub(crate) struct H2cStream(Rc<H2c>);

/// The reason why no HTTP/2 connection could be established.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ConnectError {
    Unreachable(io::ErrorKind),
    /// The upstream uses a different protocol.
    NotHttp2,
}

impl H2cConnections {
    /// Reserves a stream to an upstream, opening a new connection if all existing ones are full.
    pub(crate) async fn take(
        &self,
        address: SocketAddrV4,
        limits: &IngressLimits,
    ) -> Result<H2cStream, ConnectError> {
        let upstream = {
            let mut upstreams = self.upstreams.borrow_mut();
            Rc::clone(upstreams.entry(address).or_default())
        };
        if let Some(stream) = upstream.free_stream() {
            return Ok(stream);
        }
        let began = Instant::now();
        let _connecting = upstream.connecting.lock().await;
        if let Some(stream) = upstream.free_stream() {
            return Ok(stream);
        }
        if let Some((at, error)) = upstream.failed.get()
            && at >= began
        {
            return Err(error);
        }
        let connected = connect(address, limits).await;
        let connection = Rc::new(connected.inspect_err(|error| {
            upstream.failed.set(Some((Instant::now(), *error)));
        })?);
        let stream = H2cStream::on(&connection);
        upstream.connections.borrow_mut().push(connection);
        Ok(stream)
    }

    /// Closes connections that have been idle for longer than `timeout`, and those to upstreams
    /// that are no longer in the table. Requests in progress on them continue.
    pub(crate) fn close_idle(&self, table: &Table, timeout: Duration) {
        self.upstreams.borrow_mut().retain(|address, upstream| {
            upstream.connections.borrow_mut().retain(|it| {
                let is_used = it.streams.get() > 0 || it.last_used.get().elapsed() < timeout;
                table.has_upstream(address) && is_used && !it.sender.borrow().is_closed()
            });
            // Keep the entry while a task that is connecting holds a reference.
            Rc::strong_count(upstream) > 1 || !upstream.connections.borrow().is_empty()
        });
    }
}

impl H2cUpstream {
    /// Reserves a stream on the first connection with capacity, so that later connections become
    /// idle under low load.
    fn free_stream(&self) -> Option<H2cStream> {
        let mut connections = self.connections.borrow_mut();
        connections.retain(|connection| !connection.sender.borrow().is_closed());
        let has_room = |it: &&Rc<H2c>| it.streams.get() < it.max_streams.get().min(MAX_STREAMS);
        connections.iter().find(has_room).map(H2cStream::on)
    }
}

/// Connects, and waits until the upstream confirms that it supports HTTP/2.
async fn connect(address: SocketAddrV4, limits: &IngressLimits) -> Result<H2c, ConnectError> {
    let stream = dial(address, limits.connect).await;
    let stream = stream.map_err(|error| ConnectError::Unreachable(error.kind()))?;
    let (confirm, confirmed) = oneshot::channel();
    let header_size = u32::try_from(limits.header_size).unwrap_or(u32::MAX);
    let handshake = Builder::new(LocalExecutor)
        .timer(TokioTimer::new())
        .keep_alive_interval(Some(PING_TIMEOUT))
        .keep_alive_timeout(PING_TIMEOUT)
        .max_header_list_size(header_size)
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .max_send_buf_size(SEND_BUFFER)
        .handshake(PrefaceCheck::new(stream, confirm))
        .await;
    let (sender, driver) = handshake.map_err(|_| ConnectError::NotHttp2)?;
    let max_streams = Rc::new(Cell::new(MAX_STREAMS));
    tokio::task::spawn_local(drive(driver, Rc::clone(&max_streams), address));
    match tokio::time::timeout(limits.connect, confirmed).await {
        Ok(Ok(())) => Ok(H2c {
            sender: RefCell::new(sender),
            streams: Cell::new(0),
            max_streams,
            last_used: Cell::new(Instant::now()),
        }),
        // Dropping the sender closes the connection.
        _ => Err(ConnectError::NotHttp2),
    }
}

async fn drive(mut driver: H2cDriver, max_streams: Rc<Cell<usize>>, address: SocketAddrV4) {
    let ended = poll_fn(|cx| {
        let ended = Pin::new(&mut driver).poll(cx);
        max_streams.set(driver.current_max_send_streams());
        ended
    });
    if let Err(error) = ended.await {
        tracing::debug!(%address, %error, "HTTP/2 connection to upstream closed");
    }
}

impl H2cStream {
    fn on(connection: &Rc<H2c>) -> Self {
        connection.streams.set(connection.streams.get() + 1);
        Self(Rc::clone(connection))
    }

    /// Sends a request and waits for the head of the response. Returns `None` if `is_overdue`
    /// becomes ready first.
    pub(crate) async fn send(
        &self,
        request: Request<RequestBody>,
        mut is_overdue: impl FnMut(&mut Context<'_>) -> Poll<()>,
    ) -> Option<Result<Response<Incoming>, TrySendError<Request<RequestBody>>>> {
        let response = self.0.sender.borrow_mut().try_send_request(request);
        let mut response = pin!(response);
        poll_fn(|cx| match response.as_mut().poll(cx) {
            Poll::Ready(response) => Poll::Ready(Some(response)),
            Poll::Pending => is_overdue(cx).map(|()| None),
        })
        .await
    }
}

impl Drop for H2cStream {
    fn drop(&mut self) {
        self.0.streams.set(self.0.streams.get() - 1);
        self.0.last_used.set(Instant::now());
    }
}
