//! Decides where `jaco logs` reads each replica's lines: from its container, from the archives of
//! the nodes, or from the last lines in the state.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::logs::Selection;
use crate::cluster::deployment::{Deployment, ReplicaState};
use crate::cluster::failed_run::FailedRun;
use crate::id::{NodeName, ReplicaId, short_id};
use crate::node::containers::log_archive::{LogSegment, current_container};
use crate::time::Timestamp;

/// The containers whose logs are read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogScope {
    /// The containers that exist, and the last lines of failed ones.
    Current,
    /// The containers that have been removed, and the runs that have crashed.
    Previous,
    /// Both.
    All,
}

/// A segment, and a node whose archive has it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HeldSegment {
    pub holder: NodeName,
    pub segment: LogSegment,
}

/// Lines of one replica that are already in order of time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogSource {
    pub replica: ReplicaId,
    pub node: NodeName,
    /// The last lines of a failed container whose end no archive has, or only its failed check.
    pub failed_run: Option<Arc<FailedRun>>,
    /// The segments of removed containers, oldest first.
    pub segments: Vec<HeldSegment>,
    /// True if the log of the replica's current container follows them.
    pub is_live: bool,
    /// The short ID of that container, if its node has reported one.
    pub container: Option<String>,
}

impl LogSource {
    fn empty(replica: &ReplicaId, node: &NodeName) -> Self {
        Self {
            replica: replica.clone(),
            node: node.clone(),
            failed_run: None,
            segments: Vec::new(),
            is_live: false,
            container: None,
        }
    }
}

/// Returns the time at which a source ends: the start of the run that followed its last crash.
pub fn end_of(deployment: &Deployment, source: &LogSource) -> Option<Timestamp> {
    let seen = &deployment.replicas.get(&source.replica)?.observed;
    let runs = matches!(seen.state, ReplicaState::Starting | ReplicaState::Running);

    seen.started_at
        .filter(|_| runs && !source.is_live && source.failed_run.is_none())
}

/// Returns the most complete copy of each segment, oldest first.
pub fn best_copies(mut held: Vec<HeldSegment>) -> Vec<HeldSegment> {
    held.sort_by_cached_key(|it| {
        let segment = &it.segment;
        (segment.order(), segment.id(), usize::MAX - segment.lines)
    });
    held.dedup_by_key(|it| it.segment.id());
    held
}

/// Returns the sources to merge. `archived` is a result of [`best_copies`], and is empty for
/// [`LogScope::Current`].
pub fn sources(
    deployment: &Deployment,
    selection: &Selection,
    scope: LogScope,
    archived: &[HeldSegment],
) -> Vec<LogSource> {
    let mut replicas = BTreeMap::new();
    for held in archived {
        let origin = &held.segment.origin;
        let replica = deployment.replicas.get(&origin.replica);
        let is_current = replica.and_then(|it| current_container(it)) == Some(&origin.container);
        let has_crashed = replica.is_some_and(|replica| {
            replica
                .crashes
                .iter()
                .any(|crash| crash.container == origin.container)
        });
        let is_wanted = !is_current || has_crashed && scope == LogScope::Previous;
        if selection.has_origin(origin) && is_wanted {
            let source = replicas.entry((&origin.replica, &origin.node));
            let source = source.or_insert_with(|| LogSource::empty(&origin.replica, &origin.node));
            source.segments.push(held.clone());
        }
    }
    for replica in deployment.replicas.values() {
        if scope != LogScope::Previous && selection.has(deployment, replica) {
            let source = replicas.entry((&replica.id, &replica.node));
            let source = source.or_insert_with(|| LogSource::empty(&replica.id, &replica.node));
            source.is_live = true;
            source.container = current_container(replica).map(str::to_owned);
        }
    }
    let is_archived = |run: &FailedRun| {
        let container = run.container_id.as_deref().map(short_id);
        let end = run.lines.last().and_then(|line| line.at);
        let mut segments = archived.iter().map(|held| &held.segment);
        segments.any(|it| container == Some(&it.origin.container) && Some(it.end.at) >= end)
    };
    let checks = selection.failed_checks(deployment);
    let runs = selection.lost_runs(deployment).into_iter().chain(checks);
    let runs = runs.filter(|run| !is_archived(run)).map(|run| LogSource {
        failed_run: Some(Arc::clone(&run)),
        ..LogSource::empty(&run.replica, &run.node)
    });
    runs.chain(replicas.into_values()).collect()
}
