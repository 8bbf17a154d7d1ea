//! This node's state for one upstream address: its load and its protocol.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use jaco_core::id::ReplicaId;
use jaco_core::ingress::balance::UpstreamLoad;
use jaco_core::ingress::protocol::{HTTP2_RETRY_AFTER, KnownProtocol};
use jaco_core::ingress::{InFlight, Upstream};
use tokio::sync::SetOnce;

/// The state of an upstream, shared by the workers and carried over between tables.
pub(super) struct UpstreamState {
    pub(super) replica: ReplicaId,
    pub(super) ip: Ipv4Addr,
    /// Set when the connections to the replica must be closed.
    severed: SetOnce<()>,
    /// One counter of [`COUNT_BITS`] bits per [`UseKind`], packed so that a single atomic operation
    /// counts a request.
    uses: AtomicU64,
    /// End of the ejection, in milliseconds since `created`. Zero if the replica was never ejected.
    ejected_until: AtomicU64,
    /// [`H2C`] if the replica needs HTTP/2, and zero if that is unknown. Otherwise, the time
    /// until which it is treated as HTTP/1.1 only, in milliseconds since `created`.
    http1_until: AtomicU64,
    created: Instant,
}

const H2C: u64 = u64::MAX;

/// Width of each counter, enough for more connections than a process can have open.
const COUNT_BITS: u32 = 21;

/// The ways in which an upstream can be in use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum UseKind {
    /// An HTTP request whose response has not ended.
    Request = 0,
    /// A forwarded TCP connection.
    Connection = 1,
    /// A UDP flow or an upgraded connection, which can last as long as the replica.
    Lasting = 2,
}

impl UseKind {
    /// Returns the increment for one use in [`UpstreamState::uses`].
    fn one(self) -> u64 {
        1 << (self as u32 * COUNT_BITS)
    }

    fn count(self, uses: u64) -> u64 {
        uses / self.one() % (1 << COUNT_BITS)
    }
}

/// A guard that counts one request or connection to an upstream until it is dropped.
pub(crate) struct UpstreamUse {
    state: Arc<UpstreamState>,
    kind: UseKind,
}

impl UpstreamState {
    pub(super) fn of(upstream: &Upstream) -> Self {
        Self {
            replica: upstream.replica.clone(),
            ip: *upstream.address.ip(),
            severed: SetOnce::new(),
            uses: AtomicU64::new(0),
            ejected_until: AtomicU64::new(0),
            http1_until: AtomicU64::new(0),
            created: Instant::now(),
        }
    }

    pub(super) fn sever(&self) {
        // Each later table repeats this.
        let _ = self.severed.set(());
    }

    pub(super) fn load(&self) -> UpstreamLoad {
        let until = self.ejected_until.load(Ordering::Relaxed);
        let uses = self.uses.load(Ordering::Relaxed);
        let kinds = [UseKind::Request, UseKind::Connection, UseKind::Lasting];
        let in_flight: u64 = kinds.iter().map(|kind| kind.count(uses)).sum();
        UpstreamLoad {
            in_flight: u32::try_from(in_flight).unwrap_or(u32::MAX),
            ejected: until != 0 && self.age() < until,
        }
    }

    pub(super) fn in_flight(&self) -> InFlight {
        let uses = self.uses.load(Ordering::Relaxed);
        let count = |kind: UseKind| usize::try_from(kind.count(uses)).unwrap_or(usize::MAX);
        InFlight {
            requests: count(UseKind::Request),
            connections: count(UseKind::Connection),
        }
    }

    fn after(&self, time: Duration) -> u64 {
        let time = u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        self.age().saturating_add(time).min(H2C - 1)
    }

    fn age(&self) -> u64 {
        u64::try_from(self.created.elapsed().as_millis()).unwrap_or(u64::MAX)
    }
}

impl UpstreamUse {
    pub(super) fn new(state: Arc<UpstreamState>, kind: UseKind) -> Self {
        state.uses.fetch_add(kind.one(), Ordering::Relaxed);
        Self { state, kind }
    }

    /// Runs `work`, or returns `None` as soon as the replica's connections must be closed.
    pub(crate) async fn unless_severed<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            output = work => Some(output),
            _ = self.state.severed.wait() => None,
        }
    }

    /// Changes the kind under which this use is counted.
    pub(crate) fn change_kind(&mut self, kind: UseKind) {
        let change = kind.one().wrapping_sub(self.kind.one());
        self.state.uses.fetch_add(change, Ordering::Relaxed);
        self.kind = kind;
    }

    /// Excludes an unreachable replica from load balancing for `time`.
    pub(crate) fn eject(&self, time: Duration) {
        let until = self.state.after(time);
        self.state.ejected_until.store(until, Ordering::Relaxed);
    }

    pub(crate) fn protocol(&self) -> KnownProtocol {
        match self.state.http1_until.load(Ordering::Relaxed) {
            0 => KnownProtocol::Unknown,
            H2C => KnownProtocol::H2c,
            until if self.state.age() < until => KnownProtocol::Http1,
            _ => KnownProtocol::Unknown,
        }
    }

    /// Records that the replica supports only HTTP/2, or only HTTP/1.1.
    pub(crate) fn set_http2(&self, is_supported: bool) {
        let known = if is_supported {
            H2C
        } else {
            self.state.after(HTTP2_RETRY_AFTER)
        };
        // Skip redundant stores, which would invalidate the cache line for other workers.
        if self.state.http1_until.load(Ordering::Relaxed) != known {
            self.state.http1_until.store(known, Ordering::Relaxed);
        }
    }
}

impl Drop for UpstreamUse {
    fn drop(&mut self) {
        self.state
            .uses
            .fetch_sub(self.kind.one(), Ordering::Relaxed);
    }
}
