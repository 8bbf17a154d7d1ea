//! The output of `jaco source list`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::source_commits::{self, CommitRow, CommitState};
use crate::cluster::ClusterState;
use crate::cluster::forge::ForgeKind;
use crate::cluster::sources::{SourceFailure, SourceRecord};
use crate::id::{DeploymentName, NodeName};
use crate::notice::Notice;
use crate::status::source_problems::describe;
use crate::status::verdict::{ChangeState, Severity, verdict};

/// The sources that the caller can see.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SourceList {
    pub sources: Vec<SourceRow>,
}

/// The branch that a deployment follows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SourceRow {
    pub deployment: DeploymentName,
    pub url: String,
    pub branch: String,
    pub path: String,
    pub environment: Option<String>,
    pub state: SourceState,
    /// The state of the deployment's current revision, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub change: Option<ChangeState>,
    pub is_paused: bool,
    /// The newest commit that was applied, or that left the files as they were.
    pub commit: Option<String>,
    /// The revision that the source applied last.
    pub revision: Option<u64>,
    pub detail: Option<String>,
    /// The notices about the files that were applied last, such as a variable that is not set.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notices: Vec<Notice>,
    /// The newest commit that a poll has found.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub head: Option<CommitRow>,
    /// The node that builds the commits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub build_on: Option<NodeName>,
    /// The forge that `jaco source connect` has set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub forge: Option<ForgeKind>,
}

/// The relation of a deployment to its branch. `change` has the progress of its rollout.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum SourceState {
    /// The first poll, or a requested sync, has not ended.
    Syncing,
    /// An image of the newest commit does not exist yet, or is being built.
    Waiting,
    Applied,
    /// The deployment was rolled back, scaled or applied by hand.
    Differs,
    /// An operator has paused the source, or has stopped a service or begun maintenance.
    Paused,
    /// The branch could not be read, or its files were rejected or held.
    Failing,
    /// The files were applied, but the deployment is blocked or makes no progress.
    Stuck,
}

/// Lists the sources, or that of one deployment.
pub fn list(state: &ClusterState, only: Option<&DeploymentName>) -> SourceList {
    let rows = state
        .sources
        .iter()
        .filter(|(name, _)| only.is_none_or(|only| only == *name))
        .map(|(name, record)| row(state, name.clone(), record.clone()));

    SourceList {
        sources: rows.collect(),
    }
}

fn row(state: &ClusterState, deployment: DeploymentName, record: SourceRecord) -> SourceRow {
    let current = state.deployments.get(&deployment);
    let verdict = current.map(|current| verdict(state, current));

    let head = source_commits::list(state, &deployment)
        .commits
        .into_iter()
        .next();

    let mut row = SourceRow {
        change: verdict.as_ref().map(|verdict| verdict.change),
        state: match record.hold(state, &deployment) {
            Some(_) => SourceState::Paused,
            None => source_state(&record, head.as_ref().map(|head| head.state)),
        },
        is_paused: record.is_paused,
        detail: describe(state, &deployment, &record),
        deployment,
        url: record.source.url,
        branch: record.source.branch,
        path: record.source.path,
        environment: record.source.environment,
        commit: record.commit,
        revision: record.applied.map(|(_, revision)| revision),
        notices: record.notices.into_iter().map(Notice::Rendered).collect(),
        head,
        forge: record.forge.map(|link| link.settings.kind),
        build_on: record.source.builder.map(|builder| builder.node),
    };

    // A first rollout that fails has no revision to go back to, so it causes no drift.
    if row.state == SourceState::Applied
        && let Some(obstacle) = verdict.as_ref().and_then(|verdict| verdict.obstacle())
    {
        row.detail = Some(obstacle.sentence());
        if obstacle.severity <= Severity::Failure {
            row.state = SourceState::Stuck;
        }
    }
    row
}

fn source_state(record: &SourceRecord, head: Option<CommitState>) -> SourceState {
    match &record.failure {
        _ if head == Some(CommitState::Building) => SourceState::Waiting,
        Some((SourceFailure::AwaitsImage(_), _)) if !record.is_paused => SourceState::Waiting,
        Some(_) => SourceState::Failing,
        None if record.is_forced => SourceState::Syncing,
        None if record.is_paused => SourceState::Paused,
        None if record.commit.is_none() || head == Some(CommitState::Waiting) => {
            SourceState::Syncing
        }
        None if record.drift.is_some() || record.is_skipped => SourceState::Differs,
        None => SourceState::Applied,
    }
}
