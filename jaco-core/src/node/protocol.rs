//! Which protocol carries a request to a replica: HTTP/1.1, or HTTP/2 in the clear with prior
//! knowledge (h2c), which gRPC needs (spec 08).
//!
//! Invariants (`tests/ingress_props.rs`): a request that came over HTTP/1.1 is never forwarded
//! over HTTP/2; a replica that answers HTTP/1.1 is never asked for anything else, except for gRPC.

use std::time::Duration;

/// How long a replica that did not answer HTTP/2 counts as one that speaks HTTP/1.1. It may have
/// been starting.
pub const HTTP2_RETRY_AFTER: Duration = Duration::from_secs(10);

/// What a node knows about the protocol of a replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum KnownProtocol {
    /// Nothing yet.
    #[default]
    Unknown,
    /// It was asked for HTTP/2 a moment ago and did not answer it.
    Http1,
    /// It answered HTTP/2 at the first attempt.
    H2c,
}

/// What matters about a request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RequestKind {
    /// It came over HTTP/2.
    pub http2: bool,
    /// It is a gRPC call, which HTTP/1.1 cannot carry.
    pub grpc: bool,
    /// The replica received it over HTTP/1.1 and answered with something else.
    pub not_understood: bool,
}

/// How a request is forwarded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UpstreamProtocol {
    /// Over HTTP/1.1.
    Http1,
    /// Over HTTP/2 if the replica answers it, otherwise over HTTP/1.1. The first attempt uses a
    /// connection that carries nothing else.
    H2c,
}

/// The former name of [`UpstreamProtocol`].
pub use UpstreamProtocol as Protocol;

/// Decides how a request is forwarded to a replica.
pub fn choose(known: KnownProtocol, request: RequestKind) -> UpstreamProtocol {
    match known {
        _ if !request.http2 => UpstreamProtocol::Http1,
        KnownProtocol::H2c => UpstreamProtocol::H2c,
        // A server of HTTP/1.1 may react badly to a protocol that it does not know.
        KnownProtocol::Unknown if request.grpc || request.not_understood => UpstreamProtocol::H2c,
        KnownProtocol::Unknown | KnownProtocol::Http1 => UpstreamProtocol::Http1,
    }
}

/// True for a gRPC request. Browsers speak `application/grpc-web`, which is plain HTTP.
pub fn is_grpc(content_type: &[u8]) -> bool {
    content_type
        .strip_prefix(b"application/grpc")
        .is_some_and(|rest| matches!(rest.first(), None | Some(b'+' | b';' | b' ')))
}

/// True if these nine bytes begin a SETTINGS frame, which every HTTP/2 server sends first
/// (RFC 9113, 3.4 and 6.5).
pub fn begins_http2(head: [u8; 9]) -> bool {
    let [a, b, c, kind, flags, stream @ ..] = head;
    let length = u32::from_be_bytes([0, a, b, c]);
    kind == 4 && flags & 1 == 0 && stream == [0; 4] && length.is_multiple_of(6)
}
