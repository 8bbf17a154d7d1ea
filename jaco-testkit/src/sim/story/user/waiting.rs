//! Waits as `jaco` does: for a revision, and for a poll of the source.

use std::time::Duration;

use jaco_core::cluster::ClusterState;
use jaco_core::deployments::view::file;
use jaco_core::deployments::view::sources::{self, SourceState};
use jaco_core::id::DeploymentName;
use jaco_core::manifest::spec::FileKind;
use jaco_core::ports::consensus::ConsensusStatus;
use jaco_core::status::overview;
use jaco_core::status::waiting::{RevisionOutcome, RevisionWait};
use tokio::time::{Instant, timeout};

use super::session::{StepFailure, StepResult, UserSession, shop};
use crate::sim::story::script::action::UserAction;
use crate::sim::story::transcript::StepExit;

/// The `--timeout` of all commands. The slowest good update takes about a minute.
const WAIT_TIMEOUT: Duration = Duration::from_secs(100);

/// The outcome of one look at the state: a result, `None` to keep waiting, or a failure.
type WaitStep<T> = Result<Option<T>, String>;

impl UserSession<'_> {
    /// Reads the state after each change, and at least every second, until `check` has a result.
    pub(super) async fn watch<T>(
        &self,
        mut check: impl FnMut(&ClusterState) -> WaitStep<T>,
    ) -> StepResult<T> {
        let began_at = Instant::now();
        let mut index = 0;

        while began_at.elapsed() < WAIT_TIMEOUT {
            let next = self.call(move |api, caller| async move {
                let _ = timeout(Duration::from_secs(1), api.changed_after(index)).await;
                Ok(api.state(true).await?.visible_to(&caller.rights))
            });
            let state = next
                .await
                .map_err(|failure| StepFailure::new(StepExit::Unknown, failure.message))?;

            index = state.index;
            if let Some(result) =
                check(&state).map_err(|reason| StepFailure::new(StepExit::Failed, reason))?
            {
                return Ok(result);
            }
        }
        Err(StepFailure::new(StepExit::TimedOut, ""))
    }

    /// Waits until a revision runs, or holds at its canary.
    pub(super) async fn follow(&mut self, name: &DeploymentName, revision: u64) -> StepResult {
        self.output.revision = Some(revision);
        self.output.has_waited = true;

        self.output.is_held =
            self.outcome(name, revision).await? == RevisionOutcome::AwaitsPromotion;
        Ok(())
    }

    pub(super) async fn outcome(
        &self,
        name: &DeploymentName,
        revision: u64,
    ) -> StepResult<RevisionOutcome> {
        // Each read is consistent, so it has had a leader.
        let consensus = ConsensusStatus {
            leader: Some(1),
            ..ConsensusStatus::default()
        };
        let began_at = Instant::now();
        let mut wait = RevisionWait::new(revision);

        self.watch(|state| {
            let report = overview::report(state, &consensus, Some(name), None)
                .map_err(|error| error.message)?;
            match wait.check(&report, began_at.elapsed()) {
                Some(RevisionOutcome::Blocked(reason) | RevisionOutcome::Superseded(reason)) => {
                    Err(reason)
                }
                outcome => Ok(outcome),
            }
        })
        .await
    }

    /// Waits for the revision that brings the newest version of a secret, if there is one.
    pub(super) async fn follow_secret(&mut self, name: &str) -> StepResult {
        let renewal = |state: &ClusterState| {
            let secrets = file::list(state, FileKind::Secret).files;
            let row = secrets.iter().find(|row| row.name == name)?;
            file::renewed_in(
                &jaco_core::deployments::view::history::history(state, &shop()).ok()?,
                FileKind::Secret,
                row,
            )
        };

        let revision = self.watch(|state| Ok(Some(renewal(state)))).await?;
        match revision {
            Some(revision) => self.follow(&shop(), revision).await,
            None => Ok(()),
        }
    }

    /// Waits for the poll of the source, and for its revision if that is the current one.
    pub(super) async fn follow_source(&mut self) -> StepResult {
        let is_add = self.step.action == UserAction::AddSource;
        let revision = self
            .watch(|state| {
                let row = sources::list(state, Some(&shop()))
                    .sources
                    .pop()
                    .ok_or("the source was removed")?;
                let current = state
                    .deployments
                    .get(&shop())
                    .map(|deployment| deployment.current);

                match row.state {
                    SourceState::Failing => Err(row.detail.unwrap_or_default()),
                    SourceState::Paused | SourceState::Differs if is_add => {
                        Err("the branch does not run".to_owned())
                    }
                    SourceState::Syncing | SourceState::Waiting => Ok(None),
                    _ => Ok(Some(row.revision.filter(|_| row.revision == current))),
                }
            })
            .await?;

        match revision {
            Some(revision) => self.follow(&shop(), revision).await,
            None => Ok(()),
        }
    }
}
