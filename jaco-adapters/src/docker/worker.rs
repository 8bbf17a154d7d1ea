//! The daemon's side of the conversation with a worker.

use std::io;

use async_trait::async_trait;
use futures::stream::{self, FuturesOrdered};
use futures::{StreamExt, TryStreamExt};
use jaco_core::ports::BackupStoreError;
use jaco_core::ports::volume_copies::{FileCall, MAX_FILE_BYTES, RepositoryFiles, VolumeWorker};
use jaco_core::ports::volume_worker::wire::{FromDaemon, FromWorker};
use jaco_core::ports::volume_worker::{JobFailure, JobOutcome, JobRequest};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::net::unix::{ReadHalf, WriteHalf};

use super::worker_container::WorkerContainer;

/// Maximum number of a worker's file calls that run at the same time.
const MAX_CALLS: usize = 4;

type JobResult = Result<JobOutcome, JobFailure>;

/// A worker that has connected.
pub(super) struct ContainerWorker {
    pub(super) stream: UnixStream,
    pub(super) container: WorkerContainer,
}

#[async_trait]
impl VolumeWorker for ContainerWorker {
    async fn perform(&mut self, request: &JobRequest, files: &dyn RepositoryFiles) -> JobResult {
        match converse(&mut self.stream, request, files).await {
            Ok(result) => result,
            Err(error) => Err(JobFailure::other(self.container.explain(&error).await)),
        }
    }

    async fn set_urgent(&mut self, is_urgent: bool) {
        self.container.set_urgent(is_urgent).await;
    }

    async fn close(self: Box<Self>) {
        drop(self.stream);
        self.container.remove().await;
    }
}

/// Sends a job, and serves the worker's file calls until the job ends.
async fn converse(
    socket: &mut UnixStream,
    request: &JobRequest,
    files: &dyn RepositoryFiles,
) -> io::Result<JobResult> {
    let (reader, mut writer) = socket.split();
    send(&mut writer, &FromDaemon::Job(request.clone()), &[]).await?;

    // The worker parses files that a container has written, so it is not trusted further.
    let repository = Some((request.deployment.as_str(), request.volume.as_str()));

    // The stream keeps a message that is partly read while an answer is sent.
    let mut messages = stream::try_unfold(reader, receive_message).boxed();
    let mut calls = FuturesOrdered::new();
    loop {
        tokio::select! {
            message = messages.try_next(), if calls.len() < MAX_CALLS => match message? {
                Some((FromWorker::Done(result), _)) => return Ok(result),
                Some((FromWorker::File(call), data)) if call.repository() == repository => {
                    calls.push_back(answer(files, call, data));
                }
                _ => return Err(io::ErrorKind::PermissionDenied.into()),
            },
            Some((answer, data)) = calls.next() => send(&mut writer, &answer, &data).await?,
        }
    }
}

async fn answer(
    files: &dyn RepositoryFiles,
    call: FileCall,
    data: Vec<u8>,
) -> (FromDaemon, Vec<u8>) {
    match files.call(&call, data).await {
        Ok(data) => (FromDaemon::Answer, data),
        Err(BackupStoreError::NotFound) => (FromDaemon::Missing, Vec::new()),
        Err(error) if error.is_full() => (FromDaemon::NoRoom(error.to_string()), Vec::new()),
        Err(error) => (FromDaemon::Failed(error.to_string()), Vec::new()),
    }
}

async fn send(writer: &mut WriteHalf<'_>, message: &FromDaemon, data: &[u8]) -> io::Result<()> {
    let json = serde_json::to_vec(message)?;
    for block in [&json, data] {
        let length = u32::try_from(block.len()).map_err(io::Error::other)?;
        writer.write_u32(length).await?;
        writer.write_all(block).await?;
    }
    Ok(())
}

/// Returns the next message with its data, and the reader for the one after it.
async fn receive_message(
    mut reader: ReadHalf<'_>,
) -> io::Result<Option<((FromWorker, Vec<u8>), ReadHalf<'_>)>> {
    let message = serde_json::from_slice(&receive_block(&mut reader).await?)?;
    let data = receive_block(&mut reader).await?;
    Ok(Some(((message, data), reader)))
}

async fn receive_block(reader: &mut ReadHalf<'_>) -> io::Result<Vec<u8>> {
    let length = reader.read_u32().await? as usize;
    if length > MAX_FILE_BYTES {
        return Err(io::ErrorKind::FileTooLarge.into());
    }

    let mut block = vec![0; length];
    reader.read_exact(&mut block).await?;
    Ok(block)
}
