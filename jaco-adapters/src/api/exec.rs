//! The `exec` message streams, shared by the public API and the member API.

use std::time::Duration;

use async_trait::async_trait;
use jaco_client::transport::convert::{invalid, root_cause};
use jaco_client::transport::exec::{BUFFERED_MESSAGES, inputs, size_to_proto};
use jaco_core::cluster::one_off::OneOffRequest;
use jaco_core::id::{DeploymentName, ReplicaId, ServiceName};
use jaco_core::ports::RuntimeError;
use jaco_core::ports::container_exec::{
    ContainerExec, ExecInput, ExecInputs, ExecOutput, ExecOutputs, ExecRequest, Process,
    TerminalSize,
};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Status, Streaming};

use crate::transport::proto::internal::Frame;
use crate::transport::proto::internal::node_client::NodeClient;
use crate::transport::proto::internal::processes_client::ProcessesClient;
use crate::transport::proto::v1 as proto;

/// The interval at which an open stream checks that its token is still valid.
pub(super) const RIGHTS_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The response header in which a member returns the ID of a command.
pub(super) const ID_HEADER: &str = "jaco-exec-id";

pub(super) type Outputs = ReceiverStream<Result<proto::ExecOutput, Status>>;

/// The input of a command, received from a gRPC stream.
pub(super) struct ReceivedInput(pub(super) Streaming<proto::ExecInput>);

#[async_trait]
impl ExecInputs for ReceivedInput {
    async fn next(&mut self) -> Option<ExecInput> {
        let input = self.0.message().await.ok()??;
        Some(match input.resize {
            Some(size) => ExecInput::Resize(size_from_proto(size)),
            None => ExecInput::Data(input.data),
        })
    }
}

fn size_from_proto(size: proto::TerminalSize) -> TerminalSize {
    let cells = |count: u32| u16::try_from(count).unwrap_or(u16::MAX);
    TerminalSize {
        rows: cells(size.rows),
        columns: cells(size.columns),
    }
}

/// Converts the first message of a call into an exec request.
pub(super) fn request(start: &proto::ExecStart) -> ExecRequest {
    ExecRequest {
        process: match (start.one_off, u16::try_from(start.port)) {
            (false, Ok(0) | Err(_)) => Process::New,
            (false, Ok(port)) => Process::Listening(port),
            (true, _) => Process::Own,
        },
        command: start.command.clone(),
        terminal: start.terminal.map(size_from_proto),
        user: Some(start.user.clone()).filter(|user| !user.is_empty()),
        environment: start.environment.clone().into_iter().collect(),
        working_dir: Some(start.working_dir.clone()).filter(|path| !path.is_empty()),
    }
}

/// Converts the request for a one-off container into its service and its settings.
pub(super) fn one_off_request(
    start: proto::ExecStart,
) -> Result<((DeploymentName, ServiceName), OneOffRequest), Status> {
    let Some((deployment, service)) = start.target.split_once('/') else {
        return Err(invalid("target", "expected <deployment>/<service>"));
    };
    let exec = request(&start);

    let wanted = OneOffRequest {
        command: exec.command,
        entrypoint: Some(start.entrypoint).filter(|words| !words.is_empty()),
        environment: exec.environment,
        working_dir: exec.working_dir,
        user: exec.user,
        terminal: exec.terminal,
    };
    Ok(((deployment.into(), service.into()), wanted))
}

/// Streams the output of a command as messages. `still_authorized` is polled periodically; if it
/// fails, its error ends the stream.
pub(super) fn outputs<F>(
    mut outputs: Box<dyn ExecOutputs>,
    still_authorized: impl Fn() -> F + Send + Sync + 'static,
) -> Outputs
where
    F: Future<Output = Result<(), Status>> + Send,
{
    let (sender, receiver) = mpsc::channel(BUFFERED_MESSAGES);
    tokio::spawn(async move {
        // Send an empty message to signal that the command has started, even if it prints nothing.
        let _ = sender.send(Ok(proto::ExecOutput::default())).await;
        let mut refused = std::pin::pin!(refusal(&still_authorized));
        loop {
            let next = tokio::select! {
                next = outputs.next() => next,
                refused = &mut refused => {
                    let _ = sender.send(Err(refused)).await;
                    return;
                }
                () = sender.closed() => return,
            };
            let Some(output) = next else { return };
            let output = output.map_err(|error| Status::unavailable(error.to_string()));
            // Keep checking authorization while the client is not reading.
            let is_sent = tokio::select! {
                sent = sender.send(output.map(message)) => sent.is_ok(),
                _ = &mut refused => false,
            };
            if !is_sent {
                return;
            }
        }
    });
    ReceiverStream::new(receiver)
}

