//! Per-connection client state that is shared by its requests.

use std::cell::{OnceCell, RefCell, RefMut};
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::sync::Arc;

use hyper::header::{AUTHORIZATION, HeaderMap, HeaderValue};
use jaco_core::ingress::balance;

use super::activity::Activity;
use super::headers;
use super::upgrade::UpgradeTunnel;
use crate::ingress::deadline::DeadlineTimer;
use crate::ingress::limits::IngressLimits;
use crate::ingress::shutdown::{ActiveRequests, CountedPhase};
use crate::ingress::upstream::pool::ConnectionPool;

/// The remote peer of a connection.
#[derive(Clone, Copy)]
pub(crate) struct ClientPeer {
    pub(crate) address: SocketAddr,
    /// True if the peer is a load balancer whose `X-Forwarded-*` headers are kept.
    pub(crate) is_trusted: bool,
}

/// State shared by the requests of one connection.
pub(crate) struct ClientConnection {
    pub(super) ip: IpAddr,
    /// The address for `X-Forwarded-For`.
    pub(super) address: HeaderValue,
    /// True if the peer is a trusted load balancer. See [`ClientPeer::is_trusted`].
    pub(super) is_trusted: bool,
    pub(super) is_tls: bool,
    pub(crate) activity: Rc<Activity>,
    in_flight: Arc<ActiveRequests>,
    /// Set by a request whose upstream switched to another protocol.
    pub(crate) tunnel: RefCell<Option<UpgradeTunnel>>,
    /// Timer for upstream responses, created by the first request.
    response_timer: RefCell<Option<DeadlineTimer>>,
    /// The upstream connections of a client that has logged in on one. They close with this one.
    pub(super) private_pool: Rc<OnceCell<Rc<ConnectionPool>>>,
}

/// A guard that counts a request as active until its response has ended.
pub(crate) struct RequestInProgress(Rc<ClientConnection>, CountedPhase);

impl ClientConnection {
    pub(crate) fn new(in_flight: Arc<ActiveRequests>, peer: ClientPeer, is_tls: bool) -> Self {
        Self {
            ip: peer.address.ip(),
            address: headers::value(format_args!("{}", peer.address.ip().to_canonical()), 45),
            is_trusted: peer.is_trusted,
            is_tls,
            activity: Rc::new(Activity::new()),
            in_flight,
            private_pool: Rc::default(),
            tunnel: RefCell::new(None),
            response_timer: RefCell::new(None),
        }
    }

    /// Returns a copy for an HTTP/2 stream, which runs concurrently with other requests.
    pub(crate) fn for_stream(&self) -> Self {
        Self {
            ip: self.ip,
            address: self.address.clone(),
            is_trusted: self.is_trusted,
            is_tls: self.is_tls,
            activity: Rc::clone(&self.activity),
            in_flight: Arc::clone(&self.in_flight),
            private_pool: Rc::clone(&self.private_pool),
            tunnel: RefCell::new(None),
            response_timer: RefCell::new(None),
        }
    }

    /// Gives the client a private pool if a request's login may outlast that request.
    pub(super) fn isolate_login(&self, headers: &HeaderMap) {
        let mut credentials = headers.get_all(AUTHORIZATION).iter();
        if credentials.any(|line| balance::authenticates_connection(line.as_bytes())) {
            self.private_pool.get_or_init(Rc::default);
        }
    }

    /// Returns the client's private pool, or else the `shared` one.
    pub(super) fn pool<'a>(&'a self, shared: &'a Rc<ConnectionPool>) -> &'a Rc<ConnectionPool> {
        self.private_pool.get().unwrap_or(shared)
    }

    /// Returns the response timer, which consecutive requests share.
    pub(super) fn response_timer(&self, limits: &IngressLimits) -> RefMut<'_, DeadlineTimer> {
        RefMut::map(self.response_timer.borrow_mut(), |timer| {
            timer.get_or_insert_with(|| DeadlineTimer::new(limits.response_header))
        })
    }
}

impl RequestInProgress {
    pub(super) fn new(client: &Rc<ClientConnection>) -> Self {
        client.activity.request_began();
        Self(Rc::clone(client), client.in_flight.begin())
    }
}

impl Drop for RequestInProgress {
    fn drop(&mut self) {
        self.0.activity.response_ended();
        self.0.in_flight.end(self.1);
    }
}
