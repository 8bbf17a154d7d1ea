//! Code shared by several adapters: certificates, TLS, generated messages, listeners, histograms,
//! netlink and an HTTP client.

#[doc(hidden)]
pub mod any_issuer;
pub mod connect;
#[cfg(target_os = "linux")]
pub(crate) mod connection_slots;
#[cfg(target_os = "linux")]
pub mod gate;
#[cfg(target_os = "linux")]
pub(crate) mod histogram;
#[cfg(target_os = "linux")]
pub mod incoming;
pub mod json;
#[cfg(target_os = "linux")]
pub(crate) mod links;
#[cfg(target_os = "linux")]
pub(crate) mod listeners;
mod log_lines;
mod node_pki;
pub mod otlp;
pub mod pki;
pub mod spans;
pub mod tls;
pub(crate) mod web;

/// Code generated from the files in `src/api/proto`.
#[allow(clippy::all, unreachable_pub)]
pub mod proto {
    /// Messages and services of the public API.
    pub mod v1 {
        tonic::include_proto!("jaco.v1");
    }
    /// Messages and services for calls between members.
    pub mod internal {
        tonic::include_proto!("jaco.internal.v1");
    }
}

// The generated code of the internal package looks for the public messages here.
use proto::v1;

/// Maximum size of a message received from the network, in bytes.
pub const MAX_MESSAGE: usize = 64 << 20;

/// Size of one chunk of a streamed blob, in bytes.
pub(crate) const CHUNK_BYTES: usize = 512 << 10;

/// The result type of a gRPC handler.
pub(crate) type Reply<T> = Result<tonic::Response<T>, tonic::Status>;
