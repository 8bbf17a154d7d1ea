//! One-off containers, which are started for a caller and removed when the caller disconnects.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use jaco_core::access::{Author, Caller};
use jaco_core::cluster::Command;
use jaco_core::cluster::one_off::OneOffRequest;
use jaco_core::error::{Error, ErrorCode};
use jaco_core::id::{DeploymentName, ReplicaId, ServiceName};
use jaco_core::ports::RuntimeError;
use jaco_core::ports::container_exec::{ExecInputs, ExecOutput, ExecOutputs, ExecRequest, Process};
use jaco_core::ports::control_plane::StateCalls;
use jaco_core::use_cases::UseCases;
use jaco_core::use_cases::receipt::RunStarted;

use super::LocalControlPlane;
use crate::member::LocalMember;

/// Interval between attempts to commit the end of a one-off container.
const END_RETRY_INTERVAL: Duration = Duration::from_secs(2);
/// Maximum number of attempts. As a fallback, the scheduler removes finished containers after a few
/// minutes.
const END_RETRIES: usize = 60;

impl LocalControlPlane {
    pub(super) async fn run_one_off(
        &self,
        caller: &Caller,
        (deployment, service): (DeploymentName, ServiceName),
        request: OneOffRequest,
        input: Box<dyn ExecInputs>,
    ) -> Result<Box<dyn ExecOutputs>, Error> {
        let membership = self.require_member()?;
        self.end_abandoned().await?;

        let terminal = request.terminal;
        let command = Command::OneOff {
            deployment: deployment.clone(),
            service,
            wanted: request,
            attendant: Some(self.node()),
        };

        let caller = caller.clone();
        let name = deployment.clone();

        // Use a separate task, so that the guard is created and cleans up even if the caller
        // disconnects during the write.
        let started = self.ports.executor.complete(async move {
            let started = RunStarted::of(membership.write(&caller, command).await?)?;
            Ok::<_, Error>(KeepAliveGuard {
                member: membership.member.clone(),
                deployment: name,
                replica: started.replica,
            })
        });
        let guard = started.await??;
        let replica = guard.replica.clone();
        self.await_run(&deployment, &replica).await?;

        let request = ExecRequest {
            process: Process::Own,
            terminal,
            ..ExecRequest::default()
        };
        let outputs = self.exec(&replica, &request, input).await;
        let outputs = outputs
            .map_err(|error| Error::new(ErrorCode::DockerError, format!("{replica}: {error}")))?;

        Ok(Box::new(AttachedOutput {
            outputs,
            _guard: guard,
        }))
    }

    /// Ends the one-off containers that were attached through this node before the daemon
    /// restarted. Runs only once.
    async fn end_abandoned(&self) -> Result<(), Error> {
        let ended = self.abandoned.get_or_try_init(async || {
            let membership = self.require_member()?;
            let state = self.state(true).await?;
            for deployment in state.deployments.values() {
                let all = deployment.one_offs.values();
                for one_off in
                    all.filter(|one_off| one_off.attendant.as_ref() == Some(&self.node()))
                {
                    drop(KeepAliveGuard {
                        member: membership.member.clone(),
                        deployment: deployment.name.clone(),
                        replica: one_off.replica.clone(),
                    });
                }
            }
            Ok(())
        });
        ended.await.copied()
    }

    /// Retries `end_abandoned` until it succeeds, since the cluster may not have a leader yet.
    pub(super) async fn end_abandoned_with_retry(self: Arc<Self>) {
        while self.end_abandoned().await.is_err() {
            tokio::time::sleep(END_RETRY_INTERVAL).await;
        }
    }
}

/// A guard that ends a one-off container when it is dropped.
struct KeepAliveGuard {
    member: LocalMember,
    deployment: DeploymentName,
    replica: ReplicaId,
}

impl Drop for KeepAliveGuard {
    fn drop(&mut self) {
        let consensus = Arc::clone(&self.member.consensus);
        let author = Author::Member(self.member.name.clone());
        let command = Command::OneOffEnd {
            deployment: self.deployment.clone(),
            replica: self.replica.clone(),
        };

        self.member.executor.spawn(Box::pin(async move {
            for _ in 0..END_RETRIES {
                if consensus.write(&author, command.clone()).await.is_ok() {
                    return;
                }
                tokio::time::sleep(END_RETRY_INTERVAL).await;
            }
        }));
    }
}

/// The output of a one-off container. Dropping it ends the container.
struct AttachedOutput {
    outputs: Box<dyn ExecOutputs>,
    _guard: KeepAliveGuard,
}

#[async_trait]
impl ExecOutputs for AttachedOutput {
    async fn next(&mut self) -> Option<Result<ExecOutput, RuntimeError>> {
        self.outputs.next().await
    }
}
