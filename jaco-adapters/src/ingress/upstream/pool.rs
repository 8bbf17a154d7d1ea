//! The idle HTTP/1.1 connections of one worker, and the use of a connection by one request.
//!
//! Nobody drives an idle connection; whether the upstream has closed it shows when it is used.

use std::cell::RefCell;
use std::collections::HashMap;
use std::net::SocketAddrV4;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use bytes::Bytes;
use hyper::body::{Body as _, Frame, Incoming};

use super::h2c;
use super::http1::Http1;
use crate::ingress::table::{Table, UpstreamUse};

/// Idle connections kept per upstream and worker.
const MAX_IDLE_PER_UPSTREAM: usize = 1024;

/// Idle connections by upstream, the latest used last.
#[derive(Default)]
pub(crate) struct ConnectionPool {
    idle: RefCell<HashMap<SocketAddrV4, Vec<Idle>>>,
}

struct Idle {
    connection: Box<Http1>,
    since: Instant,
}

/// What a request and its response are carried by.
pub(crate) enum UpstreamConnection {
    Http1(Box<Http1>),
    /// One stream of a connection; held here only to keep its place.
    H2c {
        _stream: h2c::H2cStream,
    },
}

/// The use of a connection for one request. Dropped after a complete exchange, it returns the
/// connection to the pool; dropped before, it closes it.
pub(crate) struct Lease {
    connection: Option<UpstreamConnection>,
    pool: Rc<ConnectionPool>,
    address: SocketAddrV4,
    _use: UpstreamUse,
}

impl ConnectionPool {
    /// Takes the latest used connection. If the upstream has closed it meanwhile, that shows
    /// before anything is sent.
    pub(crate) fn take(&self, address: SocketAddrV4) -> Option<Box<Http1>> {
        let mut idle = self.idle.borrow_mut();
        Some(idle.get_mut(&address)?.pop()?.connection)
    }

    fn put(&self, address: SocketAddrV4, connection: Box<Http1>) {
        let mut idle = self.idle.borrow_mut();
        let waiting = idle.entry(address).or_default();
        if waiting.len() < MAX_IDLE_PER_UPSTREAM {
            let since = Instant::now();
            waiting.push(Idle { connection, since });
        }
    }

    /// Closes connections that were idle for longer than `timeout`, and those to upstreams that
    /// are no longer in the table.
    pub(crate) fn sweep(&self, table: &Table, timeout: Duration) {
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

    /// The next frame of the response's body.
    pub(crate) fn poll_frame(
        &mut self,
        body: &mut Incoming,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
        match &mut self.connection {
            Some(UpstreamConnection::Http1(connection)) => connection.poll_frame(body, cx),
            Some(UpstreamConnection::H2c { .. }) => Pin::new(body).poll_frame(cx),
            None => Poll::Ready(None),
        }
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        if let Some(UpstreamConnection::Http1(mut connection)) = self.connection.take()
            && connection.is_idle()
        {
            self.pool.put(self.address, connection);
        }
    }
}
