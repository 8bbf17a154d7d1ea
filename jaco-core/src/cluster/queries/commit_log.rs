//! Finds the log of a source's commits, and limits its size.

use crate::cluster::commit_log::CommitLog;
use crate::cluster::state::ClusterState;
use crate::id::DeploymentName;

pub(crate) const KEPT_COMMITS: usize = 20;
/// Maximum size of the output of one commit's builds. Its end is kept.
const MAX_OUTPUT_BYTES: usize = 24 << 10;

impl CommitLog {
    pub(crate) fn of(state: &ClusterState, name: &DeploymentName) -> Self {
        state.commits.get(name).cloned().unwrap_or_default()
    }
}

/// Drops the first lines of an output that is too long to keep.
pub(crate) fn keep_end(lines: &mut Vec<String>) {
    let mut bytes = 0;
    let dropped = lines.iter().rposition(|line| {
        bytes += line.len() + 1;
        bytes > MAX_OUTPUT_BYTES
    });

    lines.drain(..dropped.map_or(0, |last| last + 1));
}
