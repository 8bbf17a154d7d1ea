//! The `Logs` service: merges the logs of a service's replicas from all nodes, in order of arrival.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use jaco_core::access::Role;
use jaco_core::cluster::deployment::Replica;
use jaco_core::cluster::failed_run::FailedRun;
use jaco_core::id::DeploymentName;
use jaco_core::ports::container_logs::LogOptions;
use jaco_core::view::logs::select;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, async_trait};

use super::streams::since;
use super::{Api, refuse};
use crate::transport::Reply;
use crate::transport::proto::v1 as proto;
use crate::transport::proto::v1::logs_server::Logs;

type LogStream = ReceiverStream<Result<proto::LogsLine, Status>>;
type LogSender = mpsc::Sender<Result<proto::LogsLine, Status>>;

const BUFFERED_LINES: usize = 256;
/// Delay before reopening a followed log that was interrupted.
const REOPEN_AFTER: Duration = Duration::from_millis(500);

#[async_trait]
impl Logs for Api {
    type StreamStream = LogStream;

    async fn stream(&self, request: Request<proto::LogsRequest>) -> Reply<LogStream> {
        let (caller, request) = self.authenticated(request)?;
        let options = options(&request)?;
        let (name, service) = (&request.deployment, &request.service);
        if !service.is_empty() {
            let deployment = DeploymentName::new(name);
            self.require(&caller, Role::Read, &deployment).await?;
        }
        let state = self.visible_state(&caller, false).await?;
        let selection = select(&state, name, service, request.failed_revision).map_err(refuse)?;
        self.require(&caller, Role::Read, &selection.deployment)
            .await?;
        let (sender, receiver) = mpsc::channel(BUFFERED_LINES);
        let api = self.clone();
        tokio::spawn(async move {
            if let Some(deployment) = state.deployments.get(&selection.deployment) {
                let runs = selection.lost_runs(deployment);
                if send_runs(&runs, &options, &sender).await.is_err() {
                    return;
                }
            }
            let (mut opened, mut seen) = (BTreeSet::new(), None);
            while let Some(state) = api.next_visible_state(&caller, &sender, seen).await {
                seen = Some(state.index);
                let Some(deployment) = state.deployments.get(&selection.deployment) else {
                    return;
                };
                let replicas = deployment.replicas.values();
                for replica in replicas.filter(|it| selection.has(deployment, it)) {
                    if opened.insert(replica.id.clone()) {
                        let (api, sender) = (api.clone(), sender.clone());
                        let (replica, options) = (Arc::clone(replica), options.clone());
                        tokio::spawn(async move { api.pump(&replica, options, &sender).await });
                    }
                }
                if !options.follow {
                    return;
                }
            }
        });
        Ok(Response::new(ReceiverStream::new(receiver)))
    }
}

/// The error when the client has closed the stream.
struct ClientDisconnected;

/// Sends the last lines of containers that failed and were removed.
async fn send_runs(
    runs: &[Arc<FailedRun>],
    options: &LogOptions,
    sender: &LogSender,
) -> Result<(), ClientDisconnected> {
    for run in runs {
        let lines = run.lines.iter();
        let lines: Vec<_> = lines
            .filter(|line| options.since <= Some(line.at.unwrap_or(run.at)))
            .collect();
        let tail = options.tail.map_or(lines.len(), |tail| tail as usize);
        for line in &lines[lines.len().saturating_sub(tail)..] {
            let line = proto::LogsLine {
                replica: run.replica.to_string(),
                host: run.node.to_string(),
                at: line.at.map(|at| at.to_string()).unwrap_or_default(),
                stderr: line.stderr,
                text: line.text.clone(),
                failed_revision: run.revision,
                is_missing: false,
            };
            sender
                .send(Ok(line))
                .await
                .map_err(|_| ClientDisconnected)?;
        }
    }
    Ok(())
}

impl Api {
    /// Streams one replica's log lines in order. When following, reopens the log if the container
    /// is replaced. Reports an unreadable log only once.
    async fn pump(&self, replica: &Replica, mut options: LogOptions, sender: &LogSender) {
        let id = &replica.id;
        let of_replica = || proto::LogsLine {
            replica: id.to_string(),
            host: replica.node.to_string(),
            ..proto::LogsLine::default()
        };
        let mut is_reported = false;
        loop {
            let mut lines = self.control_plane.logs(id, &options).await;
            let failure = loop {
                let line = match &mut lines {
                    Ok(lines) => lines.next().await,
                    Err(error) => break Some(error.to_string()),
                };
                let line = match line {
                    Some(Ok(line)) => line,
                    Some(Err(error)) => break Some(error.to_string()),
                    None => break None,
                };
                is_reported = false;
                if let Some(at) = line.at {
                    options.since = Some(at + Duration::from_millis(1));
                    options.tail = None;
                }
                let line = proto::LogsLine {
                    at: line.at.map(|at| at.to_string()).unwrap_or_default(),
                    stderr: line.stderr,
                    text: line.text,
                    ..of_replica()
                };
                if sender.send(Ok(line)).await.is_err() {
                    return;
                }
            };
            let now = self.control_plane.state(false).await;
            let now = now.ok().and_then(|state| state.replica(id).cloned().ok());
            if let Some(reason) = failure {
                tracing::debug!(replica = %id, reason, "failed to read log");
                // A replica without a container has no log yet.
                let has_log = |it: &Arc<Replica>| it.observed.container_id.is_some();
                if !is_reported && now.as_ref().is_some_and(has_log) {
                    is_reported = true;
                    let line = proto::LogsLine {
                        stderr: true,
                        text: reason,
                        is_missing: true,
                        ..of_replica()
                    };
                    if sender.send(Ok(line)).await.is_err() {
                        return;
                    }
                }
            }
            if !options.follow || now.is_none() {
                return;
            }
            tokio::select! {
                () = tokio::time::sleep(REOPEN_AFTER) => {}
                () = sender.closed() => return,
            }
        }
    }
}

fn options(request: &proto::LogsRequest) -> Result<LogOptions, Status> {
    let since = since(&request.since)?;
    Ok(LogOptions {
        follow: request.follow,
        since,
        tail: request.tail,
    })
}
