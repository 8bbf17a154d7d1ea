//! Limits for visitors and upstreams (spec 08).

use std::time::Duration;

use jaco_core::node::ingress::RESPONSE_TIMEOUT;

/// Headers of one HTTP/1.1 message. hyper makes room for this many with every message, and more
/// would cost ten times as much. A head of 64 KiB reaches the limit only if its headers are
/// shorter than 33 bytes on average.
pub(super) const MAX_HEADERS: usize = 2_000;

/// The limits of one ingress. The default is that of spec 08.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IngressLimits {
    /// Bytes of a request line and its headers; at least 8 KiB.
    pub header_size: usize,
    /// From the first byte of a head to its end.
    pub header_read: Duration,
    /// A connection without a request, a client that neither sends nor receives during one, an
    /// unused pooled connection, and a UDP flow.
    pub idle: Duration,
    /// Until an upstream has accepted the connection.
    pub connect: Duration,
    /// From the end of the request until the response begins, for routes that do not set it.
    pub response_header: Duration,
    /// A connection to a published TCP port, an upgraded connection or a response in progress
    /// that carries no byte in either direction.
    pub tcp_idle: Duration,
    /// A UDP flow that its replica has not answered.
    pub unanswered: Duration,
    /// UDP flows of one published port on one worker. Each has a socket. A new flow replaces the
    /// oldest unanswered one when the limit is reached.
    pub flows: usize,
    /// How long a replica that could not be reached gets no requests.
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
            unanswered: Duration::from_secs(10),
            flows: 4096,
            ejection: Duration::from_secs(2),
        }
    }
}
