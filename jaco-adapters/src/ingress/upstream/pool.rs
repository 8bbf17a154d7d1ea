//! A pool of idle HTTP/1.1 connections, and the lease of a connection to one request.
//!
//! Idle connections are not driven, so a close by the upstream is detected only on the next use.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::SocketAddrV4;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use bytes::Bytes;
use hyper::body::{Body as _, Frame, Incoming, SizeHint};
use jaco_core::ingress::balance;

use super::http1::Http1;
use super::{BodyError, h2c};
use crate::ingress::table::{Table, UpstreamUse};

/// Maximum number of idle connections per upstream and worker.
const MAX_IDLE_PER_UPSTREAM: usize = 1024;

/// Idle connections by upstream, with the most recently used last.
#[derive(Default)]
pub(crate) struct ConnectionPool {
    idle: RefCell<BTreeMap<SocketAddrV4, Vec<Idle>>>,
}

struct Idle {
    connection: Box<Http1>,
    since: Instant,
}

/// The needs of a request that looks for an idle connection.
pub(crate) struct WantedConnection<'a> {
    pub(crate) address: SocketAddrV4,
    /// The name for TLS, or `None` without TLS.
    pub(crate) server_name: Option<&'a str>,
    /// True if the request can be sent again after a failure.
    pub(crate) is_repeatable: bool,
    pub(crate) now: Instant,
}

/// The connection that carries a request and its response.
pub(crate) enum UpstreamConnection {
    Http1(Box<Http1>),
    H2c {
        body: Incoming,
        /// Held only to keep the stream's slot reserved.
        _stream: h2c::H2cStream,
    },
}

/// The use of a connection by one request. On drop, the connection returns to the pool if the
/// exchange was complete, and is closed otherwise.
pub(crate) struct Lease {
    connection: Option<UpstreamConnection>,
    pool: Rc<ConnectionPool>,
    address: SocketAddrV4,
    _use: UpstreamUse,
}

impl ConnectionPool {
    /// Takes the most recently used connection, if it is recent enough for the request. If the
    /// upstream has closed it, that is detected before anything is sent.
    pub(crate) fn take(&self, wanted: &WantedConnection<'_>) -> Option<Box<Http1>> {
        let mut idle = self.idle.borrow_mut();
        let waiting = idle.get_mut(&wanted.address)?;
        let has_name = |idle: &Idle| idle.connection.server_name.as_deref() == wanted.server_name;
        let newest = waiting.iter().rposition(has_name)?;

        let Idle { connection, since } = &waiting[newest];
        let idle_time = wanted.now.saturating_duration_since(*since);
        balance::may_reuse(idle_time, connection.keep_alive, wanted.is_repeatable)
            .then(|| waiting.remove(newest).connection)
    }

    pub(crate) fn has_idle(&self, address: SocketAddrV4) -> bool {
        let idle = self.idle.borrow();
        idle.get(&address)
            .is_some_and(|waiting| !waiting.is_empty())
    }

    fn put(&self, address: SocketAddrV4, connection: Box<Http1>) {
        let mut idle = self.idle.borrow_mut();
        let waiting = idle.entry(address).or_default();
        if waiting.len() < MAX_IDLE_PER_UPSTREAM {
            let since = Instant::now();
            waiting.push(Idle { connection, since });
        }
    }

    /// Closes connections that have been idle for longer than `timeout`, and those to upstreams
    /// that are no longer in the table.
    pub(crate) fn close_idle(&self, table: &Table, timeout: Duration) {
        self.idle.borrow_mut().retain(|address, waiting| {
            waiting.retain(|idle| table.has_upstream(address) && idle.since.elapsed() < timeout);
            !waiting.is_empty()
        });
    }
}

impl Lease {
    pub(crate) fn new(
        connection: UpstreamConnection,
        pool: Rc<ConnectionPool>,
        address: SocketAddrV4,
        upstream_use: UpstreamUse,
    ) -> Self {
        Self {
            connection: Some(connection),
            pool,
            address,
            _use: upstream_use,
        }
    }

    /// Polls the next frame of the response body.
    pub(crate) fn poll_frame(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        match &mut self.connection {
            Some(UpstreamConnection::Http1(connection)) => {
                let frame = connection.poll_frame(cx).map(Result::transpose);
                frame.map_err(Into::into)
            }
            Some(UpstreamConnection::H2c { body, .. }) => {
                Pin::new(body).poll_frame(cx).map_err(Into::into)
            }
            None => Poll::Ready(None),
        }
    }

    /// Returns true once the response body has ended.
    pub(crate) fn is_end_stream(&self) -> bool {
        match &self.connection {
            Some(UpstreamConnection::Http1(connection)) => connection.remaining() == Some(0),
            Some(UpstreamConnection::H2c { body, .. }) => body.is_end_stream(),
            None => true,
        }
    }

    /// Returns what is known about the length of the rest of the response body.
    pub(crate) fn size_hint(&self) -> SizeHint {
        match &self.connection {
            Some(UpstreamConnection::Http1(connection)) => {
                (connection.remaining()).map_or_else(SizeHint::default, SizeHint::with_exact)
            }
            Some(UpstreamConnection::H2c { body, .. }) => body.size_hint(),
            None => SizeHint::with_exact(0),
        }
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        if let Some(UpstreamConnection::Http1(mut connection)) = self.connection.take()
            && connection.finish()
        {
            self.pool.put(self.address, connection);
        }
    }
}
