//! What several adapters share: certificates, TLS connections, the generated messages, listeners,
//! counted durations, connections to the kernel and to web servers.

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
mod node_pki;
pub mod otlp;
pub mod pki;
pub mod spans;
pub mod tls;
pub(crate) mod web;

/// Generated from `src/api/proto`.
#[allow(clippy::all, unreachable_pub)]
pub mod proto {
    /// The public interface.
    pub mod v1 {
        tonic::include_proto!("jaco.v1");
    }
    /// Between members.
    pub mod internal {
        tonic::include_proto!("jaco.internal.v1");
    }
}

// Where the generated code of the one package looks for messages of the other.
use proto::v1;

/// The largest message that is taken from the network, bytes.
pub const MAX_MESSAGE: usize = 64 << 20;

/// The size of one chunk of a streamed blob, bytes.
pub(crate) const CHUNK_BYTES: usize = 512 << 10;

/// What a service answers a call with.
pub(crate) type Reply<T> = Result<tonic::Response<T>, tonic::Status>;
