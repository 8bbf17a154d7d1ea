//! Fills this node's log archive: from its own containers, and from the archive of another node.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use jaco_core::cluster::ClusterState;
use jaco_core::cluster::deployment::Replica;
use jaco_core::id::{ReplicaId, short_id};
use jaco_core::node::containers::log_archive::{
    self, LogCursor, LogOrigin, MAX_READ_LINES, SegmentFilter, SegmentUpdate, SegmentWriter,
};
use jaco_core::ports::container_logs::LogOptions;
use jaco_core::ports::node_api::Dial;
use jaco_core::ports::{ContainerLogs, LogArchive, NodeApi, NodeError, RuntimeError};
use jaco_core::time::Timestamp;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout, timeout_at};

use crate::member::LocalMember;
use crate::supervisor::report_progress;

/// Maximum time for which the archive delays the removal of a container.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum time for reading one container's log. The lines that have arrived by then are stored.
const READ_TIMEOUT: Duration = Duration::from_secs(2);
/// Time after which a pass copies no further segment.
const COPY_TIME: Duration = Duration::from_secs(20);

/// The reason why lines were not archived.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LogArchiveError {
    #[error(transparent)]
    Disk(#[from] io::Error),
    #[error(transparent)]
    Engine(#[from] RuntimeError),
    #[error(transparent)]
    Node(#[from] NodeError),
    #[error("timed out")]
    Timeout(#[from] tokio::time::error::Elapsed),
}

/// The writer of this node's log archive.
pub(crate) struct LogArchiver {
    member: LocalMember,
    logs: Arc<dyn ContainerLogs>,
    archive: Arc<dyn LogArchive>,
    dial: Dial<dyn NodeApi>,
    /// The progress of each container, by short ID. It is locked while the log is read.
    containers: Mutex<BTreeMap<String, Arc<tokio::sync::Mutex<ArchiveProgress>>>>,
}

#[derive(Default)]
struct ArchiveProgress {
    cursor: LogCursor,
    /// True once the container is being removed. Its name may then refer to its replacement.
    is_removed: bool,
}

impl LogArchiver {
    pub(crate) fn new(
        member: LocalMember,
        logs: Arc<dyn ContainerLogs>,
        archive: Arc<dyn LogArchive>,
        dial: Dial<dyn NodeApi>,
    ) -> Self {
        Self {
            member,
            logs,
            archive,
            dial,
            containers: Mutex::default(),
        }
    }

    /// Archives the rest of the log of a container that is about to be removed. A failure is only
    /// logged, because the removal matters more.
    pub(crate) async fn save_last_lines(&self, replica: &ReplicaId, container: &str) {
        let saved = timeout(REMOVAL_TIMEOUT, self.save_removed(replica, container)).await;
        if let Err(error) = saved.unwrap_or_else(|elapsed| Err(elapsed.into())) {
            tracing::info!(subsystem = "runtime", %replica, %error, "failed to archive log");
        }
    }

    /// Archives the log of a container that may start again. The next pass repeats a failed
    /// attempt.
    pub(crate) async fn save_run(&self, replica: &Replica, container: &str) {
        if let Some(origin) = log_archive::origin(&self.member.state(), replica, container) {
            drop(timeout(REMOVAL_TIMEOUT, self.save_running(origin)).await);
        }
    }

    /// Archives the new lines of this node's containers.
    pub(crate) async fn save_new_lines(&self, state: &ClusterState) {
        let followed = log_archive::followed(state, &self.member.name);
        // An entry that is in use belongs to a removal.
        self.containers.lock().retain(|id, progress| {
            Arc::strong_count(progress) > 1 || followed.iter().any(|origin| origin.container == *id)
        });

        for origin in followed {
            report_progress();
            let replica = origin.replica.clone();
            // Some log drivers cannot be read, so a failure can be permanent and intended.
            if let Err(error) = self.save_running(origin).await {
                tracing::debug!(subsystem = "runtime", %replica, %error, "failed to archive log");
            }
        }
    }

    /// Copies the segments that another node has added since the last call.
    pub(crate) async fn copy(&self, state: &ClusterState) -> Result<(), LogArchiveError> {
        let Some(source) = log_archive::copy_source(state, &self.member.name) else {
            return Ok(());
        };

        let node = (self.dial)(&source.cluster_address)?;
        let filter = SegmentFilter {
            node: Some(source.name.clone()),
            ..SegmentFilter::default()
        };
        let offered = node.log_segments(&filter).await?;
        let stored = self.archive.segments(&SegmentFilter::default()).await?;

        let began = Instant::now();
        let now = self.member.clock.now();
        for (segment, known) in log_archive::to_copy(state, &stored, &offered, now) {
            if began.elapsed() > COPY_TIME {
                break;
            }

            let mut lines = match node.segment_lines(&segment.id(), known).await {
                Err(NodeError::NotFound) => continue,
                lines => lines?,
            };

            // The segment may have grown since it was listed.
            lines.truncate(segment.lines - known);
            let segment = segment.clone();
            self.archive
                .append(SegmentUpdate { segment, lines })
                .await?;
        }
        Ok(())
    }

    /// Removes the segments that are too old or do not fit.
    pub(crate) async fn remove_expired(&self) -> io::Result<()> {
        self.archive.rescan().await?;
        let stored = self.archive.segments(&SegmentFilter::default()).await?;

        // Read the state last, so that it has the deployment of every listed segment.
        for id in log_archive::expired(&self.member.state(), &stored, self.member.clock.now()) {
            self.archive.remove(&id).await?;
        }
        Ok(())
    }

    fn progress(&self, container: &str) -> Arc<tokio::sync::Mutex<ArchiveProgress>> {
        let mut containers = self.containers.lock();
        Arc::clone(containers.entry(container.to_owned()).or_default())
    }

    async fn save_removed(&self, id: &ReplicaId, container: &str) -> Result<(), LogArchiveError> {
        let progress = self.progress(short_id(container));
        let mut progress = progress.lock().await;
        progress.is_removed = true;

        let state = self.member.state();
        let origin = match state.replica(id) {
            Ok(replica) => log_archive::origin(&state, replica, container),
            // The replica was replaced while this node was unreachable.
            Err(_) => {
                let stored = self.archive.segments(&of_container(container)).await?;
                stored.into_iter().next().map(|segment| segment.origin)
            }
        };

        match origin {
            Some(origin) => {
                let writer = self.writer(origin, progress.cursor).await?;
                self.save(id, writer, &mut progress).await
            }
            None => Ok(()),
        }
    }

    async fn save_running(&self, origin: LogOrigin) -> Result<(), LogArchiveError> {
        let progress = self.progress(&origin.container);
        let mut progress = progress.lock().await;
        if progress.is_removed {
            return Ok(());
        }

        let replica = origin.replica.clone();
        let writer = self.writer(origin, progress.cursor).await?;

        // Most logs have no new line, and the engine finds the last one without reading the others.
        let options = LogOptions {
            tail: Some(1),
            ..LogOptions::default()
        };
        let last = self.first_time(&replica, &options).await?;

        if last > Some(writer.since()) {
            self.save(&replica, writer, &mut progress).await?;
        }
        Ok(())
    }

    /// Returns the time of the first line that `options` select.
    async fn first_time(
        &self,
        replica: &ReplicaId,
        options: &LogOptions,
    ) -> Result<Option<Timestamp>, LogArchiveError> {
        let read = async {
            self.logs
                .open(replica, options)
                .await?
                .next()
                .await
                .transpose()
        };

        Ok(timeout(READ_TIMEOUT, read).await??.and_then(|line| line.at))
    }

    async fn writer(&self, origin: LogOrigin, cursor: LogCursor) -> io::Result<SegmentWriter> {
        let filter = of_container(&origin.container);
        let stored = self.archive.segments(&filter).await?;
        Ok(SegmentWriter::resume(origin, stored, cursor))
    }

    async fn save(
        &self,
        replica: &ReplicaId,
        mut writer: SegmentWriter,
        progress: &mut ArchiveProgress,
    ) -> Result<(), LogArchiveError> {
        if writer.lacks_start() {
            writer.begin_at(self.first_time(replica, &LogOptions::default()).await?);
        }

        let options = LogOptions {
            follow: false,
            since: Some(writer.since()),
            tail: Some(MAX_READ_LINES),
        };
        let deadline = Instant::now() + READ_TIMEOUT;
        let mut log = timeout_at(deadline, self.logs.open(replica, &options)).await??;

        let ended = loop {
            match timeout_at(deadline, log.next()).await {
                Ok(Some(Ok(line))) => self.append(writer.push(line), progress).await?,
                Ok(Some(Err(error))) => break Err(error.into()),
                Ok(None) => break Ok(()),
                Err(elapsed) => break Err(elapsed.into()),
            }
        };

        if ended.is_err() && progress.is_removed {
            writer.abandon();
        }
        self.append(writer.finish(), progress).await?;
        ended
    }

    async fn append(
        &self,
        update: Option<SegmentUpdate>,
        progress: &mut ArchiveProgress,
    ) -> io::Result<()> {
        if let Some(update) = update {
            let end = update.segment.end;
            self.archive.append(update).await?;
            progress.cursor = end;
        }
        Ok(())
    }
}

fn of_container(container: &str) -> SegmentFilter {
    SegmentFilter {
        container: Some(short_id(container).to_owned()),
        ..SegmentFilter::default()
    }
}
