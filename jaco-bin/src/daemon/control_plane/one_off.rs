//! One-off containers: started for a caller, attached to, and removed when the caller has left.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use jaco_core::access::{Author, Caller};
use jaco_core::cluster::one_off::OneOffRequest;
use jaco_core::cluster::{Command, Outcome};
use jaco_core::error::{Error, ErrorCode};
use jaco_core::id::{DeploymentName, NodeName, ReplicaId, ServiceName};
use jaco_core::ports::container_exec::{ExecInputs, ExecOutput, ExecOutputs, ExecRequest, Process};
use jaco_core::ports::control_plane::StateCalls;
use jaco_core::ports::{Consensus, RuntimeError};
use jaco_core::view::one_off::has_started;

use super::Daemon;

/// How often the end of a container is told again when the cluster does not take note of it.
const END_RETRY_INTERVAL: Duration = Duration::from_secs(2);
/// How often it is told. The scheduler removes what has ended by itself after some minutes.
const END_RETRIES: usize = 60;

impl Daemon {
    pub(super) async fn run_one_off(
        &self,
        caller: &Caller,
        (deployment, service): (DeploymentName, ServiceName),
        request: &ExecRequest,
        input: Box<dyn ExecInputs>,
    ) -> Result<Box<dyn ExecOutputs>, Error> {
        let membership = self.member_or_refuse()?;
        self.end_abandoned().await?;
        let command = Command::OneOff {
            deployment: deployment.clone(),
            service,
            wanted: OneOffRequest {
                command: request.command.clone(),
                user: request.user.clone(),
                terminal: request.terminal,
            },
            attendant: self.node(),
        };
        let (caller, name) = (caller.clone(), deployment.clone());
        let consensus = Arc::clone(&membership.consensus) as Arc<dyn Consensus>;
        let node = self.node();
        // On its own, since a caller who leaves now still leaves a container behind.
        let begun = tokio::spawn(async move {
            match membership.write(&caller, command).await? {
                Outcome::OneOff { replica } => Ok(Attendance {
                    consensus,
                    node,
                    deployment: name,
                    replica,
                }),
                other => Err(Error::internal(format!("unexpected outcome {other:?}"))),
            }
        });
        let attendance = begun.await.map_err(Error::internal)??;
        let replica = attendance.replica.clone();
        // Another member may have committed it, and this one not know of it yet.
        let mut state = self.state(true).await?;
        while !has_started(&state, &deployment, &replica)? {
            self.changed_after(state.index).await;
            state = self.state(false).await?;
        }
        let request = ExecRequest {
            process: Process::Own,
            terminal: request.terminal,
            ..ExecRequest::default()
        };
        let outputs = self.exec(&replica, &request, input).await;
        let outputs = outputs
            .map_err(|error| Error::new(ErrorCode::DockerError, format!("{replica}: {error}")))?;
        Ok(Box::new(Attended {
            outputs,
            _attendance: attendance,
        }))
    }

    /// Ends, once, the one-off containers that callers were attached to through this node before
    /// its daemon was started again.
    async fn end_abandoned(&self) -> Result<(), Error> {
        let ended = self.abandoned.get_or_try_init(async || {
            let membership = self.member_or_refuse()?;
            let state = self.state(true).await?;
            for deployment in state.deployments.values() {
                let all = deployment.one_offs.values();
                for one_off in all.filter(|it| it.attendant.as_ref() == Some(&self.node())) {
                    drop(Attendance {
                        consensus: Arc::clone(&membership.consensus) as _,
                        node: self.node(),
                        deployment: deployment.name.clone(),
                        replica: one_off.replica.clone(),
                    });
                }
            }
            Ok(())
        });
        ended.await.copied()
    }

    /// The same for a cluster that may not have a leader yet.
    pub(super) async fn end_abandoned_at_last(self: Arc<Self>) {
        while self.end_abandoned().await.is_err() {
            tokio::time::sleep(END_RETRY_INTERVAL).await;
        }
    }
}

/// Somebody needs the container for as long as this lives.
struct Attendance {
    consensus: Arc<dyn Consensus>,
    node: NodeName,
    deployment: DeploymentName,
    replica: ReplicaId,
}

impl Drop for Attendance {
    fn drop(&mut self) {
        let (consensus, author) = (
            Arc::clone(&self.consensus),
            Author::Member(self.node.clone()),
        );
        let command = Command::OneOffEnd {
            deployment: self.deployment.clone(),
            replica: self.replica.clone(),
        };
        tokio::spawn(async move {
            for _ in 0..END_RETRIES {
                if consensus.write(&author, command.clone()).await.is_ok() {
                    return;
                }
                tokio::time::sleep(END_RETRY_INTERVAL).await;
            }
        });
    }
}

/// The output of a container that goes with it.
struct Attended {
    outputs: Box<dyn ExecOutputs>,
    _attendance: Attendance,
}

#[async_trait]
impl ExecOutputs for Attended {
    async fn next(&mut self) -> Option<Result<ExecOutput, RuntimeError>> {
        self.outputs.next().await
    }
}
