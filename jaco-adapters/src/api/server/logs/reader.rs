//! Reads the existing lines of one source: a failed run, or a replica's archived segments followed
//! by the log of its container. At most one segment is in memory.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use jaco_core::id::ReplicaId;
use jaco_core::node::containers::log_archive::{LogCursor, LogGap};
use jaco_core::node::view::log_sources::{HeldSegment, LogSource};
use jaco_core::ports::RuntimeError;
use jaco_core::ports::container_logs::{LogLine, LogLines, LogOptions};
use jaco_core::time::Timestamp;
use tokio::time::timeout;

use super::pattern::BATCH_BYTES;
use super::query::{self, LogQuery, ReadLine};
use crate::transport::proto::v1 as proto;

/// Maximum time to wait for the next line of a container. All other sources wait as well.
const LINE_TIMEOUT: Duration = Duration::from_secs(60);

/// The bytes that a line counts in a batch in addition to its text.
const LINE_OVERHEAD: usize = 16;

/// A line or a notice, and its place in the merged log.
pub(super) struct TimedLine {
    pub(super) at: Timestamp,
    pub(super) line: proto::LogsLine,
}

/// The point up to which the log of a current container has been read.
#[derive(Clone, Copy, Default)]
pub(super) struct LiveProgress {
    /// The position after the last line, or `None` if there was none.
    pub(super) cursor: Option<LogCursor>,
    /// True if the client has been notified that the log is unavailable.
    pub(super) is_reported: bool,
}

/// The matching lines of one source, limited to the requested tail.
pub(super) struct SourceReader {
    query: Arc<LogQuery>,
    source: LogSource,
    /// The time from which lines belong to a later run of the container.
    end: Option<Timestamp>,
    /// The pass whose lines are returned, once it has started.
    pass: Option<SourcePass>,
    /// The number of matching lines that come before the tail.
    skip: usize,
    /// The gaps of the archive that are still to be reported.
    gaps: VecDeque<LogGap>,
}

/// One pass over the matching lines of a source.
struct SourcePass {
    /// The matching lines and the notices that have been read ahead.
    selected: VecDeque<TimedLine>,
    is_over: bool,
    lines: VecDeque<LogLine>,
    /// The archived container that `lines` are from, or empty.
    container: String,
    segments: VecDeque<HeldSegment>,
    live: LiveLog,
    /// The tail that the engine applies.
    engine_tail: Option<u32>,
    /// The time of the first line that the engine returned.
    first_live: Option<Timestamp>,
    /// The number of lines to omit from the next segment.
    segment_skip: usize,
    /// The time of the last line.
    at: Timestamp,
    progress: LiveProgress,
}

enum LiveLog {
    Unopened,
    Open(Box<dyn LogLines>),
    Ended,
}

impl SourceReader {
    pub(super) fn new(query: Arc<LogQuery>, mut source: LogSource, end: Option<Timestamp>) -> Self {
        let gaps = source.segments.iter().filter_map(|held| held.segment.gap);
        let gaps = gaps.filter(|gap| query.filter.overlaps_gap(gap)).collect();

        (source.segments).retain(|held| query.filter.overlaps(&held.segment));
        Self {
            gaps,
            query,
            source,
            end,
            pass: None,
            skip: 0,
        }
    }

    /// Returns a time before which the source has no lines.
    pub(super) fn start(&self) -> Timestamp {
        let first = self.source.segments.first();
        first.map(|held| held.segment.first).unwrap_or_default()
    }

    /// Returns the next line or notice.
    pub(super) async fn next(&mut self) -> Option<TimedLine> {
        if let Some(gap) = self.gaps.pop_front() {
            let source = &self.source;
            let line = query::missing(source.replica.as_str(), &source.node, gap.to_string());
            return Some(TimedLine {
                at: self.start(),
                line,
            });
        }

        if self.pass.is_none() {
            self.pass = Some(self.begin().await);
        }
        let pass = self.pass.as_mut()?;
        loop {
            let next = pass.next(&self.query, &self.source, self.end).await?;
            if next.line.is_missing || self.skip == 0 {
                return Some(next);
            }
            self.skip -= 1;
        }
    }

    /// Returns how far the replica's current container was read, if the source includes it.
    pub(super) fn progress(&self) -> Option<(ReplicaId, LiveProgress)> {
        let pass = self.pass.as_ref().filter(|_| self.source.is_live)?;
        let mut progress = pass.progress;
        if let Some(cursor) = &mut progress.cursor
            && pass.engine_tail.is_some()
            && pass.first_live == Some(cursor.at)
        {
            // The tail may have omitted lines with the same time, so their number is unknown.
            cursor.lines = u32::MAX;
        }
        Some((self.source.replica.clone(), progress))
    }

    /// Starts the pass. If the engine cannot find the tail, a first pass counts the lines, since
    /// keeping them would need unlimited memory.
    async fn begin(&mut self) -> SourcePass {
        let (query, source) = (&*self.query, &self.source);
        let is_plain = source.is_live && source.segments.is_empty() && query.filter.is_suffix();
        let Some(tail) = query.filter.tail.filter(|_| !is_plain) else {
            return SourcePass::new(source, query.filter.tail);
        };
        let (mut counting, mut count) = (SourcePass::new(source, None), 0);
        while let Some(next) = counting.next(query, source, self.end).await {
            count += usize::from(!next.line.is_missing);
        }
        self.skip = count.saturating_sub(tail as usize);
        SourcePass::new(source, None)
    }
}

