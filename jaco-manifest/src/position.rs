//! Positions in the files of a deployment.

use crate::values::error::Span;

/// Identifies a file by the order in which the files were opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct FileId(pub(super) u32);

/// A source location: a file and a span within it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct At {
    pub(crate) file: FileId,
    pub(crate) span: Span,
}

/// A named value with its source location, for error messages.
pub(crate) struct Positioned<T> {
    /// The name of a service or network, or the number of a port.
    pub(crate) name: String,
    pub(crate) path: String,
    pub(crate) at: At,
    pub(crate) value: T,
}
