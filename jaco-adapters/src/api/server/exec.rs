//! The `Exec` service: runs commands in replicas on any node, and in one-off containers.

use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use jaco_client::transport::convert::invalid;
use jaco_core::access::{Caller, Role};
use jaco_core::cluster::Command;
use jaco_core::error::{Error, ErrorCode};
use jaco_core::id::NodeName;
use jaco_core::ports::container_exec::{ExecOutputs, Process};
use jaco_core::status::replica::exec_target;
use tonic::{Request, Response, Status, Streaming, async_trait};

use super::{Api, refuse};
use crate::api::exec::{Outputs, ReceivedInput, one_off_request, outputs, request};
use crate::transport::Reply;
use crate::transport::proto::v1 as proto;
use crate::transport::proto::v1::exec_server::Exec;

#[async_trait]
impl Exec for Api {
    type RunStream = Outputs;

    async fn run(&self, call: Request<Streaming<proto::ExecInput>>) -> Reply<Outputs> {
        let (caller, mut input) = self.authenticated(call)?;
        let first = input.next().await.transpose()?.unwrap_or_default();
        let start = first.start.unwrap_or_default();
        let wanted = request(&start);
        let port = match wanted.process {
            Process::Listening(port) => Some(port),
            Process::New | Process::Own => None,
        };
        if start.command.is_empty() && port.is_none() {
            return Err(invalid("command", "missing command"));
        }
        let state = self.visible_state(&caller, false).await?;
        let replica = exec_target(&state, &start.target).map_err(refuse)?.clone();
        self.require(&caller, Role::Deploy, &replica.deployment)
            .await?;
        // The write makes the leader check the caller's rights again, and records the access in the
        // audit log.
        let entry = Command::Exec {
            deployment: replica.deployment.clone(),
            replica: replica.id.clone(),
            port,
        };
        self.write(&caller, entry).await?;
        let input = Box::new(ReceivedInput(input));
        let running = self.control_plane.exec(&replica.id, &wanted, input);
        let running = running.await.map_err(|error| {
            let message = format!("{}: {error}", replica.id);
            refuse(Error::new(ErrorCode::DockerError, message))
        })?;
        let command = running.id().map(|id| StartedCommand {
            node: replica.node.clone(),
            id,
        });
        Ok(Response::new(
            self.authorized_outputs(running, caller, command),
        ))
    }

    type RunOneOffStream = BoxStream<'static, Result<proto::ExecOutput, Status>>;

    async fn run_one_off(
        &self,
        call: Request<Streaming<proto::ExecInput>>,
    ) -> Reply<Self::RunOneOffStream> {
        let (caller, mut input) = self.authenticated(call)?;
        let first = input.next().await.transpose()?.unwrap_or_default();
        let (target, wanted) = one_off_request(first.start.unwrap_or_default())?;
        self.require(&caller, Role::Deploy, &target.0).await?;
        let input = Box::new(ReceivedInput(input));
        let api = self.clone();
        let started = async move {
            let running = api.control_plane.run(&caller, target, wanted, input);
            let running = running.await.map_err(refuse)?;
            Ok::<_, Status>(api.authorized_outputs(running, caller, None))
        };
        // Start the response immediately: it must begin within two minutes, and an image pull may
        // take longer.
        Ok(Response::new(stream::once(started).try_flatten().boxed()))
    }
}

/// A command that would outlive its stream.
#[derive(Clone)]
struct StartedCommand {
    node: NodeName,
    id: String,
}

impl Api {
    /// Streams a command's output until the caller's token ends, and then kills the command.
    fn authorized_outputs(
        &self,
        running: Box<dyn ExecOutputs>,
        caller: Caller,
        command: Option<StartedCommand>,
    ) -> Outputs {
        let api = self.clone();

        outputs(running, move || {
            api.clone().kill_if_revoked(caller.clone(), command.clone())
        })
    }

    async fn kill_if_revoked(
        self,
        caller: Caller,
        command: Option<StartedCommand>,
    ) -> Result<(), Status> {
        let Err(error) = self.reauthorize(&caller).await else {
            return Ok(());
        };

        // The stream ends at once, and its end must not cancel the kill.
        if matches!(
            error.code,
            ErrorCode::TokenRevoked | ErrorCode::TokenInvalid
        ) && let Some(StartedCommand { node, id }) = command
            && let Ok(member) = self.control_plane.node_api(&node)
        {
            tokio::spawn(async move {
                if let Err(error) = member.containers().kill(&id).await {
                    tracing::error!(subsystem = "api", %node, %error, "failed to kill a command");
                }
            });
        }
        Err(refuse(error))
    }
}
