//! An in-memory implementation of `ContainerLogs`.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use async_trait::async_trait;
use futures::StreamExt;
use futures::channel::mpsc::{self, UnboundedReceiver, UnboundedSender};
use jaco_core::id::ReplicaId;
use jaco_core::ports::container_logs::{LogLine, LogLines, LogOptions};
use jaco_core::ports::{Clock, ContainerLogs, RuntimeError};
use parking_lot::Mutex;

/// The logs of one node, with timestamps from the supplied clock.
pub struct FakeLogs {
    clock: Arc<dyn Clock>,
    logs: Mutex<BTreeMap<ReplicaId, Log>>,
}

#[derive(Default)]
struct Log {
    lines: Vec<LogLine>,
    ended: bool,
    followers: Vec<UnboundedSender<LogLine>>,
}

impl FakeLogs {
    /// Creates an instance without any logs.
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        Self {
            clock,
            logs: Mutex::default(),
        }
    }

    /// Creates an empty log for a replica.
    pub fn open_log(&self, replica: &ReplicaId) {
        self.logs.lock().entry(replica.clone()).or_default();
    }

    /// Deletes the log of a container that was removed.
    pub fn delete(&self, replica: &ReplicaId) {
        self.logs.lock().remove(replica);
    }

    /// Appends a line to a replica's log.
    pub fn write(&self, replica: &ReplicaId, stderr: bool, text: &str) {
        let line = LogLine {
            at: Some(self.clock.now()),
            stderr,
            text: text.to_owned(),
        };
        let mut logs = self.logs.lock();
        let log = logs.entry(replica.clone()).or_default();
        log.lines.push(line.clone());
        log.followers
            .retain(|follower| follower.unbounded_send(line.clone()).is_ok());
    }

    /// Marks the container as exited, which ends the streams that follow its log.
    pub fn end(&self, replica: &ReplicaId) {
        if let Some(log) = self.logs.lock().get_mut(replica) {
            log.ended = true;
            log.followers.clear();
        }
    }
}

#[async_trait]
impl ContainerLogs for FakeLogs {
    async fn open(
        &self,
        replica: &ReplicaId,
        options: &LogOptions,
    ) -> Result<Box<dyn LogLines>, RuntimeError> {
        let mut logs = self.logs.lock();
        let log = logs
            .get_mut(replica)
            .ok_or_else(|| RuntimeError::Refused(format!("No such container: {replica}")))?;
        let (sender, coming) = mpsc::unbounded();
        if options.follow && !log.ended {
            log.followers.push(sender);
        }
        let tail = options.tail.map_or(usize::MAX, |tail| tail as usize);
        let from = log.lines.len().saturating_sub(tail);
        let since = |line: &&LogLine| options.since.is_none() || line.at >= options.since;
        let written = log.lines[from..].iter().filter(since).cloned().collect();
        Ok(Box::new(FakeLines { written, coming }))
    }
}

struct FakeLines {
    written: VecDeque<LogLine>,
    coming: UnboundedReceiver<LogLine>,
}

#[async_trait]
impl LogLines for FakeLines {
    async fn next(&mut self) -> Option<Result<LogLine, RuntimeError>> {
        let line = match self.written.pop_front() {
            Some(line) => line,
            None => self.coming.next().await?,
        };
        Some(Ok(line))
    }
}
