//! The `Exec` service: runs commands in replicas on any node, and in one-off containers.

use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use jaco_client::transport::convert::invalid;
use jaco_core::access::{Caller, Role};
use jaco_core::cluster::Command;
use jaco_core::error::{Error, ErrorCode};
use jaco_core::id::{DeploymentName, ServiceName};
use jaco_core::ports::container_exec::{ExecOutputs, Process};
use jaco_core::view::replica::exec_target;
use tonic::{Request, Response, Status, Streaming, async_trait};

use super::{Api, refuse};
use crate::api::exec::{Outputs, ReceivedInput, outputs, request};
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
        Ok(Response::new(self.authorized_outputs(running, caller)))
    }

    type RunOneOffStream = BoxStream<'static, Result<proto::ExecOutput, Status>>;

    async fn run_one_off(
        &self,
        call: Request<Streaming<proto::ExecInput>>,
    ) -> Reply<Self::RunOneOffStream> {
        let (caller, mut input) = self.authenticated(call)?;
        let first = input.next().await.transpose()?.unwrap_or_default();
        let start = first.start.unwrap_or_default();
        let Some((deployment, service)) = start.target.split_once('/') else {
            return Err(invalid("target", "expected <deployment>/<service>"));
        };
        let (deployment, service) = (DeploymentName::new(deployment), ServiceName::new(service));
        self.require(&caller, Role::Deploy, &deployment).await?;
        let (wanted, input) = (request(&start), Box::new(ReceivedInput(input)));
        let api = self.clone();
        let started = async move {
            let target = (deployment, service);
            let running = api.control_plane.run(&caller, target, &wanted, input);
            let running = running.await.map_err(refuse)?;
            Ok::<_, Status>(api.authorized_outputs(running, caller))
        };
        // Start the response immediately: it must begin within two minutes, and an image pull may
        // take longer.
        Ok(Response::new(stream::once(started).try_flatten().boxed()))
    }
}

impl Api {
    /// Streams a command's output for as long as the caller remains authorized.
    fn authorized_outputs(&self, running: Box<dyn ExecOutputs>, caller: Caller) -> Outputs {
        let api = self.clone();
        outputs(running, move || {
            let (api, caller) = (api.clone(), caller.clone());
            async move { api.reauthorize(&caller).await.map(drop).map_err(refuse) }
        })
    }
}
