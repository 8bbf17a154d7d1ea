//! Decides when a git source is polled, and whether a commit is applied. See
//! `docs/guides/git.md`.
//!
//! Invariant (`source_follows_git_and_keeps_rollbacks`): the files that were applied last are not
//! applied again unless an operator asks for it. A rollback therefore stays until they change.

mod commit;

use std::collections::BTreeMap;
use std::time::Duration;

use crate::access::Caller;
use crate::cluster::operation::Operation;
use crate::cluster::sources::{GitSource, SourceApply, SourceFailure, SourceRecord};
use crate::cluster::{ClusterState, Command, variables};
use crate::error::Error;
use crate::id::{DeploymentName, Identity};
use crate::manifest::Bundle;
use crate::manifest::annotations::SourceCommit;
use crate::time::Timestamp;

pub use commit::{CommitFiles, TreeEntry};
pub(crate) use commit::{ResolvedCommit, resolve};

/// The interval at which the leader looks for polls that are due.
pub const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of polls at a time.
pub const MAX_POLLS: usize = 4;
/// The time after which a rejected commit is fetched again. The cluster may have changed.
const REJECTION_STANDS_FOR: Duration = Duration::from_secs(900);

/// The leader's memory of its polls. A new leader polls every source at once.
#[derive(Default)]
pub struct PollTimes {
    began: BTreeMap<DeploymentName, PollStart>,
}

struct PollStart {
    at: Timestamp,
    step: u64,
    /// The last poll that was to fetch a rejected commit again.
    retried_at: Timestamp,
    /// The hash of the deployment's variables. A commit may be valid with new ones.
    variables: Option<String>,
}

/// One poll of a source.
pub struct SourcePoll {
    deployment: DeploymentName,
    record: SourceRecord,
    retries_rejected: bool,
    /// The commit whose unchanged files run.
    running: Option<String>,
}

impl PollTimes {
    /// Begins the poll that has been due the longest, among the sources that are not busy.
    pub fn next(
        &mut self,
        state: &ClusterState,
        now: Timestamp,
        is_busy: impl Fn(&DeploymentName) -> bool,
    ) -> Option<SourcePoll> {
        let records = BTreeMap::from_iter(state.records::<SourceRecord>());
        self.began
            .retain(|name, start| records.contains_key(name.as_str()) && start.at <= now);

        let (deployment, record) = records
            .into_iter()
            .map(|(name, record)| (DeploymentName::new(name), record))
            .filter(|(name, record)| !is_busy(name) && self.is_due(name, record, now))
            .filter(|(name, record)| record.is_overtaken || record.hold(state, name).is_none())
            .min_by_key(|(name, _)| self.began.get(name).map(|start| start.at))?;

        let variables = variables::stored(&state.files, &deployment).map(|blob| blob.hash.clone());
        let retried_at = self
            .began
            .get(&deployment)
            .filter(|start| start.variables == variables)
            .map(|start| start.retried_at)
            .filter(|at| now.since(*at) < REJECTION_STANDS_FOR);
        let start = PollStart {
            at: now,
            step: record.step,
            retried_at: retried_at.unwrap_or(now),
            variables,
        };
        self.began.insert(deployment.clone(), start);

        Some(SourcePoll {
            running: record.running_commit(state, &deployment),
            deployment,
            record,
            retries_rejected: retried_at.is_none(),
        })
    }

    fn is_due(&self, name: &DeploymentName, record: &SourceRecord, now: Timestamp) -> bool {
        let is_time = self.began.get(name).is_none_or(|start| {
            let has_changed = start.step != record.step && record.failure.is_none();
            has_changed || now.since(start.at) >= record.source.every
        });

        is_time && (record.is_forced || !record.is_paused)
    }
}

impl SourcePoll {
    /// Returns the deployment of the source.
    pub fn deployment(&self) -> &DeploymentName {
        &self.deployment
    }

    pub(crate) fn source(&self) -> &GitSource {
        &self.record.source
    }

    pub(crate) fn caller(&self, state: &ClusterState) -> Result<Caller, Error> {
        let name = Identity::of_source(&self.deployment);

        Caller::of_token(state, name.as_str(), state.clock).map_err(|_| {
            let message = format!("the token {name} was revoked; run `jaco source add` again");
            Error::invalid("source", message)
        })
    }

    /// Returns the outcome for a commit that does not have to be fetched.
    pub(crate) fn known_outcome(&self, head: &str) -> Option<Result<String, SourceFailure>> {
        if self.record.is_overtaken && self.running.as_deref() != Some(head) {
            return Some(Ok(head.to_owned()));
        }

        if let Some((failure @ SourceFailure::Rejected { commit, .. }, _)) = &self.record.failure
            && commit == head
            && !self.retries_rejected
        {
            return Some(Err(failure.clone()));
        }

        let known = self.record.commit.clone().filter(|known| known == head);
        known.filter(|_| !self.record.is_forced).map(Ok)
    }

    /// Completes the bundle of a commit, or returns `None` if these files were applied last.
    pub(crate) fn bundle_to_apply(
        &self,
        mut bundle: Bundle,
        fingerprint: String,
        commit: &str,
        notices: Vec<String>,
    ) -> Option<Bundle> {
        let applied = self.record.applied.as_ref();
        if !self.record.is_forced && applied.is_some_and(|(known, _)| *known == fingerprint) {
            return None;
        }

        let apply = SourceApply {
            step: self.record.step,
            fingerprint,
            notices,
        };
        bundle.set_source_apply(&apply);
        bundle.set_commit(&SourceCommit::new(
            commit.to_owned(),
            false,
            Some(&self.source().url),
        ));
        Some(bundle)
    }

    /// Returns the command that records an outcome, unless the record has it already.
    pub(crate) fn report(&self, outcome: Result<String, SourceFailure>) -> Option<Command> {
        let recorded = match &self.record.failure {
            Some((failure, _)) => Some(Err(failure.clone())),
            None => self.record.commit.clone().map(Ok),
        };
        let ends_overtaking = self.record.is_overtaken && outcome.is_ok();
        if recorded.as_ref() == Some(&outcome) && !ends_overtaking {
            return None;
        }

        let polled = Operation::SourcePolled {
            deployment: &self.deployment,
            step: self.record.step,
            outcome,
        };
        Some(polled.into_command())
    }
}
