//! The `Preview` service. `Deploy.Apply` creates a preview, and `Deploy.Delete` closes it.

use jaco_client::transport::convert::{JsonReply, answer};
use jaco_core::deployments::view::changes::AppliedRevision;
use jaco_core::deployments::view::previews::{self, PreviewList};
use jaco_core::use_cases::way_back;
use jaco_upgrade::read_bundle;
use tonic::{Request, async_trait};

use super::permits::MANIFEST_PERMITS;
use super::volumes::choice;
use super::{Api, backlog, non_empty, refuse};
use crate::transport::proto::v1 as proto;
use crate::transport::proto::v1::preview_server::Preview;

#[async_trait]
impl Preview for Api {
    async fn list(&self, request: Request<proto::NameRequest>) -> JsonReply<PreviewList> {
        let (caller, request) = self.authenticated(request)?;
        let state = self
            .control_plane
            .state(request.consistent)
            .await
            .map_err(refuse)?;

        answer(&previews::list(
            &state,
            &caller.rights,
            non_empty(request.name).as_ref(),
        ))
    }

    async fn open_backup(
        &self,
        request: Request<proto::OpenBackupRequest>,
    ) -> JsonReply<AppliedRevision> {
        let (caller, request) = self.authenticated(request)?;
        let choice = choice(&request.snapshot, &request.at).map_err(refuse)?;
        let copy = request.name.into();
        let service = request.service.into();

        let opened = way_back::open_backup(&*self.control_plane, &caller, &copy, &service, &choice);
        answer(&opened.await.map_err(refuse)?)
    }

    async fn rehearse(
        &self,
        request: Request<proto::RehearseRequest>,
    ) -> JsonReply<AppliedRevision> {
        let _active = backlog::activate(request.extensions()).await?;
        let (caller, request) = self.authenticated(request)?;
        let json = Some(request.bundle).filter(|json| !json.is_empty());
        let bundle = MANIFEST_PERMITS
            .run(move || json.as_deref().map(read_bundle).transpose())
            .await
            .map_err(refuse)?;

        let applied =
            self.control_plane
                .rehearse(&caller, request.name.into(), bundle, request.pull);
        answer(&applied.await.map_err(refuse)?)
    }
}
