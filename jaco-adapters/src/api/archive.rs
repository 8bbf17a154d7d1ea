//! Archives of images and volumes, to a daemon and from one member to another.

use async_trait::async_trait;
use jaco_core::images::push::Part;
use jaco_core::ports::container_runtime::Archive;
use jaco_core::ports::control_plane::Parts;
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

use super::convert::root_cause;
use crate::transport::proto::{internal, v1};

/// An archive that arrives in messages. The last one is empty: a call that is cut off looks like
/// one that has ended.
pub(super) struct ReceivedArchive<T>(pub(super) Streaming<T>);

/// The part that comes last.
const END: Result<Part, String> = Ok(Part::Sent(Vec::new()));

/// A message with a part of an archive.
pub(super) trait Piece: Send + 'static {
    fn data(self) -> Vec<u8>;
}

macro_rules! pieces {
    ($($message:ty),* $(,)?) => {$(
        impl Piece for $message {
            fn data(self) -> Vec<u8> {
                self.data
            }
        }
    )*};
}

pieces!(
    v1::ArchivePiece,
    v1::VolumePiece,
    internal::ImagePiece,
    internal::VolumePiece
);

#[async_trait]
impl<T: Piece> Archive for ReceivedArchive<T> {
    async fn next(&mut self) -> Option<Result<Vec<u8>, String>> {
        match self.0.message().await {
            Ok(Some(piece)) => Some(Ok(piece.data())).filter(|data| *data != Ok(Vec::new())),
            Ok(None) => Some(Err("the archive broke off".to_owned())),
            Err(status) => Some(Err(root_cause(&status))),
        }
    }
}

#[async_trait]
impl Parts for ReceivedArchive<v1::ImagePiece> {
    async fn next(&mut self) -> Option<Result<Part, String>> {
        match self.0.message().await {
            Ok(Some(piece)) if !piece.kept.is_empty() => Some(Ok(Part::Kept(piece.kept))),
            Ok(Some(piece)) => Some(Ok(Part::Sent(piece.data))).filter(|part| *part != END),
            Ok(None) => Some(Err("the archive broke off".to_owned())),
            Err(status) => Some(Err(root_cause(&status))),
        }
    }
}

/// Makes a call that takes an archive, after a `first` message. An archive that breaks off aborts
/// the call, so that nobody takes a part for the whole.
///
/// # Errors
/// Why it broke off.
pub(super) async fn send<T: Send + 'static, A>(
    first: T,
    mut archive: Box<dyn Archive>,
    message: impl Fn(Vec<u8>) -> T + Send + 'static,
    call: impl AsyncFnOnce(ReceiverStream<T>) -> A,
) -> Result<A, String> {
    let (sender, pieces) = mpsc::channel(1);
    let (breaks, broken) = oneshot::channel();
    tokio::spawn(async move {
        let mut piece = first;
        while sender.send(piece).await.is_ok() {
            piece = match archive.next().await {
                Some(Ok(data)) => message(data),
                Some(Err(reason)) => {
                    // While there is a sender, the messages have no end.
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
        answer = call(ReceiverStream::new(pieces)) => Ok(answer),
        Ok((reason, _sender)) = broken => Err(reason),
    }
}