impl SourcePass {
    fn new(source: &LogSource, engine_tail: Option<u32>) -> Self {
        let last_lines = source.failed_run.iter().flat_map(|run| {
            run.lines.iter().map(|line| LogLine {
                at: line.at.or(Some(run.at)),
                stderr: line.stderr,
                text: line.text.clone(),
            })
        });
        Self {
            selected: VecDeque::new(),
            is_over: false,
            lines: last_lines.collect(),
            container: String::new(),
            segments: source.segments.iter().cloned().collect(),
            live: if source.is_live {
                LiveLog::Unopened
            } else {
                LiveLog::Ended
            },
            engine_tail,
            first_live: None,
            segment_skip: 0,
            at: Timestamp::default(),
            progress: LiveProgress::default(),
        }
    }

    async fn next(
        &mut self,
        query: &LogQuery,
        source: &LogSource,
        end: Option<Timestamp>,
    ) -> Option<TimedLine> {
        while self.selected.is_empty() && !self.is_over {
            let (batch, failure) = self.read_batch(query, source, end).await;

            let lines = query
                .select(batch)
                .await?
                .into_iter()
                .map(|read| TimedLine {
                    at: read.at,
                    line: proto::LogsLine {
                        failed_revision: source.failed_run.as_ref().map_or(0, |run| run.revision),
                        archived_container: read.container,
                        ..query::message(&source.replica, &source.node, read.line)
                    },
                });
            self.selected.extend(lines);
            self.selected.extend(failure.map(|reason| TimedLine {
                at: self.at,
                line: query::missing(source.replica.as_str(), &source.node, reason),
            }));
        }
        self.selected.pop_front()
    }

    /// Returns the next lines, and the reason why those after them are missing, if they are.
    async fn read_batch(
        &mut self,
        query: &LogQuery,
        source: &LogSource,
        end: Option<Timestamp>,
    ) -> (Vec<ReadLine>, Option<String>) {
        let mut batch = Vec::new();
        let mut bytes = 0;

        while bytes < BATCH_BYTES && !self.is_over {
            match self.read(query, source).await {
                None => self.is_over = true,
                Some(Err(reason)) => return (batch, Some(reason)),
                Some(Ok(line)) => {
                    let at = line.at.unwrap_or(self.at);
                    self.at = at;
                    self.is_over = query.filter.is_too_late(at) || end.is_some_and(|end| at >= end);
                    bytes += line.text.len() + LINE_OVERHEAD;

                    let container = self.container.clone();
                    batch.extend((!self.is_over).then_some(ReadLine {
                        at,
                        line,
                        container,
                    }));
                }
            }
        }
        (batch, None)
    }

    /// Returns the next line, or the reason why some lines are missing.
    async fn read(
        &mut self,
        query: &LogQuery,
        source: &LogSource,
    ) -> Option<Result<LogLine, String>> {
        while self.lines.is_empty() {
            let Some(HeldSegment { holder, segment }) = self.segments.pop_front() else {
                self.container.clear();
                let error = match self.read_live(query, source).await? {
                    Ok(line) => return Some(Ok(line)),
                    Err(error) => error,
                };
                tracing::debug!(replica = %source.replica, %error, "failed to read log");
                self.live = LiveLog::Ended;
                // A replica without a container has no log yet.
                if !query.has_container(&source.replica).await {
                    return None;
                }
                self.progress.is_reported = true;
                if self.first_live.is_none() {
                    self.use_copy(query, source).await;
                }
                return Some(Err(error.to_string()));
            };
            let (id, skip) = (segment.id(), std::mem::take(&mut self.segment_skip));
            let node = query.api.control_plane.node_api(&holder);
            match async { node?.segment_lines(&id, skip).await }.await {
                Ok(lines) => {
                    self.lines = lines.into();
                    self.container = segment.origin.container;
                }
                Err(error) => {
                    return Some(Err(format!("cannot read the archive of {holder}: {error}")));
                }
            }
        }
        self.lines.pop_front().map(Ok)
    }

    async fn read_live(
        &mut self,
        query: &LogQuery,
        source: &LogSource,
    ) -> Option<Result<LogLine, RuntimeError>> {
        if matches!(self.live, LiveLog::Unopened) {
            let options = LogOptions {
                follow: false,
                since: query.filter.since,
                tail: self.engine_tail,
            };
            let plane = &query.api.control_plane;
            match plane.logs(&source.replica, &options).await {
                Ok(log) => self.live = LiveLog::Open(log),
                Err(error) => return Some(Err(error)),
            }
        }
        let LiveLog::Open(log) = &mut self.live else {
            return None;
        };
        let Ok(next) = timeout(LINE_TIMEOUT, log.next()).await else {
            let reason = "timed out reading the log".to_owned();
            return Some(Err(RuntimeError::Refused(reason)));
        };
        if let Some(Ok(LogLine { at: Some(at), .. })) = &next {
            self.first_live.get_or_insert(*at);
            self.progress.cursor.get_or_insert_default().advance(*at);
        }
        next
    }

    /// Continues with the archived segments of the current container, whose log cannot be read.
    async fn use_copy(&mut self, query: &LogQuery, source: &LogSource) {
        let mut wanted = self.engine_tail.map_or(usize::MAX, |tail| tail as usize);
        for held in query.archives().await.segments.iter().rev() {
            let segment = &held.segment;
            let is_own = source.container.as_ref() == Some(&segment.origin.container);
            if is_own && wanted > 0 && query.filter.overlaps(segment) {
                self.progress.cursor.get_or_insert(segment.end);
                self.segment_skip = segment.lines.saturating_sub(wanted);
                wanted = wanted.saturating_sub(segment.lines);
                self.segments.push_front(held.clone());
            }
        }
    }
}
