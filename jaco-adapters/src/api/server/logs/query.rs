//! One call of `Logs.Stream`: the lines that it selects, and the archives that it can read.

use std::collections::BTreeMap;
use std::sync::Arc;

use jaco_client::transport::convert::invalid;
use jaco_core::cluster::deployment::Phase;
use jaco_core::id::{DeploymentName, Identity, NodeName, ReplicaId};
use jaco_core::manifest::SecretValues;
use jaco_core::node::containers::log_archive::{LogGap, LogSegment, SegmentFilter};
use jaco_core::node::view::log_sources::{HeldSegment, best_copies};
use jaco_core::node::view::logs::Selection;
use jaco_core::ports::NodeApi;
use jaco_core::ports::container_logs::LogLine;
use jaco_core::time::Timestamp;
use tokio::sync::{OnceCell, mpsc};
use tonic::Status;

use super::pattern::LinePattern;
use crate::api::server::Api;
use crate::api::server::streams::time;
use crate::transport::proto::v1 as proto;

type LogSender = mpsc::Sender<Result<proto::LogsLine, Status>>;

/// The conditions that a line must meet.
pub(super) struct LineFilter {
    pub(super) since: Option<Timestamp>,
    until: Option<Timestamp>,
    pattern: Option<LinePattern>,
    /// The number of lines to send from the end of each source, among those that match.
    pub(super) tail: Option<u32>,
}

/// A line before the filter.
pub(super) struct ReadLine {
    /// The line's own time, or else that of the line before it.
    pub(super) at: Timestamp,
    pub(super) line: LogLine,
    /// The archived container that the line is from, or empty.
    pub(super) container: String,
}

impl AsRef<str> for ReadLine {
    fn as_ref(&self) -> &str {
        &self.line.text
    }
}

/// The state that the tasks of one call share.
pub(super) struct LogQuery {
    pub(super) api: Api,
    pub(super) selection: Selection,
    pub(super) filter: LineFilter,
    pub(super) sender: LogSender,
    /// The values to replace in each line, if the client asks for that.
    secrets: Option<SecretValues>,
    archives: OnceCell<ArchiveListing>,
}

/// The archived segments of one deployment on all nodes.
#[derive(Default)]
pub(super) struct ArchiveListing {
    /// The best copy of each segment, oldest first.
    pub(super) segments: Vec<HeldSegment>,
    /// The nodes whose archives cannot be read, each with the reason.
    pub(super) silent: BTreeMap<NodeName, String>,
}

impl LineFilter {
    pub(super) fn of(request: &proto::LogsRequest, caller: &Identity) -> Result<Self, Status> {
        if request.follow && (request.previous || !request.until.is_empty()) {
            let message = "`follow` cannot be combined with `previous` or `until`";
            return Err(invalid("follow", message));
        }
        let pattern = Some(request.pattern.as_str()).filter(|it| !it.is_empty());
        Ok(Self {
            since: time("since", &request.since)?,
            until: time("until", &request.until)?,
            pattern: pattern
                .map(|text| LinePattern::new(text, caller))
                .transpose()?,
            tail: request.tail,
        })
    }

    /// Returns true if the filter selects lines by their time or text.
    pub(super) fn is_search(&self) -> bool {
        self.since.is_some() || !self.is_suffix()
    }

    /// Returns true if the matching lines are the end of a log, so the engine can apply `tail`.
    pub(super) fn is_suffix(&self) -> bool {
        self.until.is_none() && self.pattern.is_none()
    }

    /// Returns true if lines at this time, and all later ones, are not selected.
    pub(super) fn is_too_late(&self, at: Timestamp) -> bool {
        self.until.is_some_and(|until| at > until)
    }

    /// Returns true if a segment has lines in the selected time.
    pub(super) fn overlaps(&self, segment: &LogSegment) -> bool {
        self.since <= Some(segment.end.at) && !self.is_too_late(segment.first)
    }

