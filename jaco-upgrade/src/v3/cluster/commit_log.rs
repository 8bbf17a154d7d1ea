use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::builds::BuiltImage;
use super::changes::Change;
use super::state::ClusterState;
use crate::v3::id::DeploymentName;
use crate::v3::images::registries::RegistryFault;
use crate::v3::time::Timestamp;

pub(super) const KEPT_COMMITS: usize = 20;
const MAX_OUTPUT_BYTES: usize = 24 << 10;

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct CommitLog {
    pub(crate) commits: Vec<LoggedCommit>,
    pub(crate) applied: Option<CommitApply>,
    pub(crate) images: BTreeMap<String, BuiltImage>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct LoggedCommit {
    pub(crate) id: String,
    pub(crate) subject: String,
    pub(crate) author: String,
    pub(crate) seen_at: Timestamp,
    pub(crate) stage: CommitStage,
    pub(crate) builds: u32,
    pub(crate) approved: BTreeSet<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum CommitStage {
    Seen,
    AwaitsImage {
        fault: RegistryFault,
        images: BTreeSet<String>,
    },
    Building {
        step: u64,
    },
    Held {
        warnings: Vec<String>,
        changes: Vec<Change>,
        is_forced: bool,
    },
    Rejected(String),
    Skipped,
    Applied(CommitApply),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CommitApply {
    pub(crate) revision: u64,
    pub(crate) files: u64,
    pub(crate) failure: Option<String>,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct BuildOutputs(pub(crate) BTreeMap<String, Vec<String>>);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CommitReport {
    pub(crate) step: u64,
    pub(crate) commit: String,
    pub(crate) news: CommitNews,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum CommitNews {
    Seen {
        subject: String,
        author: String,
        is_head: bool,
    },
    Reached(CommitStage),
    Printed(Vec<String>),
    Built(String, BuiltImage),
}

impl CommitLog {
    pub(crate) fn of(state: &ClusterState, name: &DeploymentName) -> Self {
        state.record(name.as_str()).unwrap_or_default()
    }

    pub(crate) fn find(&self, id: &str) -> Option<&LoggedCommit> {
        self.commits
            .iter()
            .find(|commit| commit.id == id || id.len() >= 4 && commit.id.starts_with(id))
    }
}

pub(crate) fn keep_end(lines: &mut Vec<String>) {
    let mut bytes = 0;
    let dropped = lines.iter().rposition(|line| {
        bytes += line.len() + 1;
        bytes > MAX_OUTPUT_BYTES
    });

    lines.drain(..dropped.map_or(0, |last| last + 1));
}
