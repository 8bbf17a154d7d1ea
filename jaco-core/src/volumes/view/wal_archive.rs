//! The view of a volume's archived write-ahead log, and of its problems.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::cluster::state::ClusterState;
use crate::cluster::wal_archive::WalArchive;
use crate::id::NodeName;
use crate::shell::Suggestion;
use crate::time::Timestamp;

/// The times to which a PostgreSQL can be restored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WalRow {
    /// The start of the window that has no gap, or `None` until the next backup.
    pub since: Option<Timestamp>,
    /// Its end, or `None` while that is only seconds ago.
    pub until: Option<Timestamp>,
    /// The start of a gap that the next backup closes.
    pub gap_since: Option<Timestamp>,
    /// The reason why the log is not being archived.
    pub error: Option<String>,
    /// The reason why the last test restore could not replay it.
    pub test_error: Option<String>,
}

impl WalRow {
    /// Returns the row of an archive whose volume is on `node`, unless it has not begun.
    pub(super) fn of(
        state: &ClusterState,
        archive: &WalArchive,
        node: Option<&NodeName>,
    ) -> Option<Self> {
        let stall = archive.stall.as_ref();
        let lost_at = node.and_then(|node| state.nodes.get(node)?.unreachable_since);

        (archive.stream.is_some() || stall.is_some()).then(|| Self {
            since: archive.since,
            until: stall.map(|stall| stall.since).or(lost_at),
            gap_since: archive.gap_since,
            error: stall.map(|stall| stall.reason.clone()),
            test_error: archive.test_failure.clone(),
        })
    }

    /// Returns true if the store has all but the last seconds of the database's work.
    pub fn is_current(&self) -> bool {
        self.since.is_some() && self.error.is_none()
    }

    /// Returns the problem and the advice for the volume `name`, if there is one.
    pub(super) fn problem(&self, name: &str) -> Option<(String, String)> {
        let log = format!("the write-ahead log of volume {name}");
        let create = Suggestion::new("jaco backup create").arg(name);

        if let Some((error, until)) = self.error.as_ref().zip(self.until) {
            let advice = "fix the cause, or set `backup.wal: off` for the volume";
            let problem = format!("{log} has not been archived since {until}: {error}");
            Some((problem, advice.to_owned()))
        } else if let Some(since) = self.gap_since {
            let advice = format!("wait for the backup that closes it, or run {create}");
            Some((format!("{log} has a gap since {since}"), advice))
        } else {
            let error = self.test_error.as_ref()?;
            let advice = format!("fix the cause, then run {create}");
            Some((format!("{log} failed its test: {error}"), advice))
        }
    }
}
