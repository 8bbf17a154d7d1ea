//! The output of `jaco source commits`, `jaco source logs` and `jaco source plan`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::changes::Change;
use crate::cluster::ClusterState;
use crate::cluster::commit_log::{CommitApply, CommitLog, CommitStage, LoggedCommit};
use crate::cluster::deployment::Deployment;
use crate::cluster::registry_logins::RegistryFault;
use crate::cluster::rollout::Rollout;
use crate::cluster::sources::{GitSource, SourceFailure, SourceRecord};
use crate::error::Error;
use crate::id::DeploymentName;
use crate::notice::Notice;
use crate::status::verdict::{ChangeState, DeploymentCondition, Severity, verdict};
use crate::time::Timestamp;

/// The latest commits of a source, newest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CommitList {
    pub commits: Vec<CommitRow>,
}

/// A commit that a poll has found.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CommitRow {
    pub id: String,
    /// The first line of its message.
    pub subject: String,
    pub author: String,
    pub seen_at: Timestamp,
    pub state: CommitState,
    pub reason: Option<String>,
    /// The kind of the registry's error, while the commit waits for an image.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub registry: Option<RegistryFault>,
    pub revision: Option<u64>,
    /// The page of the commit, as the common forges name it.
    pub url: Option<String>,
    /// The plan of a held commit.
    pub changes: Vec<Change>,
    /// The reasons why it is held.
    pub warnings: Vec<String>,
    pub has_output: bool,
}

/// The state of a commit. See `docs/guides/git.md`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum CommitState {
    Building,
    /// It would leave data behind or lose variables, and needs an approval.
    Held,
    RollingOut,
    Live,
    Failed,
    /// A later commit, an apply by hand or an operator's rollback has taken its place.
    Superseded,
    #[serde(other)]
    Waiting,
}

/// The end of the output of a commit's builds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BuildOutput {
    pub commit: String,
    pub lines: Vec<String>,
}

/// The effect that a sync would have.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CommitPlan {
    pub commit: String,
    pub subject: String,
    pub author: String,
    /// The services whose inputs have changed since their last build.
    pub builds: Vec<String>,
    pub changes: Vec<Change>,
    /// The reasons why the commit would be held.
    pub warnings: Vec<String>,
    pub notices: Vec<Notice>,
}

type StateWithReason = (CommitState, Option<String>);

/// Lists the commits of a deployment's source, if it has one.
pub fn list(state: &ClusterState, name: &DeploymentName) -> CommitList {
    let Some(record) = state.sources.get(name) else {
        return CommitList::default();
    };
    let log = CommitLog::of(state, name);

    // Of several commits with the same files, the newest counts as running.
    let mut running = state.deployments.get(name).map(AsRef::as_ref);
    let rows = log.commits.iter().enumerate().map(|(position, commit)| {
        let is_head = position == 0;
        let judged = match &commit.stage {
            CommitStage::Applied(applied) => {
                match running.take_if(|running| running.release().files == applied.files) {
                    Some(running) => of_release(state, running),
                    None => of_replaced(applied, record, is_head),
                }
            }
            CommitStage::Rejected(reason) => (CommitState::Failed, Some(reason.clone())),
            CommitStage::Skipped => (
                CommitState::Superseded,
                Some("an apply by hand has overtaken it".to_owned()),
            ),
            _ if !is_head => (
                CommitState::Superseded,
                Some("it was never applied".to_owned()),
            ),
            CommitStage::Held { warnings, .. } => (CommitState::Held, Some(warnings.join("; "))),
            _ if log.is_building(record.step) => (CommitState::Building, None),
            _ => (CommitState::Waiting, cause_of_wait(state, name, record)),
        };
        row(commit, &record.source, judged)
    });

    CommitList {
        commits: rows.collect(),
    }
}

