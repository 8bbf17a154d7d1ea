//! The parts of the API that clients and servers share: messages, certificates, TLS and channels.

#[doc(hidden)]
pub mod archive;
pub mod connect;
#[doc(hidden)]
pub mod convert;
#[doc(hidden)]
pub mod exec;
pub(crate) mod exposed;
pub mod json;
#[doc(hidden)]
pub mod json_calls;
mod log_lines;
mod node_pki;
pub mod pki;
pub mod sign_in;
pub mod spans;
pub mod tls;
#[doc(hidden)]
pub mod tunnel;

/// Code generated from the files in `jaco-client/proto`.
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
#[doc(hidden)]
pub const CHUNK_BYTES: usize = 512 << 10;

/// The result type of a gRPC handler.
#[doc(hidden)]
pub type Reply<T> = Result<tonic::Response<T>, tonic::Status>;
