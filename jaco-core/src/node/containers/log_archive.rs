//! Decides what a node's archive of container logs holds. See `docs/guides/logs.md`.
//!
//! A container's log is stored as a series of segments. Only the last one grows, and only at its
//! end, so another node keeps its copy up to date by fetching the lines that it lacks.

use std::cmp::{Ordering, Reverse};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::cluster::deployment::{Phase, Replica};
use crate::cluster::engine::{Disk, LogLine};
use crate::cluster::node::{Node, NodeCondition};
use crate::cluster::state::ClusterState;
use crate::id::{DeploymentName, NodeName, ReplicaId, ServiceName, short_id};
use crate::time::Timestamp;

/// Maximum number of lines that are read from the end of a container's log at a time.
pub const MAX_READ_LINES: u32 = 20_000;
/// Maximum size of one service's segments on a node, in bytes.
pub const MAX_SERVICE_BYTES: u64 = 32 << 20;
/// Maximum size of all segments on a node, in bytes.
pub const MAX_ARCHIVE_BYTES: u64 = 256 << 20;
/// Time for which a segment is kept after its last line.
pub const RETENTION: Duration = Duration::from_secs(14 * 86_400);
/// Uncompressed size at which a segment is full, in bytes.
pub const SEGMENT_BYTES: usize = 512 << 10;
/// Smaller segments count as this many bytes, which limits their number.
const MIN_COUNTED_BYTES: u64 = 64 << 10;
/// Longer lines are truncated to this many bytes.
const MAX_LINE_BYTES: usize = 16 << 10;
/// Bytes counted for the time and the stream of a line.
const LINE_OVERHEAD: usize = 16;
/// Free space below which nothing is archived, in bytes. The raft log needs it more.
const MIN_FREE_BYTES: u64 = 256 << 20;

/// The container that wrote a log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogOrigin {
    pub deployment: DeploymentName,
    pub service: ServiceName,
    pub replica: ReplicaId,
    pub node: NodeName,
    /// The [short ID](short_id) of the container.
    pub container: String,
}

/// The description of consecutive lines of one container's log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogSegment {
    pub origin: LogOrigin,
    /// Orders segments that start in the same millisecond.
    pub number: u64,
    /// The time of the first line.
    pub first: Timestamp,
    /// The position after the last line.
    pub end: LogCursor,
    pub lines: usize,
    /// The size before compression.
    pub text_bytes: usize,
    /// The size after compression, which the archive fills in.
    pub stored_bytes: u64,
    /// The time in which the archive has missed lines of this container, up to the segment's end.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gap: Option<LogGap>,
}

/// A time in which a container has written more than the archive could read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogGap {
    /// The time of the last line before the gap, or zero at the start of a log.
    pub after: Timestamp,
    /// The time of the first line after the gap, or `None` at the end of a log.
    pub before: Option<Timestamp>,
}

impl fmt::Display for LogGap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the archive lacks some of its lines")?;
        if self.after > Timestamp::default() {
            write!(f, " since {}", self.after)?;
        }
        if let Some(before) = self.before {
            write!(f, " until {before}")?;
        }
        f.write_str(", because they came faster than it reads")
    }
}

/// A position in a log. Many lines can have the same time, so it counts them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LogCursor {
    pub at: Timestamp,
    /// The number of lines with the time `at` before the position.
    pub lines: u32,
}

/// A selection of segments. A field that is `None` matches all of them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SegmentFilter {
    pub deployment: Option<DeploymentName>,
    /// The node that ran the container.
    pub node: Option<NodeName>,
    pub container: Option<String>,
}

/// Lines to add to a segment, and the description of the segment with them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SegmentUpdate {
    pub segment: LogSegment,
    pub lines: Vec<LogLine>,
}

/// A splitter of a container's new lines into segment updates.
#[derive(Clone, Debug)]
pub struct SegmentWriter {
    segment: LogSegment,
    lines: Vec<LogLine>,
    /// The position up to which the log is already archived.
    archived: LogCursor,
    /// Until the first line is read, the latest time that it can have if none is missing.
    expected: Option<Timestamp>,
}

impl LogSegment {
    /// Returns an ID that is unique in the cluster, and does not change as the segment grows.
    pub fn id(&self) -> String {
        format!("{}-{}-{}", self.origin.container, self.first.0, self.number)
    }

    /// Returns a key that sorts the segments of a replica by time.
    pub fn order(&self) -> (Timestamp, u64) {
        (self.first, self.number)
    }
}

