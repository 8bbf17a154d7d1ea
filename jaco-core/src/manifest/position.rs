//! Positions in the files of a deployment.

use crate::error::Span;

/// Which file a node came from: the order in which files were opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct FileId(pub(super) u32);

/// Where something stands: in which file, and where in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct At {
    pub(crate) file: FileId,
    pub(crate) span: Span,
}

/// Something with the name it goes by, and the place to point at.
pub(crate) struct Positioned<T> {
    /// A service's or network's name; a port's number.
    pub(crate) name: String,
    pub(crate) path: String,
    pub(crate) at: At,
    pub(crate) value: T,
}
