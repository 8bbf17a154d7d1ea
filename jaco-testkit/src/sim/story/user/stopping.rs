//! `jaco stop` and `jaco start`, which scale one service after the other.

use std::collections::BTreeMap;

use jaco_core::cluster::ClusterState;
use jaco_core::id::ServiceName;
use jaco_core::view::revision_diff::{self, RevisionRange};
use jaco_core::view::status::status;
use jaco_core::view::{deployment, rollout, stopping};

use super::session::{StepResult, UserSession, shop};

impl UserSession<'_> {
    pub(super) async fn stop(&mut self, only: Option<ServiceName>) -> StepResult {
        let state = self.read().await?;
        let status = status(&state, Some(&shop()), only.as_ref())?;
        let detail = deployment::detail(&state, &shop(), false, &BTreeMap::new())?;
        let update = rollout::report(&state, &shop())?;

        let services = stopping::services_to_stop(&detail, &status, Some(&update), only.as_ref())?;
        let counts = services.into_iter().map(|service| (service, 0)).collect();
        self.scale_each(counts).await
    }

    pub(super) async fn start(&mut self, only: Option<ServiceName>) -> StepResult {
        let state = self.read().await?;
        let status = status(&state, Some(&shop()), only.as_ref())?;
        let detail = deployment::detail(&state, &shop(), false, &BTreeMap::new())?;
        let jaco: serde_json::Value = serde_json::from_str(&detail.jaco).unwrap_or_default();

        let mut counts = Vec::new();
        for service in stopping::services_to_start(&detail, &status, only.as_ref()) {
            let count = replicas_before_stop(&state, service)
                .unwrap_or_else(|| stopping::declared_replicas(&jaco, &detail.compose, service));
            counts.push((service.clone(), count));
        }
        self.scale_each(counts).await
    }

    async fn scale_each(&mut self, counts: Vec<(ServiceName, u32)>) -> StepResult {
        // A service that is refused does not hold up the others, but fails the command.
        let mut last = Ok(None);
        for (service, count) in counts {
            let applied = self.scale(service, count).await;
            last = last.and(applied.map(Some));
        }

        match last? {
            Some(applied) => self.finish(applied).await,
            None => Ok(()),
        }
    }
}

fn replicas_before_stop(state: &ClusterState, service: &ServiceName) -> Option<u32> {
    let stop = stopping::stopped_in(&deployment::history(state, &shop()).ok()?, service)?;
    let range = RevisionRange {
        from: Some(stop - 1),
        to: Some(stop),
    };
    let revisions = range.resolve(state.deployment(&shop()).ok()?).ok()?;

    stopping::replicas_before(
        &revision_diff::diff(revisions, false, &BTreeMap::new()),
        service,
    )
}
