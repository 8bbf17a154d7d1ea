//! Finds the successful deploys that a receiver has asked to hear of.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use serde::Serialize;

use crate::cluster::command::Command;
use crate::cluster::deployment::Deployment;
use crate::cluster::releases::ReleaseEntry;
use crate::cluster::state::ClusterState;
use crate::id::{DeploymentName, Identity, ReceiverName};
use crate::manifest::annotations::SourceCommit;
use crate::status::verdict::{ChangeState, ServingState, verdict};
use crate::time::Timestamp;

/// A release that has begun to serve.
#[derive(Serialize)]
pub(super) struct FinishedDeploy {
    pub(super) deployment: DeploymentName,
    pub(super) release: u64,
    revision: u64,
    by: Identity,
    is_rollback: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    commit: Option<SourceCommit>,
}

/// Returns the command that lets a receiver hear of successful deploys.
pub fn subscribe_to_deploys(receiver: ReceiverName) -> Command {
    Command::SubscribeToDeploys(receiver)
}

/// Returns the deploy of a release that is not among the `known`, once a wait for it would succeed.
pub(super) fn finished(
    state: &ClusterState,
    deployment: &Deployment,
    known: &BTreeMap<DeploymentName, u64>,
    now: Timestamp,
) -> Option<FinishedDeploy> {
    let record = deployment.release();
    if !deployment.name.is_ordinary()
        || record.entry == ReleaseEntry::Reverted
        || known.get(&deployment.name) == Some(&record.release)
    {
        return None;
    }

    let verdict = verdict(state, deployment);
    let has_succeeded = verdict.change == ChangeState::Complete
        && verdict.serving != ServingState::Down
        && now.since(state.clock) >= Duration::from_millis(verdict.probation_millis);

    // Later scales and restarts belong to the same release, and may be someone else's.
    let begun_at = deployment
        .releases()
        .into_iter()
        .rev()
        .take_while(|(_, earlier)| earlier.release == record.release)
        .last();
    let first = begun_at.and_then(|(number, _)| deployment.revisions.get(&number));

    has_succeeded.then(|| FinishedDeploy {
        deployment: deployment.name.clone(),
        release: record.release,
        revision: deployment.current,
        by: first
            .map_or(&deployment.revision().identity, |first| &first.identity)
            .clone(),
        is_rollback: record.entry == ReleaseEntry::RolledBack,
        commit: deployment.revision().bundle.facts.commit.clone(),
    })
}

impl fmt::Display for FinishedDeploy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let word = if self.is_rollback {
            "ROLLED BACK"
        } else {
            "DEPLOYED"
        };
        write!(
            f,
            "{word}: {}, revision {}, by {}",
            self.deployment, self.revision, self.by
        )?;

        if let Some(commit) = &self.commit {
            write!(f, ", commit {commit}")?;
            if let (Some(subject), Some(author)) = (&commit.subject, &commit.author) {
                write!(f, ": {subject:.200} ({author:.100})")?;
            }
        }
        Ok(())
    }
}
