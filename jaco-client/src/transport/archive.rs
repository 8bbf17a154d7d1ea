//! Streams image and volume archives to a daemon and between members.

use async_trait::async_trait;
use jaco_core::images::push::Part;
use jaco_core::ports::container_runtime::Archive;
use jaco_core::ports::control_plane::Parts;
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

use super::convert::root_cause;
use crate::transport::proto::{internal, v1};

/// An archive received as a stream of messages. An empty message marks the end, because an aborted
/// call is otherwise indistinguishable from a finished one.
pub struct ReceivedArchive<T>(pub Streaming<T>);

/// The empty part that marks the end of an archive.
const END_MARKER: Result<Part, String> = Ok(Part::Sent(Vec::new()));

/// A message that carries a chunk of an archive.
pub trait ArchiveChunk: Send + 'static {
    /// Returns the bytes of the chunk.
    fn data(self) -> Vec<u8>;
}

macro_rules! chunks {
    ($($message:ty),* $(,)?) => {$(
        impl ArchiveChunk for $message {
            fn data(self) -> Vec<u8> {
                self.data
            }
        }
    )*};
}

chunks!(
    v1::ArchivePiece,
    v1::ImagePiece,
    v1::VolumePiece,
    internal::ImagePiece,
    internal::VolumePiece
);

#[async_trait]
impl<T: ArchiveChunk> Archive for ReceivedArchive<T> {
    async fn next(&mut self) -> Option<Result<Vec<u8>, String>> {
        match self.0.message().await {
            Ok(Some(chunk)) => Some(Ok(chunk.data())).filter(|data| *data != Ok(Vec::new())),
            Ok(None) => Some(Err("archive stream ended early".to_owned())),
            Err(status) => Some(Err(root_cause(&status))),
        }
    }
}

#[async_trait]
impl Parts for ReceivedArchive<v1::ImagePiece> {
    async fn next(&mut self) -> Option<Result<Part, String>> {
        match self.0.message().await {
            Ok(Some(chunk)) if !chunk.kept.is_empty() => Some(Ok(Part::Kept(chunk.kept))),
            Ok(Some(chunk)) => Some(Ok(Part::Sent(chunk.data))).filter(|part| *part != END_MARKER),
            Ok(None) => Some(Err("archive stream ended early".to_owned())),
            Err(status) => Some(Err(root_cause(&status))),
        }
    }
}

/// Streams `first` and then an archive to a call. If reading the archive fails, aborts the call so
/// that the receiver cannot mistake a partial archive for a complete one.
///
/// # Errors
///
/// Returns the reason why reading the archive failed.
pub async fn send<T: Send + 'static, A>(
    first: T,
    mut archive: Box<dyn Archive>,
    message: impl Fn(Vec<u8>) -> T + Send + 'static,
    call: impl AsyncFnOnce(ReceiverStream<T>) -> A,
) -> Result<A, String> {
    let (sender, chunks) = mpsc::channel(1);
    let (breaks, broken) = oneshot::channel();
    tokio::spawn(async move {
        let mut chunk = first;
        while sender.send(chunk).await.is_ok() {
            chunk = match archive.next().await {
                Some(Ok(data)) => message(data),
                Some(Err(reason)) => {
                    // Keep the sender alive, so that the stream is aborted instead of ending
                    // normally.
                    let _ = breaks.send((reason, sender));
                    return;
                }
                None => {
                    let _ = sender.send(message(Vec::new())).await;
                    return;
                }
            };
        }
    });

    tokio::select! {
        answer = call(ReceiverStream::new(chunks)) => Ok(answer),
        Ok((reason, _sender)) = broken => Err(reason),
    }
}
