//! Follows the logs of the selected replicas, including those that start later.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use jaco_core::access::Caller;
use jaco_core::cluster::deployment::Replica;
use jaco_core::id::ReplicaId;
use jaco_core::ports::container_logs::LogOptions;

use super::query::{self, LogQuery};
use super::reader::LiveProgress;

/// Delay before reopening a log that was interrupted.
const REOPEN_AFTER: Duration = Duration::from_millis(500);

/// Starts a task for each replica. `progress` marks the lines that have already been sent.
pub(super) async fn run(
    query: &Arc<LogQuery>,
    caller: &Caller,
    mut progress: BTreeMap<ReplicaId, LiveProgress>,
) {
    let (api, selection) = (&query.api, &query.selection);
    let (mut opened, mut seen) = (BTreeSet::new(), None);
    while let Some(state) = api.next_visible_state(caller, &query.sender, seen).await {
        seen = Some(state.index);
        let Some(deployment) = state.deployments.get(&selection.deployment) else {
            return;
        };
        for replica in deployment.replicas.values() {
            if selection.has(deployment, replica) && opened.insert(replica.id.clone()) {
                let (query, replica) = (Arc::clone(query), Arc::clone(replica));
                let progress = progress.remove(&replica.id);
                tokio::spawn(async move {
                    tokio::select! {
                        _ = pump(&query, &replica, progress) => {}
                        () = query.sender.closed() => {}
                    }
                });
            }
        }
    }
}

/// Streams one replica's new lines, and reopens the log if the container is replaced. Reports an
/// unreadable log only once. Returns `None` when the replica or the client is gone.
async fn pump(query: &LogQuery, replica: &Replica, progress: Option<LiveProgress>) -> Option<()> {
    let (id, plane) = (&replica.id, &query.api.control_plane);
    // All lines of a replica that has started since the call are new.
    let tail = query.filter.tail.filter(|_| progress.is_some());
    let mut progress = progress.unwrap_or_default();
    let mut options = LogOptions {
        follow: true,
        since: progress.cursor.map(|it| it.at).or(query.filter.since),
        tail: tail.filter(|_| progress.cursor.is_none()),
    };
    loop {
        let mut lines = plane.logs(id, &options).await;
        let mut sent = progress.cursor.unwrap_or_default();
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
            progress.is_reported = false;
            if let Some(at) = line.at {
                if sent.skip(at) {
                    continue;
                }
                options.since = Some(at + Duration::from_millis(1));
                options.tail = None;
            }
            let at = line.at.or(options.since).unwrap_or_default();
            let container = String::new();
            for read in query
                .select(vec![query::ReadLine {
                    at,
                    line,
                    container,
                }])
                .await?
            {
                query
                    .send(query::message(id, &replica.node, read.line))
                    .await?;
            }
        };
        if let Some(reason) = failure {
            tracing::debug!(replica = %id, reason, "failed to read log");
            // A replica without a container has no log yet.
            if !progress.is_reported && query.has_container(id).await {
                progress.is_reported = true;
                let notice = query::missing(id.as_str(), &replica.node, reason);
                query.send(notice).await?;
            }
        }
        plane.state(false).await.ok()?.replica(id).ok()?;
        tokio::time::sleep(REOPEN_AFTER).await;
    }
}
