//! Decides when a git source is polled, and whether a commit is applied. See
//! `docs/guides/git.md`.
//!
//! Invariant (`source_follows_git_and_keeps_rollbacks`): the files that were applied last are not
//! applied again unless an operator asks for it. A rollback therefore stays until they change.

pub(crate) mod builds;
mod commit;
mod files;
pub mod forge;
pub(crate) mod holds;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

pub(crate) use commit::{ResolvedCommit, resolve};
pub use files::{CommitContext, CommitFiles, TreeEntry, reject_lfs_pointer};

use crate::access::Caller;
use crate::cluster::commit_log::{CommitLog, CommitNews, CommitReport, CommitStage, LoggedCommit};
use crate::cluster::registry_logins::{RegistryCredentials, RegistryFault};
use crate::cluster::sources::{GitSource, SourceApply, SourceFailure, SourceRecord};
use crate::cluster::{ClusterState, Command};
use crate::error::Error;
use crate::id::{DeploymentName, Identity};
use crate::manifest::Bundle;
use crate::manifest::annotations::SourceCommit;
use crate::node::health::intervals::RESYNC_INTERVAL;
use crate::notice::Notice;
use crate::time::Timestamp;

/// The interval at which the leader looks for polls that are due.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of polls at a time, without those that build.
pub const MAX_POLLS: usize = 4;
/// The time after which a rejected commit is fetched again. The cluster may have changed.
const REJECTION_STANDS_FOR: Duration = Duration::from_secs(900);
/// The number of failed builds after which a commit waits for a sync or for new variables.
const MAX_BUILDS: u32 = 2;

/// The leader's memory of its polls. A new leader polls every source at once.
#[derive(Default)]
pub struct PollTimes {
    began: BTreeMap<DeploymentName, PollStart>,
}

struct PollStart {
    at: Timestamp,
    step: u64,
    /// The last webhook before the poll.
    pushed: Option<u64>,
    /// The last poll that was to try a failed commit again.
    retried_at: Timestamp,
    /// The hash of the deployment's variables. A commit may be valid with new ones.
    variables: Option<String>,
    /// The same for the logins of registries.
    registries: RegistryCredentials,
    is_on_hold: bool,
}

/// The reason to try a failed commit again.
#[derive(Clone, Copy, PartialEq, Eq)]
enum RetryCause {
    Time,
    /// The variables, the logins or the leader have changed.
    NewInputs,
}

/// One poll of a source.
pub struct SourcePoll {
    deployment: DeploymentName,
    record: SourceRecord,
    log: CommitLog,
    retry: Option<RetryCause>,
    /// True if a new commit is only listed, because of a stop or maintenance.
    pub(crate) is_on_hold: bool,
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
        let records = &state.sources;
        self.began
            .retain(|name, start| records.contains_key(name) && start.at <= now);

        let (deployment, record) = records
            .iter()
            .filter(|(name, record)| !is_busy(name) && self.is_due(state, name, record, now))
            .min_by_key(|(name, _)| self.began.get(*name).map(|start| start.at))?;
        let mut poll = SourcePoll::new(state, deployment.clone(), record.clone());
        let name = &poll.deployment;

        let mut start = PollStart {
            at: now,
            step: poll.record.step,
            pushed: record.forge.as_ref().map(|forge| forge.pushed),
            retried_at: now,
            variables: state.variables.get(name).map(|blob| blob.hash.clone()),
            registries: state.registries.clone(),
            is_on_hold: poll.is_on_hold,
        };
        if let Some(last) = self.began.get(name)
            && last.variables == start.variables
            && last.registries == start.registries
            && last.is_on_hold == start.is_on_hold
        {
            let is_time = poll
                .retry_delay(now)
                .is_some_and(|delay| now.since(last.retried_at) >= delay);
            poll.retry = is_time.then_some(RetryCause::Time);
            if !is_time {
                start.retried_at = last.retried_at;
            }
        }

