//! Chooses the protocol for forwarding a request to a replica: HTTP/1.1, or cleartext HTTP/2 with
//! prior knowledge (h2c), which gRPC needs.
//!
//! Invariants (`tests/node/ingress/ingress_props.rs`): an HTTP/1.1 request is never forwarded over
//! HTTP/2; a replica that answers HTTP/1.1 is sent nothing else, except for gRPC.

use std::time::Duration;

/// Time for which a replica that failed HTTP/2 is treated as HTTP/1.1 only. It may just have been
/// starting.
pub const HTTP2_RETRY_AFTER: Duration = Duration::from_secs(10);

/// The protocol that a replica is known to support.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum KnownProtocol {
    /// Neither protocol is known to fail.
    #[default]
    Unknown,
    /// A recent HTTP/2 attempt failed.
    Http1,
    /// The replica supports only HTTP/2.
    H2c,
}

/// The properties of a request that determine its upstream protocol.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RequestKind {
    /// True if the client sent it over HTTP/2.
    pub http2: bool,
    /// True for a gRPC call, which HTTP/1.1 cannot carry.
    pub grpc: bool,
    /// True if the replica received it over HTTP/1.1 and responded with another protocol.
    pub not_understood: bool,
}

/// The protocol over which a request is forwarded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UpstreamProtocol {
    /// Forward over HTTP/1.1.
    Http1,
    /// Forward over HTTP/2 if the replica supports it, otherwise over HTTP/1.1. The first attempt
    /// uses a dedicated connection.
    H2c,
}

/// Decides how a request is forwarded to a replica.
pub fn choose(known: KnownProtocol, request: RequestKind) -> UpstreamProtocol {
    match known {
        _ if !request.http2 => UpstreamProtocol::Http1,
        KnownProtocol::H2c => UpstreamProtocol::H2c,
        // Try HTTP/2 only when needed, since an HTTP/1.1 server may mishandle an unknown protocol.
        KnownProtocol::Unknown if request.grpc || request.not_understood => UpstreamProtocol::H2c,
        KnownProtocol::Unknown | KnownProtocol::Http1 => UpstreamProtocol::Http1,
    }
}

/// Returns true for a gRPC content type. `application/grpc-web`, which browsers use, is plain HTTP.
pub fn is_grpc(content_type: &[u8]) -> bool {
    content_type
        .strip_prefix(b"application/grpc")
        .is_some_and(|rest| matches!(rest.first(), None | Some(b'+' | b';' | b' ')))
}

/// Returns true if these nine bytes start a SETTINGS frame, which every HTTP/2 server sends first
/// (RFC 9113, sections 3.4 and 6.5).
pub fn begins_http2(head: [u8; 9]) -> bool {
    let [a, b, c, kind, flags, stream @ ..] = head;
    let length = u32::from_be_bytes([0, a, b, c]);
    kind == 4 && flags & 1 == 0 && stream == [0; 4] && length.is_multiple_of(6)
}
