//! `jaco stop` and `jaco start`.

use std::collections::BTreeMap;

use jaco_core::deployments::rollouts::report as rollout;
use jaco_core::deployments::view::{deployment, history, stopping};
use jaco_core::id::ServiceName;
use jaco_core::status::overview::status;
use jaco_core::use_cases::UseCases;

use super::session::{StepResult, UserSession, shop};

impl UserSession<'_> {
    pub(super) async fn stop(&mut self, only: Option<ServiceName>) -> StepResult {
        let state = self.read().await?;
        let status = status(&state, Some(&shop()), only.as_ref())?;
        let detail = deployment::detail(&state, &shop(), false, &BTreeMap::new())?;
        let update = rollout::report(&state, &shop())?;

        let services = stopping::services_to_stop(&detail, &status, &update, only.as_ref())?;
        let counts = services.into_iter().map(|service| (service, 0)).collect();
        self.scale_together(counts).await
    }

    pub(super) async fn start(&mut self, only: Option<ServiceName>) -> StepResult {
        let state = self.read().await?;
        let status = status(&state, Some(&shop()), only.as_ref())?;
        let detail = deployment::detail(&state, &shop(), false, &BTreeMap::new())?;
        let stopped = history::history(&state, &shop())?.stopped;

        let counts = stopping::services_to_start(&detail, &status, only.as_ref())
            .into_iter()
            .filter_map(|service| Some((service.clone(), *stopped.get(service)?)));
        self.scale_together(counts.collect()).await
    }

    async fn scale_together(&mut self, counts: Vec<(ServiceName, u32)>) -> StepResult {
        if counts.is_empty() {
            return Ok(());
        }

        let applied = self
            .call(|api, caller| async move { api.scale(&caller, &shop(), counts).await })
            .await?;
        self.finish(applied).await
    }
}