/// Returns the output of a commit's builds, or with an empty `id` that of the latest build.
///
/// # Errors
///
/// `validation_failed` if no such commit was built.
pub fn output(state: &ClusterState, name: &DeploymentName, id: &str) -> Result<BuildOutput, Error> {
    let log = CommitLog::of(state, name);
    let built = log
        .commits
        .iter()
        .find(|commit| commit.builds > 0 && commit.id.starts_with(id));
    let commit = built.map(|commit| commit.id.clone()).ok_or_else(|| {
        Error::invalid(
            "commit",
            format!("found no such build; see `jaco source commits {name:.80}`"),
        )
    })?;

    let mut outputs = state.build_outputs.get(name).cloned().unwrap_or_default();
    Ok(BuildOutput {
        lines: outputs.0.remove(&commit).unwrap_or_default(),
        commit,
    })
}

/// Returns true while it is open whether the head of a source will run.
pub(crate) fn is_in_progress(state: &ClusterState, name: &DeploymentName) -> bool {
    let commits = list(state, name).commits;

    commits
        .first()
        .is_some_and(|head| matches!(head.state, CommitState::Building | CommitState::RollingOut))
}

fn of_release(state: &ClusterState, running: &Deployment) -> StateWithReason {
    let verdict = verdict(state, running);
    let obstacle = verdict.obstacle().map(DeploymentCondition::sentence);

    // A new service has no rollout that would end its attempts.
    let is_failing = !running.rollouts.values().any(Rollout::is_moving)
        && verdict
            .obstacle()
            .is_some_and(|obstacle| obstacle.severity <= Severity::Failure);

    let state = match verdict.change {
        ChangeState::Complete => CommitState::Live,
        _ if running.ran_whole == Some(running.current) => CommitState::Live,
        ChangeState::Blocked => CommitState::Failed,
        _ if is_failing => CommitState::Failed,
        _ => CommitState::RollingOut,
    };
    (state, obstacle)
}

fn of_replaced(applied: &CommitApply, record: &SourceRecord, is_head: bool) -> StateWithReason {
    if let Some(failure) = &applied.failure {
        return (CommitState::Failed, Some(format!("rolled back: {failure}")));
    }

    let drift = record.drift.as_ref().filter(|_| is_head);
    (
        CommitState::Superseded,
        drift.map(|drift| format!("{} by {}", drift.cause, drift.by)),
    )
}

fn cause_of_wait(
    state: &ClusterState,
    name: &DeploymentName,
    record: &SourceRecord,
) -> Option<String> {
    match &record.failure {
        _ if let Some(hold) = record.hold(state, name) => Some(hold.to_string()),
        _ if record.is_paused && !record.is_forced => Some("the source is paused".to_owned()),
        Some((SourceFailure::AwaitsImage(reason) | SourceFailure::Unreachable(reason), _)) => {
            Some(reason.clone())
        }
        _ => None,
    }
}

fn row(commit: &LoggedCommit, source: &GitSource, judged: StateWithReason) -> CommitRow {
    let (state, reason) = judged;
    let mut row = CommitRow {
        id: commit.id.clone(),
        subject: commit.subject.clone(),
        author: commit.author.clone(),
        seen_at: commit.seen_at,
        state,
        reason,
        registry: None,
        revision: None,
        url: source
            .web_url()
            .map(|url| format!("{url}/commit/{}", commit.id)),
        changes: Vec::new(),
        warnings: Vec::new(),
        has_output: commit.builds > 0,
    };

    match (&commit.stage, state) {
        (CommitStage::Applied(applied), _) => row.revision = Some(applied.revision),
        (CommitStage::AwaitsImage { fault, .. }, CommitState::Waiting) => {
            row.registry = Some(*fault);
        }
        (
            CommitStage::Held {
                warnings, changes, ..
            },
            CommitState::Held,
        ) => {
            row.warnings.clone_from(warnings);
            row.changes.clone_from(changes);
        }
        _ => {}
    }
    row
}
