//! The latest commits of a git source, and how far each has come.
//!
//! The log ends at the apply. From there on, `deployments/view/source_commits.rs` compares a
//! commit's files with those of the running release, so that no rollback can leave a stale state
//! behind.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::builds::BuiltImage;
use super::changes::Change;
use super::registry_logins::RegistryFault;
use crate::time::Timestamp;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct CommitLog {
    /// The head of the branch, followed by earlier commits.
    pub(crate) commits: Vec<LoggedCommit>,
    /// The last apply. A commit with the same files shares its outcome.
    pub(crate) applied: Option<CommitApply>,
    /// The last built image of each service.
    pub(crate) images: BTreeMap<String, BuiltImage>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct LoggedCommit {
    pub(crate) id: String,
    pub(crate) subject: String,
    pub(crate) author: String,
    pub(crate) seen_at: Timestamp,
    pub(crate) stage: CommitStage,
    /// The number of times that its builds have begun.
    pub(crate) builds: u32,
    /// The warnings that a person has accepted.
    pub(crate) approved: BTreeSet<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum CommitStage {
    Seen,
    AwaitsImage {
        fault: RegistryFault,
        /// Its image, and those of earlier commits that could run instead.
        images: BTreeSet<String>,
    },
    /// The build is cancelled when the source's step changes.
    Building {
        step: u64,
    },
    Held {
        warnings: Vec<String>,
        changes: Vec<Change>,
        /// True if a sync has asked for the commit.
        is_forced: bool,
    },
    Rejected(String),
    /// An apply by hand has overtaken it.
    Skipped,
    Applied(CommitApply),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CommitApply {
    pub(crate) revision: u64,
    /// The first release with these files.
    pub(crate) files: u64,
    /// The cause of the automatic rollback.
    pub(crate) failure: Option<String>,
}

/// The output of the builds, by commit. It has its own record, since most readers do not need it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct BuildOutputs(pub(crate) BTreeMap<String, Vec<String>>);

/// The progress of a poll.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommitReport {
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
    pub(crate) fn head(&self) -> Option<&LoggedCommit> {
        self.commits.first()
    }

    /// Finds a commit by its ID, or by at least four of its first digits.
    pub(crate) fn find(&self, id: &str) -> Option<&LoggedCommit> {
        self.commits
            .iter()
            .find(|commit| commit.id == id || id.len() >= 4 && commit.id.starts_with(id))
    }

    pub(crate) fn is_building(&self, step: u64) -> bool {
        self.head()
            .is_some_and(|head| head.stage == CommitStage::Building { step })
    }
}
