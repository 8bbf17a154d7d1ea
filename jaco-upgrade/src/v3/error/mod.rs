pub(crate) mod code;
pub(crate) mod report;

pub use code::ErrorCode;
pub use report::{Error, Span, Violation};
