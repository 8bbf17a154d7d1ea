//! Limits and timeouts for clients and upstreams. See `docs/reference/limits.md`.

use std::time::Duration;

use jaco_core::ingress::RESPONSE_TIMEOUT;
use jaco_core::ingress::balance::EJECTION_TIME;

/// Maximum number of headers in an HTTP/1.1 message. hyper reserves space for this many in every
/// message, and a higher limit would cost ten times as much. A 64 KiB head reaches this limit only
/// if its headers average less than 33 bytes.
pub(super) const MAX_HEADERS: usize = 2_000;

/// The limits and timeouts of an ingress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IngressLimits {
    /// Maximum size of a request line and its headers, in bytes. Must be at least 8 KiB.
    pub header_size: usize,
    /// Maximum time from the first byte of a request head to its end.
    pub header_read: Duration,
    /// Idle timeout for a connection without a request, a client that stalls during a request, an
    /// unused pooled connection and a UDP flow.
    pub idle: Duration,
    /// Timeout for connecting to an upstream.
    pub connect: Duration,
    /// Maximum time from the end of a request to the start of its response, unless the route
    /// overrides it.
    pub response_header: Duration,
    /// Idle timeout for a connection to a published TCP port, an upgraded connection and a response
    /// in progress. Traffic in either direction resets it.
    pub tcp_idle: Duration,
    /// Idle timeout for a UDP flow whose replica has never responded.
    pub unanswered_flow: Duration,
    /// Maximum number of UDP flows per published port and worker. Each flow has a socket. At the
    /// limit, a new flow replaces the oldest unanswered one.
    pub flows: usize,
    /// Time for which an unreachable replica gets no requests.
    pub ejection: Duration,
}

impl Default for IngressLimits {
    fn default() -> Self {
        Self {
            header_size: 64 * 1024,
            header_read: Duration::from_secs(10),
            idle: Duration::from_secs(60),
            connect: Duration::from_secs(2),
            response_header: RESPONSE_TIMEOUT,
            tcp_idle: Duration::from_secs(3_600),
            unanswered_flow: Duration::from_secs(10),
            flows: 4096,
            ejection: EJECTION_TIME,
        }
    }
}
