//! The failure of an operation on the host's network.

/// An error from a request to the kernel.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HostError {
    /// The daemon lacks a privilege, or the kernel lacks the feature.
    #[error("{0}")]
    Unavailable(String),
    /// Any other failure, with the kernel's message.
    #[error("{0}")]
    Failed(String),
}
