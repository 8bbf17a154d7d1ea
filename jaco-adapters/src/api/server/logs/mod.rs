//! The `Logs` service: merges the existing logs of replicas from all nodes in order of time, then
//! follows them in order of arrival.

mod follow;
mod pattern;
mod query;
mod reader;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use futures::future::join_all;
use jaco_core::access::{Caller, Role};
use jaco_core::cluster::ClusterState;
use jaco_core::cluster::deployment::Deployment;
use jaco_core::id::{DeploymentName, ReplicaId};
use jaco_core::node::view::log_sources::{LogScope, end_of, sources};
use jaco_core::node::view::logs::{Selection, select, select_removed};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, async_trait};

use super::{Api, refuse};
use crate::transport::Reply;
use crate::transport::proto::v1 as proto;
use crate::transport::proto::v1::logs_server::Logs;
use query::{LineFilter, LogQuery};
use reader::{LiveProgress, SourceReader};

type LogStream = ReceiverStream<Result<proto::LogsLine, Status>>;

const BUFFERED_LINES: usize = 256;

#[async_trait]
impl Logs for Api {
    type StreamStream = LogStream;

    async fn stream(&self, request: Request<proto::LogsRequest>) -> Reply<LogStream> {
        let (caller, request) = self.authenticated(request)?;
        let filter = LineFilter::of(&request, &caller.identity.origin())?;
        if !request.service.is_empty() {
            let deployment = DeploymentName::new(&request.deployment);
            self.require(&caller, Role::Read, &deployment).await?;
        }
        let state = self.visible_state(&caller, false).await?;
        let selection = self.select_logs(&state, &request).await?;
        self.require(&caller, Role::Read, &selection.deployment)
            .await?;
        let deployment = Arc::clone(state.deployment(&selection.deployment).map_err(refuse)?);
        let scope = if request.previous {
            LogScope::Previous
        } else if filter.is_search() || selection.is_removed(&deployment) {
            LogScope::All
        } else {
            LogScope::Current
        };
        let mut secrets = None;
        if request.redact {
            let blobs = self.control_plane.contents(deployment.secret_blobs()).await;
            secrets = Some(deployment.secret_values(&blobs));
        }
        let (sender, receiver) = mpsc::channel(BUFFERED_LINES);
        let query = Arc::new(LogQuery::new(
            self.clone(),
            selection,
            filter,
            sender,
            secrets,
        ));
        let index = state.index;
        tokio::spawn(async move {
            let progress = tokio::select! {
                progress = send_existing(&query, deployment, scope) => progress,
                () = access_ends(&query, &caller, index) => None,
            };
            if let Some(progress) = progress.filter(|_| request.follow) {
                follow::run(&query, &caller, progress).await;
            }
        });
        Ok(Response::new(ReceiverStream::new(receiver)))
    }
}

impl Api {
    /// Resolves the target of a request, which can be a replica that only the archives still have.
    async fn select_logs(
        &self,
        state: &ClusterState,
        request: &proto::LogsRequest,
    ) -> Result<Selection, Status> {
        let (name, service) = (&request.deployment, &request.service);
        let error = match select(state, name, service, request.failed_revision) {
            Err(error) if service.is_empty() => error,
            selected => return selected.map_err(refuse),
        };
        for selection in select_removed(state, name) {
            let listing = self.list_archives(&selection.deployment).await;
            if (listing.segments.iter()).any(|it| selection.has_origin(&it.segment.origin)) {
                return Ok(selection);
            }
        }
        Err(refuse(error))
    }
}

/// Waits until the client disconnects or its token becomes invalid.
async fn access_ends(query: &LogQuery, caller: &Caller, mut index: u64) {
    let (api, sender) = (&query.api, &query.sender);
    while let Some(state) = api.next_visible_state(caller, sender, Some(index)).await {
        index = state.index;
    }
}

/// Sends the lines that exist now. Returns how far the log of each current container was read, or
/// `None` if the client has disconnected.
async fn send_existing(
    query: &Arc<LogQuery>,
    deployment: Arc<Deployment>,
    scope: LogScope,
) -> Option<BTreeMap<ReplicaId, LiveProgress>> {
    let mut archived = [].as_slice();
    if scope != LogScope::Current {
        let listing = query.archives().await;
        for (node, reason) in &listing.silent {
            let reason = format!("cannot read the archive of this node: {reason}");
            let notice = query::missing(deployment.name.as_str(), node, reason);
            query.send(notice).await?;
        }
        archived = &listing.segments;
    }
    let mut readers = Vec::new();
    for source in sources(&deployment, &query.selection, scope, archived) {
        let end = end_of(&deployment, &source);
        readers.push(Box::new(SourceReader::new(Arc::clone(query), source, end)));
    }
    readers.sort_by_key(|reader| reader.start());
    merge(query, readers.into_iter().enumerate().collect()).await
}

/// Merges sources that are sorted by their start. A source is opened only when its start is
/// reached, so the replicas of earlier rollouts are not in memory at the same time.
async fn merge(
    query: &LogQuery,
    mut waiting: VecDeque<(usize, Box<SourceReader>)>,
) -> Option<BTreeMap<ReplicaId, LiveProgress>> {
    let mut heads = BTreeMap::new();
    let mut progress = BTreeMap::new();
    loop {
        let first_start = waiting.front().map(|(_, reader)| reader.start());
        let earliest = heads.keys().next().map(|(at, _)| *at).or(first_start);
        let mut due = Vec::new();
        while let Some(next) = waiting.pop_front_if(|(_, it)| Some(it.start()) <= earliest) {
            due.push(next);
        }
        if due.is_empty() {
            let Some(((_, number), (line, reader))) = heads.pop_first() else {
                return Some(progress);
            };
            query.send(line).await?;
            due.push((number, reader));
        }
        let mut reads = Vec::new();
        for (number, mut reader) in due {
            reads.push(async move { (number, reader.next().await, reader) });
        }
        for (number, next, reader) in join_all(reads).await {
            match next {
                Some(next) => drop(heads.insert((next.at, number), (next.line, reader))),
                None => progress.extend(reader.progress()),
            }
        }
    }
}