impl LogCursor {
    /// Moves the cursor past a line.
    pub fn advance(&mut self, at: Timestamp) {
        match at.cmp(&self.at) {
            Ordering::Greater => *self = Self { at, lines: 1 },
            Ordering::Equal => self.lines = self.lines.saturating_add(1),
            Ordering::Less => {}
        }
    }

    /// Returns true if the next line of a log that is read again is before the cursor. Counts the
    /// line, so call it once for each.
    pub fn skip(&mut self, at: Timestamp) -> bool {
        let is_counted = at == self.at && self.lines > 0;
        self.lines -= u32::from(is_counted);
        is_counted || at < self.at
    }
}

impl SegmentFilter {
    /// Returns true if the filter selects the segment.
    pub fn matches(&self, segment: &LogSegment) -> bool {
        let origin = &segment.origin;
        (self.deployment.iter()).all(|it| *it == origin.deployment)
            && self.node.iter().all(|it| *it == origin.node)
            && self.container.iter().all(|it| *it == origin.container)
    }
}

impl SegmentWriter {
    /// Continues the `stored` segments of a container. `archived` is the last known position, which
    /// is later than their end if the newest one has been removed.
    pub fn resume(origin: LogOrigin, stored: Vec<LogSegment>, archived: LogCursor) -> Self {
        let last = stored.into_iter().max_by_key(LogSegment::order);
        let archived = last.as_ref().map_or(archived, |it| it.end.max(archived));
        let segment = match last {
            Some(last) if last.end == archived && last.text_bytes < SEGMENT_BYTES => last,
            last => empty(origin, last.map_or(0, |it| it.number + 1), archived),
        };
        Self {
            segment,
            lines: Vec::new(),
            archived,
            expected: (archived != LogCursor::default()).then_some(archived.at),
        }
    }

    /// Returns the time from which the log must be read.
    pub fn since(&self) -> Timestamp {
        self.archived.at
    }

    /// Returns true if nothing is archived yet, so that a gap shows only with [`Self::begin_at`].
    pub fn lacks_start(&self) -> bool {
        self.expected.is_none()
    }

    /// Sets the time of the log's first line.
    pub fn begin_at(&mut self, at: Option<Timestamp>) {
        self.expected = at;
    }

    /// Adds a line, unless it is already archived. Returns an update if that fills a segment.
    pub fn push(&mut self, mut line: LogLine) -> Option<SegmentUpdate> {
        let at = *line.at.get_or_insert(self.segment.end.at);
        // A read includes the last archived line, unless its length has cut that off.
        if self.expected.take().is_some_and(|expected| at > expected) {
            self.record_gap(self.archived.at, Some(at));
        }
        if self.archived.skip(at) {
            return None;
        }

        let segment = &mut self.segment;
        let end = line.text.floor_char_boundary(MAX_LINE_BYTES);
        line.text.truncate(end);
        line.text.shrink_to_fit();
        if segment.lines == 0 {
            segment.first = at;
        }
        segment.end.advance(at);
        segment.lines += 1;
        segment.text_bytes += line.text.len() + LINE_OVERHEAD;
        self.lines.push(line);
        (segment.text_bytes >= SEGMENT_BYTES).then(|| {
            let next = empty(segment.origin.clone(), segment.number + 1, segment.end);
            SegmentUpdate {
                segment: std::mem::replace(segment, next),
                lines: std::mem::take(&mut self.lines),
            }
        })
    }

    /// Records that the rest of the log will never be read.
    pub fn abandon(&mut self) {
        self.record_gap(self.segment.end.at, None);
    }

    /// Records a gap. The gaps of one segment are merged.
    fn record_gap(&mut self, after: Timestamp, before: Option<Timestamp>) {
        let after = self.segment.gap.map_or(after, |earlier| earlier.after);
        self.segment.gap = Some(LogGap { after, before });
    }

    /// Returns the update with the remaining lines, if there are any.
    pub fn finish(self) -> Option<SegmentUpdate> {
        let Self { segment, lines, .. } = self;
        (!lines.is_empty()).then_some(SegmentUpdate { segment, lines })
    }
}

fn empty(origin: LogOrigin, number: u64, end: LogCursor) -> LogSegment {
    LogSegment {
        origin,
        number,
        first: end.at,
        end,
        lines: 0,
        text_bytes: 0,
        stored_bytes: 0,
        gap: None,
    }
}

/// Returns the short ID of the container that a replica should currently have, if it exists.
pub fn current_container(replica: &Replica) -> Option<&str> {
    let seen = &replica.observed;
    let container = seen.container_id.as_deref().map(short_id);
    container.filter(|_| seen.generation == replica.generation)
}

