//! The daemon's side of the conversation with a worker.

use std::io;

use async_trait::async_trait;
use jaco_core::ports::volume_copies::{
    MAX_FILE_BYTES, RepositoryFiles, VolumeWorker, WorkerMessage, WorkerReply, WorkerRequest,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;

use super::launch::HelperContainer;

/// A worker that has connected.
pub(super) struct ContainerWorker {
    pub(super) stream: UnixStream,
    pub(super) container: HelperContainer,
}

impl ContainerWorker {
    async fn send(&mut self, block: &[u8]) -> io::Result<()> {
        let length = u32::try_from(block.len()).map_err(io::Error::other)?;
        self.stream.write_u32(length).await?;
        self.stream.write_all(block).await
    }

    async fn receive(&mut self) -> io::Result<Vec<u8>> {
        let length = self.stream.read_u32().await? as usize;
        if length > MAX_FILE_BYTES {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        let mut block = vec![0; length];
        self.stream.read_exact(&mut block).await?;
        Ok(block)
    }

    async fn converse(
        &mut self,
        request: &WorkerRequest,
        files: &dyn RepositoryFiles,
    ) -> io::Result<Result<WorkerReply, String>> {
        self.send(&serde_json::to_vec(request)?).await?;
        loop {
            let message = serde_json::from_slice(&self.receive().await?)?;
            let data = self.receive().await?;
            let call = match message {
                WorkerMessage::Done(outcome) => return Ok(outcome),
                WorkerMessage::File(call) => call,
            };
            // The worker parses files that a container has written, so it is not trusted further.
            if call.repository() != Some((&request.deployment, &request.volume)) {
                return Err(io::ErrorKind::PermissionDenied.into());
            }
            match files.call(&call, data).await {
                Ok(answer) => self.send(&answer).await?,
                Err(error) => {
                    let path = call.path().unwrap_or_default();
                    return Ok(Err(format!("{path:.100}: {error}")));
                }
            }
        }
    }
}

#[async_trait]
impl VolumeWorker for ContainerWorker {
    async fn run(
        &mut self,
        request: &WorkerRequest,
        files: &dyn RepositoryFiles,
    ) -> Result<WorkerReply, String> {
        let outcome = self.converse(request, files).await;
        outcome.map_err(|error| format!("the container that copies the volume failed: {error}"))?
    }

    async fn close(self: Box<Self>) {
        drop(self.stream);
        self.container.remove().await;
    }
}
