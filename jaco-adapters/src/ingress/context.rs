//! Per-worker state needed to serve a request.

use std::cell::{Cell, RefCell};
use std::hash::{BuildHasher, Hasher, RandomState};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::{ArcSwap, Cache};
use hyper::header::HeaderValue;
use hyper::http::Extensions;
use jaco_core::id::DeploymentName;
use jaco_core::ingress::RouteTable;
use tokio::sync::{OnceCell, watch};
use tokio::time::{Instant, timeout_at};

use super::limits::IngressLimits;
use super::pacing::Pacing;
use super::shared::SharedState;
use super::shutdown::{ActiveRequests, ShutdownStage};
use super::spelling;
use super::table::Table;
use super::telemetry::Telemetry;
use super::upstream::h2c::H2cConnections;
use super::upstream::pool::ConnectionPool;

/// Maximum number of bytes per read from a client.
const READ_BUFFER: usize = 64 * 1024;

/// State shared by the connections of one worker. Only the table, the counters and `shared` are
/// shared with other threads.
pub(crate) struct WorkerContext {
    table: RefCell<Cache<Arc<ArcSwap<Table>>, Arc<Table>>>,
    pub(crate) shared: Arc<SharedState>,
    /// The number of responses that are being compressed.
    pub(crate) encoders: Rc<Cell<usize>>,
    pub(crate) limits: IngressLimits,
    pub(crate) pool: Rc<ConnectionPool>,
    pub(crate) h2c: H2cConnections,
    pub(crate) pacing: Pacing,
    /// The values of `X-Forwarded-Port`, without and with TLS.
    forwarded_ports: [HeaderValue; 2],
    pub(crate) https_port: u16,
    pub(crate) in_flight: Arc<ActiveRequests>,
    /// The current shutdown stage of the ingress.
    pub(crate) stage: watch::Receiver<ShutdownStage>,
    pub(crate) telemetry: Rc<Telemetry>,
    /// Scratch buffer for bytes that are forwarded within the same poll.
    pub(crate) read_buffer: RefCell<Vec<u8>>,
    random: Cell<u64>,
    spellings: OnceCell<Extensions>,
}

impl WorkerContext {
    pub(super) fn new(
        (table, shared): (Arc<ArcSwap<Table>>, Arc<SharedState>),
        limits: IngressLimits,
        (http_port, https_port): (u16, u16),
        (in_flight, stage): (Arc<ActiveRequests>, watch::Receiver<ShutdownStage>),
        telemetry: Telemetry,
    ) -> Self {
        // The seed must be non-zero, or the generator would stay at zero.
        let seed = RandomState::new().build_hasher().finish() | 1;
        Self {
            table: RefCell::new(Cache::new(table)),
            shared,
            encoders: Rc::default(),
            limits,
            pool: Rc::default(),
            h2c: H2cConnections::default(),
            pacing: Pacing::new(),
            forwarded_ports: [port_value(http_port, "80"), port_value(https_port, "443")],
            https_port,
            in_flight,
            stage,
            telemetry: Rc::new(telemetry),
            read_buffer: RefCell::new(vec![0; READ_BUFFER]),
            random: Cell::new(seed),
            spellings: OnceCell::new(),
        }
    }

    /// Returns the current table. Does not write to shared memory unless the table has changed.
    pub(crate) fn table(&self) -> Arc<Table> {
        Arc::clone(self.table.borrow_mut().load())
    }

    /// Returns the first table that no longer holds a client, or the newest one after `limit`.
    /// Does not wait if too many clients of the deployment are held.
    pub(crate) async fn hold(
        &self,
        deployment: &DeploymentName,
        limit: Duration,
        is_held: impl Fn(&RouteTable) -> bool,
    ) -> Arc<Table> {
        let deadline = Instant::now() + limit;
        let Some(_counted) = self.shared.held.enter(deployment) else {
            return self.table();
        };

        loop {
            // Subscribe before reading the table, so that no change is missed.
            let published = self.shared.published.notified();
            let table = self.table();
            if !is_held(&table.routes) {
                return table;
            }

            drop(table);
            if timeout_at(deadline, published).await.is_err() {
                return self.table();
            }
        }
    }

    /// Returns the value of `X-Forwarded-Port`.
    pub(crate) fn port(&self, is_tls: bool) -> HeaderValue {
        self.forwarded_ports[usize::from(is_tls)].clone()
    }

    /// Returns the next xorshift number, for load balancing and request IDs. Not suitable for
    /// secrets.
    pub(crate) fn random(&self) -> u64 {
        let mut x = self.random.get();
        x ^= x << 13;
        x ^= x >> 7;
        x ^= x << 17;
        self.random.set(x);
        x.wrapping_mul(0x2545_f491_4f6c_dd1d)
    }

    /// Returns the extensions that give the headers of a WebSocket handshake their usual spelling.
    pub(crate) async fn spellings(&self) -> Extensions {
        let spellings = self.spellings.get_or_init(spelling::response_extensions);
        spellings.await.clone()
    }

    /// Closes idle and obsolete upstream connections.
    pub(super) fn close_idle(&self) {
        let (table, timeout) = (self.table(), self.limits.idle);
        self.pool.close_idle(&table, timeout);
        self.h2c.close_idle(&table, timeout);
    }
}

/// Formats a port. Zero stands for `default`, whose value is cloned without counting references.
fn port_value(port: u16, default: &'static str) -> HeaderValue {
    let value = HeaderValue::from(port);
    if port == 0 || value == default {
        HeaderValue::from_static(default)
    } else {
        value
    }
}
