//! The `Containers` service, which acts on existing containers instead of replacing them.

use jaco_client::transport::convert::{JsonReply, answer};
use jaco_core::use_cases::UseCases;
use jaco_core::view::changes::AppliedRevision;
use tonic::{Request, async_trait};

use super::{Api, non_empty, refuse};
use crate::transport::proto::v1 as proto;
use crate::transport::proto::v1::containers_server::Containers;

#[async_trait]
impl Containers for Api {
    async fn restart(&self, request: Request<proto::RestartRequest>) -> JsonReply<AppliedRevision> {
        let (caller, request) = self.authenticated(request)?;

        let applied = self
            .control_plane
            .restart_in_place(
                &caller,
                &request.deployment.into(),
                non_empty(request.service),
            )
            .await;
        answer(&applied.map_err(refuse)?)
    }
}
