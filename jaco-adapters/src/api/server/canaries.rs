//! The `Canary` service, which promotes an inspected revision.

use jaco_client::transport::convert::{JsonReply, answer};
use jaco_core::cluster::update_action::UpdateAction;
use jaco_core::use_cases::UseCases;
use jaco_core::view::changes::AppliedRevision;
use tonic::{Request, async_trait};

use super::{Api, refuse};
use crate::transport::proto::v1 as proto;
use crate::transport::proto::v1::canary_server::Canary;

#[async_trait]
impl Canary for Api {
    async fn promote(&self, request: Request<proto::PromoteRequest>) -> JsonReply<AppliedRevision> {
        let (caller, request) = self.authenticated(request)?;
        let deployment = request.deployment.into();
        let action = UpdateAction::PromoteRevision(request.revision);

        let applied = self
            .control_plane
            .steer_update(&caller, &deployment, action);
        answer(&applied.await.map_err(refuse)?)
    }
}
