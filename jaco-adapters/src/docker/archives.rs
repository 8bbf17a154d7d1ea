//! Streams archives to the engine.

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::Stream;
use jaco_core::ports::container_runtime::Archive;
use parking_lot::Mutex;

use super::engine::no_answer;
use super::error::DockerFailure;

/// Maximum time that the engine may spend unpacking without reading more input.
const UNPACK_TIMEOUT: Duration = Duration::from_secs(600);

/// The time at which the engine last read a chunk of an archive.
#[derive(Clone, Debug)]
pub(super) struct TransferProgress(Arc<Mutex<Instant>>);

/// Converts an archive into a request body, with a tracker of its progress.
pub(super) fn outgoing(
    archive: Box<dyn Archive>,
) -> (
    impl Stream<Item = Result<Bytes, io::Error>> + Send + 'static,
    TransferProgress,
) {
    let progress = TransferProgress(Arc::new(Mutex::new(Instant::now())));
    let state = (archive, progress.clone());
    let chunks = futures::stream::unfold(state, |(mut archive, progress)| async {
        let chunk = archive.next().await?;
        *progress.0.lock() = Instant::now();
        let chunk = chunk.map(Bytes::from).map_err(io::Error::other);
        Some((chunk, (archive, progress)))
    });
    (chunks, progress)
}

impl TransferProgress {
    /// Waits for a call, timing out only if the engine stops reading chunks.
    pub(super) async fn wait<T>(&self, call: impl Future<Output = T>) -> Result<T, DockerFailure> {
        let mut call = pin!(call);
        loop {
            match tokio::time::timeout(UNPACK_TIMEOUT, &mut call).await {
                Ok(done) => return Ok(done),
                Err(_) if self.0.lock().elapsed() < UNPACK_TIMEOUT => {}
                Err(_) => return Err(no_answer(UNPACK_TIMEOUT)),
            }
        }
    }
}