/// Completes when the caller is no longer authorized.
async fn refusal<F: Future<Output = Result<(), Status>>>(
    still_authorized: &impl Fn() -> F,
) -> Status {
    loop {
        tokio::time::sleep(RIGHTS_CHECK_INTERVAL).await;
        if let Err(refused) = still_authorized().await {
            return refused;
        }
    }
}

fn message(output: ExecOutput) -> proto::ExecOutput {
    let (data, stderr, exit_code) = match output {
        ExecOutput::Stdout(data) => (data, false, None),
        ExecOutput::Stderr(data) => (data, true, None),
        ExecOutput::Exit(code) => (Vec::new(), false, Some(code)),
    };
    proto::ExecOutput {
        data,
        stderr,
        exit_code,
    }
}

/// Runs commands in the containers of another member.
pub struct RemoteExec(pub Channel);

#[async_trait]
impl ContainerExec for RemoteExec {
    async fn exec(
        &self,
        replica: &ReplicaId,
        request: &ExecRequest,
        input: Box<dyn ExecInputs>,
    ) -> Result<Box<dyn ExecOutputs>, RuntimeError> {
        let start = proto::ExecStart {
            target: replica.to_string(),
            command: request.command.clone(),
            terminal: request.terminal.map(size_to_proto),
            user: request.user.clone().unwrap_or_default(),
            one_off: request.process == Process::Own,
            port: match request.process {
                Process::Listening(port) => port.into(),
                Process::New | Process::Own => 0,
            },
            environment: request.environment.clone().into_iter().collect(),
            working_dir: request.working_dir.clone().unwrap_or_default(),
            entrypoint: Vec::new(),
        };
        let outputs = NodeClient::new(self.0.clone())
            .exec(inputs(start, input))
            .await;
        let outputs = outputs.map_err(|status| remote_error(&status))?;
        let id = outputs
            .metadata()
            .get(ID_HEADER)
            .and_then(|id| id.to_str().ok());
        Ok(Box::new(RemoteOutputs {
            id: id.map(str::to_owned),
            stream: outputs.into_inner(),
        }))
    }

    async fn kill(&self, id: &str) -> Result<(), RuntimeError> {
        let json = serde_json::json!(id).to_string().into_bytes();

        ProcessesClient::new(self.0.clone())
            .kill(Frame { json })
            .await
            .map(drop)
            .map_err(|status| remote_error(&status))
    }
}

/// Converts the failure of a call to another node. If Docker is at fault there, the node's own
/// message names it. Only a failure of the connection has a source.
pub(super) fn remote_error(status: &Status) -> RuntimeError {
    let reason = root_cause(status);
    if std::error::Error::source(status).is_some() {
        return RuntimeError::Refused(format!("its node is unreachable: {reason}"));
    }
    RuntimeError::Refused(reason)
}

struct RemoteOutputs {
    id: Option<String>,
    stream: Streaming<proto::ExecOutput>,
}

#[async_trait]
impl ExecOutputs for RemoteOutputs {
    fn id(&self) -> Option<String> {
        self.id.clone()
    }

    async fn next(&mut self) -> Option<Result<ExecOutput, RuntimeError>> {
        let output = self.stream.message().await.transpose()?;
        Some(match output {
            Ok(output) => Ok(match (output.exit_code, output.stderr) {
                (Some(code), _) => ExecOutput::Exit(code),
                (None, true) => ExecOutput::Stderr(output.data),
                (None, false) => ExecOutput::Stdout(output.data),
            }),
            Err(status) => Err(remote_error(&status)),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_connection_is_not_blamed_on_docker() {
        let lost = Status::from_error(Box::new(std::io::Error::other("reset")));
        assert_eq!(
            remote_error(&lost).to_string(),
            "its node is unreachable: reset"
        );

        let refused = Status::unavailable("paused");
        assert_eq!(remote_error(&refused).to_string(), "paused");
    }
}
