//! Archives on their way to the engine.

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

/// How long the engine may unpack an archive in silence.
const UNPACK_TIMEOUT: Duration = Duration::from_secs(600);

/// When the last piece of an archive was taken.
#[derive(Clone, Debug)]
pub(super) struct TransferProgress(Arc<Mutex<Instant>>);

/// An archive as the body of a request.
pub(super) fn outgoing(
    archive: Box<dyn Archive>,
) -> (
    impl Stream<Item = Result<Bytes, io::Error>> + Send + 'static,
    TransferProgress,
) {
    let progress = TransferProgress(Arc::new(Mutex::new(Instant::now())));
    let state = (archive, progress.clone());
    let pieces = futures::stream::unfold(state, |(mut archive, progress)| async {
        let piece = archive.next().await?;
        *progress.0.lock() = Instant::now();
        let piece = piece.map(Bytes::from).map_err(io::Error::other);
        Some((piece, (archive, progress)))
    });
    (pieces, progress)
}

impl TransferProgress {
    /// Waits for a call for as long as it takes pieces.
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
