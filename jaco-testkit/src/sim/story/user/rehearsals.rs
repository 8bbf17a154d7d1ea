//! Plays the steps of `jaco plan --rehearse`.

use jaco_core::cluster::Command;
use jaco_core::cluster::way_back::{RollbackOrder, RollbackScope};
use jaco_core::deployments::rollouts::report as rollout;
use jaco_core::deployments::rollouts::report::StepRow;
use jaco_core::deployments::view::changes::AppliedRevision;
use jaco_core::id::{DeploymentName, REHEARSAL_PREFIX};
use jaco_core::manifest::Bundle;
use jaco_core::manifest::inputs::ProjectInputs;
use jaco_core::use_cases::rehearsal::{RehearsalCopy, rehearse};
use jaco_core::use_cases::{UseCases, way_back};

use super::session::{StepFailure, StepResult, UserSession, shop};
use crate::sim::story::transcript::StepExit;

struct StoryCopy<'a> {
    session: &'a UserSession<'a>,
    name: DeploymentName,
    bundle: Bundle,
}

impl UserSession<'_> {
    pub(super) async fn rehearse(&self) -> StepResult {
        let copy = StoryCopy {
            session: self,
            name: shop().preview(&format!("{REHEARSAL_PREFIX}{}", self.number)),
            bundle: self
                .resolve(self.files.compose(), ProjectInputs::default())
                .await?,
        };

        let report = rehearse(&copy).await;
        let _ = self
            .write(Command::Delete {
                deployment: copy.name,
            })
            .await;

        report?.failure.map_or(Ok(()), |reason| {
            Err(StepFailure::new(StepExit::Failed, reason))
        })
    }
}

impl StoryCopy<'_> {
    async fn apply(&self, bundle: Option<Bundle>) -> StepResult<AppliedRevision> {
        let name = self.name.clone();
        self.session
            .call(|api, caller| async move { api.rehearse(&caller, name, bundle, true).await })
            .await
    }
}

impl RehearsalCopy for StoryCopy<'_> {
    type Failure = StepFailure;

    async fn start(&self) -> StepResult<AppliedRevision> {
        let applied = self.apply(None).await?;
        self.session.await_copies().await?;
        Ok(applied)
    }

    async fn update(&self) -> StepResult<AppliedRevision> {
        self.apply(Some(self.bundle.clone())).await
    }

    async fn roll_back(&self, revision: u64) -> StepResult<AppliedRevision> {
        let name = self.name.clone();
        let to = Some(revision);
        self.session
            .call(move |api, caller| async move {
                way_back::roll_back(
                    &*api,
                    &caller,
                    &RollbackOrder::new(name, RollbackScope::Revision, to),
                )
                .await
            })
            .await
    }

    async fn restart(&self) -> StepResult<AppliedRevision> {
        let name = self.name.clone();
        self.session
            .call(|api, caller| async move { api.restart(&caller, &name, None, true).await })
            .await
    }

    async fn steps(&self) -> StepResult<Vec<StepRow>> {
        Ok(rollout::report(&*self.session.read().await?, &self.name)?.steps)
    }

    async fn failure_of(&self, applied: &AppliedRevision) -> StepResult<Option<String>> {
        let outcome = self.session.outcome(&self.name, applied.revision).await;
        Ok(outcome.err().map(|failure| failure.message))
    }

    fn inconclusive(reason: String) -> StepFailure {
        StepFailure::new(StepExit::Failed, reason)
    }
}
