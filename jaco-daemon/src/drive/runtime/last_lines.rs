//! Reads the end of a failed container's log before the container is removed.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use jaco_core::cluster::Command;
use jaco_core::cluster::command::Observed;
use jaco_core::cluster::failed_run::{KEPT_LINES, LastLine, last_lines};
use jaco_core::id::ReplicaId;
use jaco_core::node::containers::{DesiredReplica, report};
use jaco_core::ports::ContainerLogs;
use jaco_core::ports::container_logs::LogOptions;

use crate::member::LocalMember;
use crate::services::blobs::BlobService;

/// Maximum time to wait for a log, so that a slow engine does not delay the report.
const READ_TIMEOUT: Duration = Duration::from_secs(2);

/// The services from which the lines are read and redacted.
#[derive(Clone, Copy)]
pub(super) struct LineSources<'a> {
    pub(super) member: &'a LocalMember,
    pub(super) logs: &'a dyn ContainerLogs,
    pub(super) blobs: &'a BlobService,
}

/// Attaches the last log lines to the observations of containers that have just failed.
pub(super) async fn add(
    sources: LineSources<'_>,
    desired: &BTreeMap<ReplicaId, DesiredReplica>,
    changes: &mut [Observed],
) {
    let failed = changes
        .iter_mut()
        .filter(|seen| report::has_failed(desired, seen));
    let reads = failed.map(async |seen| seen.last_lines = read(sources, &seen.replica).await);
    join_all(reads).await;
}

/// Reports the last lines of a container that never became healthy and is about to be removed.
pub(super) async fn save(sources: LineSources<'_>, mut seen: Observed) {
    seen.last_lines = read(sources, &seen.replica).await;
    if !seen.last_lines.is_empty() {
        let member = sources.member;
        let node = member.name.clone();
        let observations = vec![seen];
        member.write(Command::Observe { node, observations }).await;
    }
}

async fn read(sources: LineSources<'_>, replica: &ReplicaId) -> Vec<LastLine> {
    let state = sources.member.state();
    let mut owners = state.deployments.values();
    let Some(owner) =
        owners.find(|owner| owner.replicas_and_standbys().any(|own| own.id == *replica))
    else {
        return Vec::new();
    };
    // A failed deploy prints these lines, often into the log of a pipeline.
    let secrets = sources.blobs.secret_values(owner).await;

    let logs = sources.logs;
    let options = LogOptions {
        tail: Some(KEPT_LINES),
        ..LogOptions::default()
    };

    let mut lines = Vec::new();
    let read = async {
        let mut log = logs.open(replica, &options).await?;
        while let Some(line) = log.next().await {
            let line = line?;
            lines.push(LastLine {
                at: line.at,
                stderr: line.stderr,
                text: secrets.mask(&line.text),
                is_check: false,
            });
        }

        if let Some(mut output) = logs.failed_check(replica).await? {
            output.text = secrets.mask(&output.text);
            lines.push(LastLine::of_check(&output));
        }
        Ok::<_, jaco_core::ports::RuntimeError>(())
    };

    match tokio::time::timeout(READ_TIMEOUT, read).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => {
            tracing::debug!(subsystem = "runtime", %replica, %error, "failed to read container \
                log");
        }
        Err(_) => {
            tracing::debug!(subsystem = "runtime", %replica, "timed out reading container log");
        }
    }

    last_lines(lines)
}
