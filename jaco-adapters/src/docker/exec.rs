//! Runs commands in containers, and attaches callers to the main process of one-off containers.

use std::pin::Pin;
use std::sync::Arc;

use async_trait::async_trait;
use bollard::container::{AttachContainerResults, LogOutput};
use bollard::errors::Error;
use bollard::exec::{StartExecOptions, StartExecResults};
use bollard::models::ExecConfig;
use futures::{Stream, StreamExt};
use jaco_core::id::ReplicaId;
use jaco_core::ports::RuntimeError;
use jaco_core::ports::container_exec::{
    ContainerExec, ExecInput, ExecInputs, ExecOutput, ExecOutputs, ExecRequest, Process,
};
use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio::task::AbortHandle;

use super::attached::{AttachTarget, DETACH_KEYS};
use super::engine::{DockerEngine, SHORT_TIMEOUT};
use super::error::DockerFailure;
use super::{DockerRuntime, forward, logs};

type ExecFrames = Pin<Box<dyn Stream<Item = Result<LogOutput, Error>> + Send>>;

#[async_trait]
impl ContainerExec for DockerRuntime {
    async fn exec(
        &self,
        replica: &ReplicaId,
        request: &ExecRequest,
        input: Box<dyn ExecInputs>,
    ) -> Result<Box<dyn ExecOutputs>, RuntimeError> {
        let engine = self.engine();
        let container = logs::inspect_replica(engine, replica).await?;
        let (target, connected) = match request.process {
            Process::New => start(engine, replica, request).await?,
            Process::Listening(port) => return forward::connect(&container, port, input).await,
            Process::Own => {
                let connected = self.lifecycle.attached.take(replica).ok_or_else(|| {
                    let reason = "cannot attach: the process has exited or is already attached";
                    RuntimeError::Refused(reason.to_owned())
                })?;
                (AttachTarget::Container(replica.to_string()), connected)
            }
        };
        if let Some(size) = request.terminal {
            target.resize(engine, size).await;
        }
        let feed = feed(Arc::clone(engine), target.clone(), input, connected.input);
        Ok(Box::new(Running {
            engine: Arc::clone(engine),
            target,
            output: Some(connected.output),
            feed: tokio::spawn(feed).abort_handle(),
        }))
    }
}

/// Starts a command in a running container.
async fn start(
    engine: &DockerEngine,
    replica: &ReplicaId,
    request: &ExecRequest,
) -> Result<(AttachTarget, AttachContainerResults), RuntimeError> {
    let docker = engine.client().await?.docker;
    let config = ExecConfig {
        attach_stdin: Some(true),
        attach_stdout: Some(true),
        attach_stderr: Some(true),
        tty: Some(request.terminal.is_some()),
        detach_keys: Some(DETACH_KEYS.to_owned()),
        cmd: Some(request.command.clone()),
        user: request.user.clone(),
        env: Some(
            request
                .environment
                .iter()
                .map(|(name, value)| format!("{name}={value}"))
                .collect(),
        ),
        working_dir: request.working_dir.clone(),
        ..Default::default()
    };
    let made = docker.create_exec(replica.as_str(), config);
    let id = engine.within(SHORT_TIMEOUT, made).await?.id;
    let options = StartExecOptions {
        tty: request.terminal.is_some(),
        ..Default::default()
    };
    let started = docker.start_exec(&id, Some(options));
    match engine.within(SHORT_TIMEOUT, started).await? {
        StartExecResults::Attached { output, input } => {
            let connected = AttachContainerResults { output, input };
            Ok((AttachTarget::Exec(id), connected))
        }
        StartExecResults::Detached => {
            let reason = "the engine did not attach to the command";
            Err(RuntimeError::Refused(reason.to_owned()))
        }
    }
}

async fn feed(
    engine: Arc<DockerEngine>,
    target: AttachTarget,
    mut input: Box<dyn ExecInputs>,
    mut stdin: Pin<Box<dyn AsyncWrite + Send>>,
) {
    while let Some(next) = input.next().await {
        match next {
            ExecInput::Resize(size) => target.resize(&engine, size).await,
            ExecInput::Data(data) => {
                let written = stdin.write_all(&data).await;
                if written.is_err() || stdin.flush().await.is_err() {
                    return;
                }
            }
        }
    }
    // Close the command's stdin. This fails harmlessly if the command has exited.
    let _ = stdin.shutdown().await;
}

/// The output of a running command.
struct Running {
    engine: Arc<DockerEngine>,
    target: AttachTarget,
    /// The output stream, or `None` once it has ended.
    output: Option<ExecFrames>,
    /// The task that forwards input. It is aborted when the output is dropped.
    feed: AbortHandle,
}

impl Drop for Running {
    fn drop(&mut self) {
        self.feed.abort();
    }
}

#[async_trait]
impl ExecOutputs for Running {
    fn id(&self) -> Option<String> {
        match &self.target {
            AttachTarget::Exec(id) => Some(id.clone()),
            AttachTarget::Container(_) => None,
        }
    }

    async fn next(&mut self) -> Option<Result<ExecOutput, RuntimeError>> {
        let next = self.output.as_mut()?.next().await;
        Some(match next {
            Some(Ok(LogOutput::StdErr { message })) => Ok(ExecOutput::Stderr(message.to_vec())),
            Some(Ok(output)) => Ok(ExecOutput::Stdout(output.into_bytes().to_vec())),
            Some(Err(error)) => {
                self.output = None;
                Err(DockerFailure::from(error).into())
            }
            None => {
                self.output = None;
                let code = self.target.exit_code(&self.engine).await;
                code.map(ExecOutput::Exit).map_err(RuntimeError::from)
            }
        })
    }
}
