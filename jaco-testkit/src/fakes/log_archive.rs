//! An archive of container logs in memory.

use std::collections::BTreeMap;
use std::io;

use async_trait::async_trait;
use jaco_core::node::containers::log_archive::{LogSegment, SegmentFilter, SegmentUpdate};
use jaco_core::ports::LogArchive;
use jaco_core::ports::container_logs::LogLine;
use parking_lot::Mutex;

/// Segments with all of their lines, by ID.
#[derive(Default)]
pub struct FakeLogArchive(Mutex<BTreeMap<String, SegmentUpdate>>);

#[async_trait]
impl LogArchive for FakeLogArchive {
    async fn segments(&self, filter: &SegmentFilter) -> io::Result<Vec<LogSegment>> {
        let archive = self.0.lock();
        let segments = archive.values().map(|stored| &stored.segment);
        Ok(segments
            .filter(|segment| filter.matches(segment))
            .cloned()
            .collect())
    }

    async fn lines(&self, id: &str) -> io::Result<Option<Vec<LogLine>>> {
        Ok(self.0.lock().get(id).map(|stored| stored.lines.clone()))
    }

    async fn append(&self, mut update: SegmentUpdate) -> io::Result<()> {
        let mut archive = self.0.lock();
        let id = update.segment.id();
        if let Some(stored) = archive.get(&id) {
            update.lines.splice(..0, stored.lines.iter().cloned());
        }
        if update.lines.len() != update.segment.lines {
            return Err(io::ErrorKind::InvalidInput.into());
        }

        update.segment.stored_bytes = update.segment.text_bytes as u64;
        archive.insert(id, update);
        Ok(())
    }

    async fn remove(&self, id: &str) -> io::Result<()> {
        self.0.lock().remove(id);
        Ok(())
    }

    async fn rescan(&self) -> io::Result<()> {
        Ok(())
    }
}
