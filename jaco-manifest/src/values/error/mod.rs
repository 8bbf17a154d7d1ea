//! Errors: a code from a closed set, a message, details and a hint. See `docs/errors/index.md`.

mod code;
mod kind;
mod report;

pub use code::{ErrorCode, RpcStatus};
pub use kind::ErrorKind;
pub use report::{Error, Report, Span, Violation};

impl Error {
    /// Adapts the error of a step that follows a change. `no_leader` and `quorum_lost` would claim
    /// that nothing has changed.
    #[must_use]
    pub fn after_change(self) -> Self {
        if !matches!(self.code, ErrorCode::NoLeader | ErrorCode::QuorumLost) {
            return self;
        }

        let message = "the leader was lost after the change had begun";
        Self::new(ErrorCode::OutcomeUnknown, message)
    }
}
