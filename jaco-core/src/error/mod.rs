//! Errors: a code from a closed set, a message, details and a hint. See `docs/errors/index.md`.

mod code;
mod kind;
mod report;

pub use code::{ErrorCode, RpcStatus};
pub use kind::ErrorKind;
pub use report::{Error, Report, Span, Violation};
