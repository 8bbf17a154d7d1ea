//! The `Exposure` service: the public domain of the API, and links to its console.

use jaco_client::transport::convert::{JsonReply, answer};
use jaco_core::access::Role;
use jaco_core::cluster::exposure::{ApiExposure, SingleSignOn};
use jaco_core::ingress::view::exposure::{self, ConsoleLink, ExposureStatus};
use jaco_core::use_cases::exposure::{expose, issue_link};
use tonic::{Request, async_trait};

use super::{Api, non_empty, refuse};
use crate::system::SystemIds;
use crate::transport::proto::v1 as proto;
use crate::transport::proto::v1::exposure_server::Exposure;

#[async_trait]
impl Exposure for Api {
    async fn status(&self, request: Request<proto::ReadRequest>) -> JsonReply<ExposureStatus> {
        let (caller, request) = self.authenticated(request)?;

        answer(&exposure::status(
            &*self.visible_state(&caller, request.consistent).await?,
        ))
    }

    async fn expose(&self, request: Request<proto::ExposeRequest>) -> JsonReply<ExposureStatus> {
        let (caller, request) = self.authenticated(request)?;
        let settings = ApiExposure {
            domain: request.domain.to_ascii_lowercase(),
            allow: request.allow,
            console: request.console,
            sign_on: request.sign_on.map(sign_on),
        };

        self.write(&caller, expose(Some(settings))).await?;
        answer(&exposure::status(&*self.state_after_write().await?))
    }

    async fn hide(&self, request: Request<proto::Empty>) -> JsonReply<ExposureStatus> {
        let (caller, _) = self.authenticated(request)?;

        self.write(&caller, expose(None)).await?;
        answer(&exposure::status(&*self.state_after_write().await?))
    }

    async fn issue_link(&self, request: Request<proto::LinkRequest>) -> JsonReply<ConsoleLink> {
        let (caller, request) = self.authenticated(request)?;
        let role = if request.read_only {
            Role::Read
        } else {
            Role::Deploy
        };

        let link = issue_link(
            &*self.control_plane,
            &SystemIds,
            &caller,
            non_empty(request.person),
            role,
        );
        answer(&link.await.map_err(refuse)?)
    }
}

fn sign_on(request: proto::SignOn) -> SingleSignOn {
    let groups = request.groups.into_iter();

    SingleSignOn {
        url: request.url,
        login_url: request.login_url,
        user_header: request.user_header,
        groups_header: request.groups_header,
        groups: groups
            .map(|entry| (entry.group, entry.token.into()))
            .collect(),
    }
}