    /// Returns true if the lines that an archive lacks can be in the selected time.
    pub(super) fn overlaps_gap(&self, gap: &LogGap) -> bool {
        gap.before.is_none_or(|before| self.since <= Some(before)) && !self.is_too_late(gap.after)
    }
}

impl LogQuery {
    pub(super) fn new(
        api: Api,
        selection: Selection,
        filter: LineFilter,
        sender: LogSender,
        secrets: Option<SecretValues>,
    ) -> Self {
        Self {
            api,
            selection,
            filter,
            sender,
            secrets,
            archives: OnceCell::new(),
        }
    }

    /// Lists the archives on first use.
    pub(super) async fn archives(&self) -> &ArchiveListing {
        let list = || self.api.list_archives(&self.selection.deployment);
        self.archives.get_or_init(list).await
    }

    /// Returns the lines that the filter selects. Returns `None` if the search is too expensive,
    /// which ends the call with an error.
    pub(super) async fn select(&self, mut lines: Vec<ReadLine>) -> Option<Vec<ReadLine>> {
        // A search through lines that are already in memory must not starve other tasks.
        tokio::task::coop::consume_budget().await;
        let filter = &self.filter;
        lines.retain(|line| filter.since <= Some(line.at) && !filter.is_too_late(line.at));
        let Some(pattern) = filter.pattern.as_ref().filter(|_| !lines.is_empty()) else {
            return Some(lines);
        };

        match pattern.select(lines).await {
            Ok(lines) => Some(lines),
            Err(status) => {
                let _ = self.sender.send(Err(status)).await;
                None
            }
        }
    }

    /// Sends a line. Returns `None` if the client has disconnected.
    pub(super) async fn send(&self, mut line: proto::LogsLine) -> Option<()> {
        if let Some(secrets) = &self.secrets {
            line.text = secrets.mask(&line.text);
        }
        self.sender.send(Ok(line)).await.ok()
    }

    /// Returns true if a replica still exists and has a container, so it should have a log.
    pub(super) async fn has_container(&self, replica: &ReplicaId) -> bool {
        let state = self.api.control_plane.state(false).await;
        state.is_ok_and(|state| {
            let replica = state.replica(replica);
            replica.is_ok_and(|replica| {
                // The record of a replica outlasts its container by one report.
                replica.observed.container_id.is_some() && replica.phase != Phase::Stopping
            })
        })
    }
}

impl Api {
    pub(super) async fn list_archives(&self, deployment: &DeploymentName) -> ArchiveListing {
        let Ok(state) = self.control_plane.state(false).await else {
            return ArchiveListing::default();
        };
        let filter = &SegmentFilter {
            deployment: Some(deployment.clone()),
            ..SegmentFilter::default()
        };
        let list = |node: Arc<dyn NodeApi>| async move { node.log_segments(filter).await };
        let listed = self.ask_nodes(&state, list).await;
        let mut held = Vec::new();
        for (holder, segments) in listed.answers {
            held.extend(segments.into_iter().map(|segment| HeldSegment {
                holder: holder.clone(),
                segment,
            }));
        }
        ArchiveListing {
            segments: best_copies(held),
            silent: listed.silent,
        }
    }
}

/// Converts a line of a replica to its message.
pub(super) fn message(replica: &ReplicaId, node: &NodeName, line: LogLine) -> proto::LogsLine {
    proto::LogsLine {
        replica: replica.to_string(),
        host: node.to_string(),
        at: line.at.map(|at| at.to_string()).unwrap_or_default(),
        stderr: line.stderr,
        text: line.text,
        ..proto::LogsLine::default()
    }
}

/// Returns the notice that a log cannot be read. `owner` is a replica or a deployment.
pub(super) fn missing(owner: &str, node: &NodeName, reason: String) -> proto::LogsLine {
    proto::LogsLine {
        replica: owner.to_owned(),
        host: node.to_string(),
        stderr: true,
        text: reason,
        is_missing: true,
        ..proto::LogsLine::default()
    }
}
