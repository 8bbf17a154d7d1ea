//! The `Releases` service, which changes a deployment without its files.

use jaco_client::transport::convert::{JsonReply, answer};
use jaco_core::cluster::variables::VariableChange;
use jaco_core::cluster::way_back::{RollbackOrder, RollbackScope, RollbackTarget, RollbackTerms};
use jaco_core::deployments::view::changes::AppliedRevision;
use jaco_core::deployments::way_back::plan::RollbackPlan;
use jaco_core::error::Error;
use jaco_core::health::notify::subscribe_to_deploys;
use jaco_core::health::view::receiver::{self, ReceiverList};
use jaco_core::id::DeploymentName;
use jaco_core::use_cases::actions::{self, ActionPlan, ActionReceipt, PlannedAction};
use jaco_core::use_cases::{releases, way_back};
use jaco_core::volumes::restores::RestoreOptions;
use tonic::{Request, async_trait};

use super::permits::ManifestExecutor;
use super::{Api, refuse};
use crate::transport::proto::v1 as proto;
use crate::transport::proto::v1::releases_server::Releases;

#[async_trait]
impl Releases for Api {
    async fn plan_rollback(
        &self,
        request: Request<proto::RollbackRequest>,
    ) -> JsonReply<RollbackPlan> {
        let (caller, request) = self.authenticated(request)?;
        let state = self.visible_state(&caller, true).await?;
        let order = rollback_order(&request);

        let plan = way_back::plan(&state, &order);
        answer(&plan.map_err(refuse)?)
    }

    async fn apply_variables(
        &self,
        request: Request<proto::ChangeVariablesRequest>,
    ) -> JsonReply<AppliedRevision> {
        let (caller, request) = self.authenticated(request)?;
        let (name, change) = change_of(request);

        let applied = releases::apply_variables(&*self.control_plane, &caller, &name, &change);
        answer(&applied.await.map_err(refuse)?)
    }

    async fn update_image(
        &self,
        request: Request<proto::UpdateImageRequest>,
    ) -> JsonReply<AppliedRevision> {
        let (caller, request) = self.authenticated(request)?;
        let name = request.deployment.into();
        let service = request.service.into();
        let image = Some(request.image.as_str()).filter(|image| !image.is_empty());

        let applied = releases::update_image(&*self.control_plane, &caller, &name, &service, image);
        answer(&applied.await.map_err(refuse)?)
    }

    async fn plan_variables(
        &self,
        request: Request<proto::ChangeVariablesRequest>,
    ) -> JsonReply<AppliedRevision> {
        let (caller, request) = self.authenticated(request)?;
        let (name, change) = change_of(request);

        let planned = releases::plan_variables(&*self.control_plane, &caller, &name, &change);
        answer(&planned.await.map_err(refuse)?)
    }

    async fn plan_image(
        &self,
        request: Request<proto::UpdateImageRequest>,
    ) -> JsonReply<AppliedRevision> {
        let (caller, request) = self.authenticated(request)?;
        let name = request.deployment.into();
        let service = request.service.into();
        let image = Some(request.image.as_str()).filter(|image| !image.is_empty());

        let planned = releases::plan_image(&*self.control_plane, &caller, &name, &service, image);
        answer(&planned.await.map_err(refuse)?)
    }

    async fn plan_action(&self, request: Request<proto::ActionRequest>) -> JsonReply<ActionPlan> {
        let (caller, request) = self.authenticated(request)?;
        let action = action_of(&request).map_err(refuse)?;

        // A plan may download a commit.
        let _permit = self.plans.acquire().await;
        let plan = actions::plan(&*self.control_plane, &ManifestExecutor, &caller, &action);
        answer(&plan.await.map_err(refuse)?)
    }

    async fn perform_action(
        &self,
        request: Request<proto::ActionRequest>,
    ) -> JsonReply<ActionReceipt> {
        let (caller, request) = self.authenticated(request)?;
        let action = action_of(&request).map_err(refuse)?;

        let _permit = self.plans.acquire().await;
        let plane = &*self.control_plane;
        let receipt = actions::perform(plane, &ManifestExecutor, &caller, &action, &request.plan);
        answer(&receipt.await.map_err(refuse)?)
    }

    async fn subscribe(&self, request: Request<proto::NameRequest>) -> JsonReply<ReceiverList> {
        let (caller, request) = self.authenticated(request)?;

        self.write(&caller, subscribe_to_deploys(request.name.into()))
            .await?;
        answer(&receiver::list(&*self.state_after_write().await?))
    }

    async fn undelete(
        &self,
        request: Request<proto::UndeleteRequest>,
    ) -> JsonReply<AppliedRevision> {
        let (caller, request) = self.authenticated(request)?;
        let mut order = RollbackOrder::of(request.name.into(), RollbackTarget::Deleted);
        order.terms.accepted.extend(request.accept_loss);

        let applied = way_back::roll_back(&*self.control_plane, &caller, &order);
        answer(&applied.await.map_err(refuse)?)
    }
}

pub(super) fn rollback_order(request: &proto::RollbackRequest) -> RollbackOrder {
    let scope = match request.to {
        _ if request.data => RollbackScope::Data,
        Some(_) if !request.release => RollbackScope::Revision,
        _ => RollbackScope::Release,
    };

    RollbackOrder {
        deployment: DeploymentName::new(&request.deployment),
        target: RollbackTarget::Revision {
            to: request.to,
            scope,
        },
        terms: RollbackTerms {
            takes_old_values: request.old_values,
            options: RestoreOptions {
                skips_save: request.no_save,
                overwrites: request.overwrite,
            },
            accepted: request.accept_loss.iter().cloned().collect(),
            if_revision: request.if_revision,
            if_plan: Some(request.if_plan.clone()).filter(|id| !id.is_empty()),
        },
    }
}

fn action_of(request: &proto::ActionRequest) -> Result<PlannedAction, Error> {
    serde_json::from_str(&request.action)
        .map_err(|error| Error::invalid("action", error.to_string()))
}

fn change_of(request: proto::ChangeVariablesRequest) -> (DeploymentName, VariableChange) {
    let change = VariableChange::new(
        request.set.into_iter().collect(),
        request.remove.into_iter().collect(),
    );

    (request.deployment.into(), change)
}
