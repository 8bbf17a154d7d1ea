//! The archive of container logs on this node's disk.

use std::io;

use async_trait::async_trait;

use super::container_logs::LogLine;
use crate::node::containers::log_archive::{LogSegment, SegmentFilter, SegmentUpdate};

/// Compressed and encrypted log segments, by [ID](LogSegment::id). Every method returns an error if
/// the disk fails.
#[async_trait]
pub trait LogArchive: Send + Sync + 'static {
    /// Lists the segments that match a filter.
    async fn segments(&self, filter: &SegmentFilter) -> io::Result<Vec<LogSegment>>;

    /// Returns the lines of a segment, or `None` if it is not stored.
    async fn lines(&self, id: &str) -> io::Result<Option<Vec<LogLine>>>;

    /// Creates a segment or extends it. Fails, and changes nothing, if the stored lines and the new
    /// ones do not add up to the segment's count.
    async fn append(&self, update: SegmentUpdate) -> io::Result<()>;

    /// Deletes a segment. A missing segment is not an error.
    async fn remove(&self, id: &str) -> io::Result<()>;

    /// Compares the list of segments with the disk, and deletes damaged files.
    async fn rescan(&self) -> io::Result<()>;
}
