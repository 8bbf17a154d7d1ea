//! Stores segments of container logs as blobs (ADR 0028).
//!
//! A blob is the segment's description as one line of JSON, followed by its lines as a protobuf
//! message in a zstd frame. The blob store encrypts it and replaces files atomically.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::sync::Arc;

use async_trait::async_trait;
use jaco_core::node::containers::log_archive::{
    self, LogSegment, SEGMENT_BYTES, SegmentFilter, SegmentUpdate,
};
use jaco_core::ports::container_logs::LogLine;
use jaco_core::ports::{BlobStore, DataDisk, LogArchive};
use prost::Message;
use tokio::sync::{Mutex, MutexGuard};
use tokio::task::spawn_blocking;

use crate::transport::proto::internal::ArchivedLines;

/// The log archive of one node.
pub struct ZstdLogArchive {
    store: Arc<dyn BlobStore>,
    disk: Arc<dyn DataDisk>,
    index: Mutex<SegmentIndex>,
}

/// The descriptions of the stored segments, which are read from the disk on first use.
#[derive(Default)]
struct SegmentIndex {
    is_loaded: bool,
    by_id: BTreeMap<String, StoredSegment>,
}

struct StoredSegment {
    hash: String,
    segment: LogSegment,
}

impl ZstdLogArchive {
    /// Creates an archive in `store`, which must hold nothing else.
    pub fn new(store: Arc<dyn BlobStore>, disk: Arc<dyn DataDisk>) -> Self {
        Self {
            store,
            disk,
            index: Mutex::default(),
        }
    }

    async fn index(&self) -> io::Result<MutexGuard<'_, SegmentIndex>> {
        let mut index = self.index.lock().await;
        if !index.is_loaded {
            self.scan(&mut index).await?;
        }
        Ok(index)
    }

    async fn scan(&self, index: &mut SegmentIndex) -> io::Result<()> {
        let mut unknown: BTreeSet<String> = self.store.list().await?.into_keys().collect();
        index.by_id.retain(|_, stored| unknown.remove(&stored.hash));
        for hash in unknown {
            let blob = match self.store.get(&hash).await {
                // An error of the system, such as too many open files, may be temporary.
                Err(error) if error.raw_os_error().is_some() => return Err(error),
                blob => blob.ok().flatten(),
            };
            let segment = blob.and_then(|blob| serde_json::from_slice(split(&blob).0).ok());
            match segment {
                Some(segment) => self.insert(index, StoredSegment { hash, segment }).await?,
                None => self.store.remove(&hash).await?,
            }
        }
        index.is_loaded = true;
        Ok(())
    }

    /// Adds a stored segment to the index. If it has two versions, deletes the shorter one.
    async fn insert(&self, index: &mut SegmentIndex, new: StoredSegment) -> io::Result<()> {
        let id = new.segment.id();
        let outdated = match index.by_id.get(&id) {
            Some(old) if old.hash == new.hash => None,
            Some(old) if old.segment.lines > new.segment.lines => Some(new),
            _ => index.by_id.insert(id, new),
        };
        match outdated {
            Some(outdated) => self.store.remove(&outdated.hash).await,
            None => Ok(()),
        }
    }

    async fn blob(&self, index: &SegmentIndex, id: &str) -> io::Result<Option<Vec<u8>>> {
        match index.by_id.get(id) {
            Some(stored) => self.store.get(&stored.hash).await,
            None => Ok(None),
        }
    }
}

#[async_trait]
impl LogArchive for ZstdLogArchive {
    async fn segments(&self, filter: &SegmentFilter) -> io::Result<Vec<LogSegment>> {
        let index = self.index().await?;
        let all = index.by_id.values().map(|stored| &stored.segment);
        Ok(all.filter(|it| filter.matches(it)).cloned().collect())
    }

    async fn lines(&self, id: &str) -> io::Result<Option<Vec<LogLine>>> {
        let Some(blob) = self.blob(&*self.index().await?, id).await? else {
            return Ok(None);
        };
        let message = spawn_blocking(move || decode(&blob)).await??;
        Ok(Some(message.lines.into_iter().map(Into::into).collect()))
    }

    async fn append(&self, update: SegmentUpdate) -> io::Result<()> {
        if !self.disk.usage().is_none_or(log_archive::has_room) {
            let message = format!("the disk of {} is almost full", self.disk.path());
            return Err(io::Error::new(ErrorKind::StorageFull, message));
        }
        let mut index = self.index().await?;
        let old = self.blob(&index, &update.segment.id()).await?;
        let (segment, blob) = spawn_blocking(move || encode(old.as_deref(), update)).await??;
        let hash = self.store.put(blob).await?;
        self.insert(&mut index, StoredSegment { hash, segment })
            .await
    }

    async fn remove(&self, id: &str) -> io::Result<()> {
        let mut index = self.index().await?;
        match index.by_id.remove(id) {
            Some(stored) => self.store.remove(&stored.hash).await,
            None => Ok(()),
        }
    }

    async fn rescan(&self) -> io::Result<()> {
        self.scan(&mut *self.index.lock().await).await
    }
}

/// Splits a blob into the description and the compressed lines.
fn split(blob: &[u8]) -> (&[u8], &[u8]) {
    blob.split_at(memchr::memchr(b'\n', blob).map_or(0, |end| end + 1))
}

fn decode(blob: &[u8]) -> io::Result<ArchivedLines> {
    // The line that fills a segment exceeds its size.
    let bytes = zstd::bulk::decompress(split(blob).1, 2 * SEGMENT_BYTES)?;
    ArchivedLines::decode(bytes.as_slice()).map_err(io::Error::other)
}

/// Returns the blob that results from an update of the blob `old`, and its description.
fn encode(old: Option<&[u8]>, update: SegmentUpdate) -> io::Result<(LogSegment, Vec<u8>)> {
    let SegmentUpdate { mut segment, lines } = update;
    let mut message = old.map(decode).transpose()?.unwrap_or_default();
    message.lines.extend(lines.into_iter().map(Into::into));
    if message.lines.len() != segment.lines {
        let message = format!("log segment {} changed during an update", segment.id());
        return Err(io::Error::new(ErrorKind::InvalidInput, message));
    }
    let level = zstd::DEFAULT_COMPRESSION_LEVEL;
    let compressed = zstd::bulk::compress(&message.encode_to_vec(), level)?;
    segment.stored_bytes = compressed.len() as u64;
    let mut blob = serde_json::to_vec(&segment)?;
    blob.push(b'\n');
    blob.extend(compressed);
    Ok((segment, blob))
}
