//! What serving a request needs of its worker.

use std::cell::{Cell, RefCell};
use std::hash::{BuildHasher, Hasher, RandomState};
use std::rc::Rc;
use std::sync::Arc;

use arc_swap::{ArcSwap, Cache};
use hyper::header::HeaderValue;
use tokio::sync::watch;

use super::limits::IngressLimits;
use super::pacing::Pacing;
use super::shutdown::{ActiveRequests, ShutdownStage};
use super::table::Table;
use super::telemetry::Telemetry;
use super::upstream::h2c::H2cConnections;
use super::upstream::pool::ConnectionPool;

/// Bytes read from a client at once.
const READ_BUFFER: usize = 64 * 1024;

/// Shared by the connections of one worker. Other threads see only the table and the counts.
pub(crate) struct WorkerContext {
    table: RefCell<Cache<Arc<ArcSwap<Table>>, Arc<Table>>>,
    pub(crate) limits: IngressLimits,
    pub(crate) pool: Rc<ConnectionPool>,
    pub(crate) h2c: H2cConnections,
    pub(crate) pacing: Pacing,
    http_port: u16,
    pub(crate) https_port: u16,
    pub(crate) in_flight: Arc<ActiveRequests>,
    /// Changes when the ingress shuts down.
    pub(crate) stage: watch::Receiver<ShutdownStage>,
    pub(crate) telemetry: Rc<Telemetry>,
    /// For bytes that are passed on within the same poll.
    pub(crate) read_buffer: RefCell<Vec<u8>>,
    random: Cell<u64>,
}

impl WorkerContext {
    pub(super) fn new(
        table: Arc<ArcSwap<Table>>,
        limits: IngressLimits,
        (http_port, https_port): (u16, u16),
        (in_flight, stage): (Arc<ActiveRequests>, watch::Receiver<ShutdownStage>),
        telemetry: Telemetry,
    ) -> Self {
        // Odd, because the generator stays at zero once it is there.
        let seed = RandomState::new().build_hasher().finish() | 1;
        Self {
            table: RefCell::new(Cache::new(table)),
            limits,
            pool: Rc::default(),
            h2c: H2cConnections::default(),
            pacing: Pacing::new(),
            http_port,
            https_port,
            in_flight,
            stage,
            telemetry: Rc::new(telemetry),
            read_buffer: RefCell::new(vec![0; READ_BUFFER]),
            random: Cell::new(seed),
        }
    }

    /// The current table. Touches no shared memory while it stays the same.
    pub(crate) fn table(&self) -> Arc<Table> {
        Arc::clone(self.table.borrow_mut().load())
    }

    /// The port for `X-Forwarded-Port`.
    pub(crate) fn port(&self, is_tls: bool) -> HeaderValue {
        match (is_tls, self.http_port, self.https_port) {
            (true, _, 443 | 0) => HeaderValue::from_static("443"),
            (false, 80 | 0, _) => HeaderValue::from_static("80"),
            (true, _, port) | (false, port, _) => HeaderValue::from(port),
        }
    }

    /// The next number of a xorshift generator: for choices and request ids, not for secrets.
    pub(crate) fn random(&self) -> u64 {
        let mut x = self.random.get();
        x ^= x << 13;
        x ^= x >> 7;
        x ^= x << 17;
        self.random.set(x);
        x.wrapping_mul(0x2545_f491_4f6c_dd1d)
    }

    /// Closes connections to upstreams that are not needed.
    pub(super) fn sweep(&self) {
        let (table, timeout) = (self.table(), self.limits.idle);
        self.pool.sweep(&table, timeout);
        self.h2c.sweep(&table, timeout);
    }
}