        self.began.insert(name.clone(), start);
        Some(poll)
    }

    fn is_due(
        &self,
        state: &ClusterState,
        name: &DeploymentName,
        record: &SourceRecord,
        now: Timestamp,
    ) -> bool {
        let is_time = self.began.get(name).is_none_or(|start| {
            let has_changed = start.step != record.step && record.failure.is_none();
            let is_released = start.is_on_hold && record.hold(state, name).is_none();
            let is_pushed = start.pushed != record.forge.as_ref().map(|forge| forge.pushed);
            has_changed || is_released || is_pushed || now.since(start.at) >= record.source.every
        });

        is_time && (record.is_forced || !record.is_paused)
    }
}

/// Returns the time until the leader must look for due polls, unless the state changes.
pub fn check_interval(state: &ClusterState) -> Duration {
    if state.sources.is_empty() {
        RESYNC_INTERVAL
    } else {
        CHECK_INTERVAL
    }
}

/// Returns true if another poll may begin next to those of the `busy` sources.
pub fn has_room(state: &ClusterState, busy: &BTreeSet<DeploymentName>) -> bool {
    let builds = |name: &DeploymentName| {
        let record = state.sources.get(name);
        record.is_some_and(|record| CommitLog::of(state, name).is_building(record.step))
    };

    busy.iter().filter(|name| !builds(name)).count() < MAX_POLLS
}

impl SourcePoll {
    pub(crate) fn new(
        state: &ClusterState,
        deployment: DeploymentName,
        record: SourceRecord,
    ) -> Self {
        Self {
            running: record.running_commit(state, &deployment),
            log: CommitLog::of(state, &deployment),
            retry: Some(RetryCause::NewInputs),
            is_on_hold: !record.is_overtaken && record.hold(state, &deployment).is_some(),
            deployment,
            record,
        }
    }

    fn retry_delay(&self, now: Timestamp) -> Option<Duration> {
        match self.log.head() {
            Some(LoggedCommit {
                stage: CommitStage::AwaitsImage { fault, .. },
                seen_at,
                ..
            }) => Some(fault.retry_delay(now.since(*seen_at))),
            Some(head) if head.builds >= MAX_BUILDS => None,
            _ => Some(REJECTION_STANDS_FOR),
        }
    }

    pub(crate) fn record(&self) -> &SourceRecord {
        &self.record
    }

    /// Returns true if the log has this commit as its head, with its message.
    pub(crate) fn has_listed(&self, head: &str) -> bool {
        self.log
            .head()
            .is_some_and(|listed| listed.id == head && !listed.author.is_empty())
    }

    /// Returns true if a new commit cancels the builds of this poll. It does not if the last build
    /// was cancelled too, since a busy branch would then never be deployed.
    pub(crate) fn yields_to_new_commits(&self) -> bool {
        !self.record.is_paused && !self.log.is_building(self.record.step)
    }

    /// Returns true if a person has accepted all these warnings for a commit.
    pub(crate) fn is_approved(&self, commit: &str, warnings: &[String]) -> bool {
        let approved = self.log.find(commit).map(|commit| &commit.approved);

        warnings
            .iter()
            .all(|warning| approved.is_some_and(|approved| approved.contains(warning)))
    }

    /// Returns the images that the head waits for, if nothing else could let it run now.
    pub(crate) fn awaited_images(&self, head: &str) -> Option<(RegistryFault, &BTreeSet<String>)> {
        let listed = self.log.head().filter(|listed| listed.id == head)?;

        match (&listed.stage, &self.record.failure) {
            (
                CommitStage::AwaitsImage { fault, images },
                Some((SourceFailure::AwaitsImage(_), _)),
            ) if self.retry != Some(RetryCause::NewInputs) => Some((*fault, images)),
            _ => None,
        }
    }

