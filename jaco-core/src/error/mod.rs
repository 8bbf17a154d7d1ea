//! Errors: a code from a closed set, a message, details and a hint. See `docs/errors/index.md`.

mod code;
mod report;

pub use code::{ErrorCode, RpcStatus};
pub use report::{Error, Report, Span, Violation};