/// Describes a container of a replica, or returns `None` if its log is not archived. The output of
/// `jaco run` is not: it goes to its client, and is often data such as a database dump.
pub fn origin(state: &ClusterState, replica: &Replica, container: &str) -> Option<LogOrigin> {
    let deployment = state.deployments.get(&replica.deployment)?;
    let one_off = deployment.one_offs.get(&replica.service);
    let is_attached = one_off.is_some_and(|it| it.attendant.is_some());
    (!deployment.deleting && !is_attached).then(|| LogOrigin {
        deployment: replica.deployment.clone(),
        service: replica.service.base(),
        replica: replica.id.clone(),
        node: replica.node.clone(),
        container: short_id(container).to_owned(),
    })
}

/// Returns the containers on a node whose new lines are archived periodically.
pub fn followed(state: &ClusterState, node: &NodeName) -> Vec<LogOrigin> {
    let own = state.replicas().filter(|it| it.node == *node);
    own.filter(|replica| replica.phase != Phase::Stopping)
        .filter_map(|replica| origin(state, replica, current_container(replica)?))
        .collect()
}

/// Returns true if the disk has room for logs.
pub fn has_room(disk: Disk) -> bool {
    disk.size.saturating_sub(disk.used) >= MIN_FREE_BYTES
}

/// Returns the IDs of the segments to remove. If the archive is full, the largest services of the
/// largest deployments lose their oldest segments. So a verbose service cannot displace a quiet
/// one, nor can a deployment with many services displace another.
pub fn expired<'a>(
    state: &ClusterState,
    segments: impl IntoIterator<Item = &'a LogSegment>,
    now: Timestamp,
) -> BTreeSet<String> {
    let size = |segment: &LogSegment| segment.stored_bytes.max(MIN_COUNTED_BYTES);
    let mut newest_first: Vec<&LogSegment> = segments.into_iter().collect();
    newest_first.sort_by_cached_key(|it| Reverse((it.end.at, it.number, it.id())));
    let mut services: BTreeMap<_, u64> = BTreeMap::new();
    let (mut kept, mut expired) = (Vec::new(), BTreeSet::new());
    for segment in newest_first {
        let origin = &segment.origin;
        let service = (&origin.deployment, &origin.service);
        let used = services.entry(service).or_default();
        *used = used.saturating_add(size(segment));
        if *used <= MAX_SERVICE_BYTES
            && now.since(segment.end.at) <= RETENTION
            && state.deployments.contains_key(&origin.deployment)
        {
            kept.push((*used, segment));
        } else {
            expired.insert(segment.id());
        }
    }

    kept.sort_by_key(|(used, _)| *used);
    let mut deployments: BTreeMap<&DeploymentName, u64> = BTreeMap::new();
    for (used, segment) in &mut kept {
        let of_deployment = deployments.entry(&segment.origin.deployment).or_default();
        *of_deployment += size(segment);
        *used = *of_deployment;
    }

    kept.sort_by_key(|(used, _)| *used);
    let mut total = 0;
    for (_, segment) in kept {
        total += size(segment);
        if total > MAX_ARCHIVE_BYTES {
            expired.insert(segment.id());
        }
    }
    expired
}

/// Returns the node whose logs `node` copies: the reachable one before it in a ring of names.
pub fn copy_source<'a>(state: &'a ClusterState, node: &NodeName) -> Option<&'a Node> {
    let others = state.nodes.values().map(AsRef::as_ref);
    let others = others.filter(|it: &&Node| it.name != *node);
    others
        .filter(|it| it.condition != NodeCondition::Unreachable)
        .max_by_key(|it| (it.name < *node, it.name.clone()))
}

/// Returns the `offered` segments to copy, newest first, each with the number of its lines that are
/// already `stored`. Omits those that would be removed again.
pub fn to_copy<'a>(
    state: &ClusterState,
    stored: &[LogSegment],
    offered: &'a [LogSegment],
    now: Timestamp,
) -> Vec<(&'a LogSegment, usize)> {
    let mut all: BTreeMap<String, &LogSegment> = stored.iter().map(|it| (it.id(), it)).collect();
    let mut wanted = Vec::new();
    for segment in offered {
        let known = all.get(&segment.id()).map_or(0, |it| it.lines);
        if known < segment.lines {
            all.insert(segment.id(), segment);
            wanted.push((segment, known));
        }
    }
    let expired = expired(state, all.into_values(), now);
    wanted.retain(|(segment, _)| !expired.contains(&segment.id()));
    wanted.sort_by_key(|(segment, _)| Reverse(segment.end));
    wanted
}