    /// Returns the command that records the progress of a commit.
    pub(crate) fn progress(&self, commit: &str, news: CommitNews) -> Command {
        let report = CommitReport {
            step: self.record.step,
            commit: commit.to_owned(),
            news,
        };

        Command::ReportCommit(self.deployment.clone(), report)
    }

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

        if let Some((failure, _)) = self
            .record
            .failure
            .as_ref()
            .filter(|_| self.retry.is_none())
        {
            let stands = match failure {
                SourceFailure::Rejected { commit, .. } | SourceFailure::Held { commit, .. } => {
                    commit == head
                }
                SourceFailure::AwaitsImage(_) => self.awaited_images(head).is_some(),
                SourceFailure::Unreachable(_) => false,
            };
            if stands {
                return Some(Err(failure.clone()));
            }
        }

        let known = self.record.commit.clone().filter(|known| known == head);
        known.filter(|_| !self.record.is_forced).map(Ok)
    }

    /// Completes the bundle of a commit, or returns `None` if these files were applied last.
    pub(crate) fn bundle_to_apply(
        &self,
        state: &ClusterState,
        resolved: &ResolvedCommit,
        commit: &dyn CommitFiles,
    ) -> Option<(Bundle, SourceApply)> {
        let applied = self.record.applied.as_ref();
        if !self.record.is_forced
            && applied.is_some_and(|(known, revision)| {
                *known == resolved.fingerprint
                    || self.repeats_replaced_files(state, *revision, &resolved.bundle)
            })
        {
            return None;
        }

        let apply = SourceApply {
            step: self.record.step,
            fingerprint: resolved.fingerprint.clone(),
            notices: resolved.notices.iter().map(Notice::to_string).collect(),
        };
        let mut bundle = resolved.bundle.clone();

        let mut origin = SourceCommit::new(commit.id().to_owned(), false, Some(&self.source().url));
        origin.subject = Some(commit.subject()).filter(|subject| !subject.is_empty());
        origin.author = Some(commit.author()).filter(|author| !author.is_empty());
        bundle.facts.commit = Some(origin.clone());
        Some((bundle, apply))
    }

    /// Returns true if an operator has replaced the files of revision `applied`, and `bundle` has
    /// them again. Its fingerprint differs once a stored variable has changed.
    fn repeats_replaced_files(&self, state: &ClusterState, applied: u64, bundle: &Bundle) -> bool {
        let Some(running) = state.lasting_deployment(&self.deployment) else {
            return false;
        };
        let Some(old) = running.revisions.get(&applied) else {
            return false;
        };
        // A new variable may be the cure for files that have failed.
        if running.release().files == running.release_of(applied).files
            || running.has_failed(applied)
        {
            return false;
        }

        let mut renewed = Bundle::clone(&old.bundle);
        renewed.keep_stored_variables(bundle).is_ok() && renewed.has_same_files(bundle)
    }

    /// Returns the command that records an outcome, unless the record has it already.
    pub(crate) fn report(&self, outcome: Result<String, SourceFailure>) -> Option<Command> {
        let recorded = match &self.record.failure {
            Some((failure, _)) => Some(Err(failure.clone())),
            None => self.record.commit.clone().map(Ok),
        };
        let ends_overtaking = self.record.is_overtaken && outcome.is_ok();
        let is_listed = match (&outcome, self.log.head()) {
            (Ok(commit), Some(head)) => {
                head.id == *commit
                    && matches!(head.stage, CommitStage::Applied(_) | CommitStage::Skipped)
            }
            _ => true,
        };

        let is_known = recorded.as_ref() == Some(&outcome) && is_listed && !ends_overtaking;
        (!is_known && !self.is_on_hold).then(|| self.conclude(outcome))
    }

    /// Returns the command that records an outcome.
    pub(crate) fn conclude(&self, outcome: Result<String, SourceFailure>) -> Command {
        Command::SourcePolled {
            deployment: self.deployment.clone(),
            step: self.record.step,
            outcome,
        }
    }
}
