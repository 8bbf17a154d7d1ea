//! Streams archives to API callers.

use std::time::{Duration, Instant};

use jaco_core::access::Caller;
use jaco_core::error::{Error, ErrorCode};
use jaco_core::ports::container_runtime::Archive;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Response, Status};

use super::{Api, RIGHTS_CHECK_INTERVAL, refuse};

/// Maximum time to wait for a stalled reader, whose archive may occupy disk space.
const READ_TIMEOUT: Duration = Duration::from_secs(30);
const TOO_SLOW: &str = "client stopped reading the archive for 30 s";

pub(super) type Messages<T> = ReceiverStream<Result<T, Status>>;

impl Api {
    /// Streams an archive for as long as the caller keeps reading and remains authorized. `code` is
    /// the error code if the archive is interrupted.
    pub(super) fn stream_archive<T: Send + 'static>(
        &self,
        caller: Caller,
        mut archive: Box<dyn Archive>,
        code: ErrorCode,
        message: impl Fn(Vec<u8>) -> T + Send + 'static,
    ) -> Response<Messages<T>> {
        let (sender, receiver) = mpsc::channel(1);
        let api = self.clone();
        let archive_interrupted = move |reason| refuse(Error::new(code, reason));
        tokio::spawn(async move {
            let mut checked = Instant::now();
            while let Some(chunk) = archive.next().await {
                let mut chunk = chunk.map_err(archive_interrupted).map(&message);
                if checked.elapsed() > RIGHTS_CHECK_INTERVAL {
                    checked = Instant::now();
                    chunk = api.reauthorize(&caller).await.map_err(refuse).and(chunk);
                }
                let is_last = chunk.is_err();
                match tokio::time::timeout(READ_TIMEOUT, sender.send(chunk)).await {
                    Ok(Ok(())) if !is_last => {}
                    Ok(_) => return,
                    Err(_) => {
                        // The error signals that the archive is incomplete.
                        drop(archive);
                        let _ = sender
                            .send(Err(archive_interrupted(TOO_SLOW.to_owned())))
                            .await;
                        return;
                    }
                }
            }
        });
        Response::new(ReceiverStream::new(receiver))
    }
}
