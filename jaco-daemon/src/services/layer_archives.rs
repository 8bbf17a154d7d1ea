//! Writes an archive for each node, with only the layers that it lacks.
//!
//! The documents come last, after every layer has been verified. An engine loads nothing without
//! them.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use jaco_core::error::Error;
use jaco_core::id::NodeName;
use jaco_core::images::contents::{ImageContents, blob_path, invalid_image};
use jaco_core::images::layers::ImageOffer;
use jaco_core::images::view::image_transfer::{ImageEvent, LayerProgress};
use jaco_core::ports::container_runtime::{Archive, ImageEvents};
use tokio::time::timeout;

use super::image_feeds::ImageFeeds;
use super::layer_check::LayerCheck;
use crate::ports::Executor;

/// Size of a tar block, in bytes.
const BLOCK: usize = 512;
/// Maximum time to wait for a chunk, since other pushes may be waiting for this one.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(300);

/// The archives of one push.
pub(crate) struct LayerArchives<'a> {
    pub(crate) offer: &'a ImageOffer,
    pub(crate) contents: &'a ImageContents,
    /// The number of base layers that each node has.
    pub(crate) reused: &'a BTreeMap<NodeName, usize>,
    pub(crate) source: Box<dyn Archive>,
    pub(crate) feeds: ImageFeeds,
    pub(crate) executor: Arc<dyn Executor>,
    pub(crate) events: &'a dyn ImageEvents,
}

impl LayerArchives<'_> {
    /// Writes the archives from a source that leaves out the first `skipped` layers.
    pub(crate) async fn write(mut self, skipped: usize) -> Result<(), Error> {
        let mut progress = self.planned_progress();
        self.events
            .send(ImageEvent::Progress(progress.clone()))
            .await;

        for index in skipped..self.contents.layers.len() {
            if let Err(error) = self.copy_layer(index, &mut progress).await {
                let reason = format!("layer {}: {error}", index + 1);
                self.feeds.send(Err(reason.clone()), |_| true).await;
                return Err(invalid_image(&reason));
            }
        }

        for (path, text) in self.contents.documents(&self.offer.name) {
            let size = text.len() as u64;
            let file = [header(&path, size), text.into_bytes(), padding(size)].concat();
            self.feeds.send(Ok(Arc::new(file)), |_| true).await;
        }
        self.feeds
            .send(Ok(Arc::new(vec![0; 2 * BLOCK])), |_| true)
            .await;
        Ok(())
    }

    fn planned_progress(&self) -> BTreeMap<NodeName, LayerProgress> {
        let of_node = |(node, reused): (&NodeName, &usize)| {
            let lacking = &self.contents.layers[*reused..];
            let progress = LayerProgress {
                layers: lacking.len(),
                total_bytes: lacking.iter().map(|layer| layer.size).sum(),
                sent_bytes: 0,
            };
            (node.clone(), progress)
        };
        self.reused.iter().map(of_node).collect()
    }

    async fn copy_layer(
        &mut self,
        index: usize,
        progress: &mut BTreeMap<NodeName, LayerProgress>,
    ) -> io::Result<()> {
        let layer = &self.contents.layers[index];
        let reused = self.reused;
        let lacks_it = |node: &NodeName| reused[node] <= index;
        let header = header(&blob_path(&layer.digest), layer.size);
        self.feeds.send(Ok(Arc::new(header)), lacks_it).await;

        let mut check = LayerCheck::new(layer.encoding)?;
        let mut remaining = layer.size;
        while remaining > 0 {
            if self.feeds.is_empty() {
                // Every node has failed, and reports its own reason.
                return Ok(());
            }

            let chunk = self.next_chunk().await?;
            let size = chunk.len() as u64;
            remaining = remaining
                .checked_sub(size)
                .ok_or_else(|| io::Error::other("it is longer than announced"))?;

            let hashed = Arc::clone(&chunk);
            let checked = self.executor.unblock(move || check.add(&hashed)).await;
            check = checked.map_err(|_| io::Error::other("its decoder has panicked"))??;

            for node in self.feeds.send(Ok(chunk), lacks_it).await {
                progress
                    .entry(node)
                    .and_modify(|node| node.sent_bytes += size);
            }
            self.events
                .send(ImageEvent::Progress(progress.clone()))
                .await;
        }
        check.finish(&layer.digest, &self.offer.image.diff_ids[index])?;

        // Between members, an empty chunk would end the archive.
        let padding = padding(layer.size);
        if !padding.is_empty() {
            self.feeds.send(Ok(Arc::new(padding)), lacks_it).await;
        }
        Ok(())
    }

    async fn next_chunk(&mut self) -> io::Result<Arc<Vec<u8>>> {
        match timeout(CHUNK_TIMEOUT, self.source.next()).await {
            Ok(Some(chunk)) => chunk.map(Arc::new).map_err(io::Error::other),
            Ok(None) => Err(io::Error::other("it is shorter than announced")),
            Err(_) => Err(io::Error::other("no data has arrived for 5 minutes")),
        }
    }
}

fn header(path: &str, size: u64) -> Vec<u8> {
    let mut header = tar::Header::new_gnu();
    header
        .set_path(path)
        .expect("paths are fixed names or checked digests");
    header.set_entry_type(tar::EntryType::Regular);
    header.set_mode(0o644);
    header.set_size(size);
    header.set_cksum();
    header.as_bytes().to_vec()
}

fn padding(size: u64) -> Vec<u8> {
    vec![0; (size.next_multiple_of(BLOCK as u64) - size) as usize]
}
