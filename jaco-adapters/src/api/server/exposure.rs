//! The `Exposure` service: the public domain of the API, and links to its console.

use jaco_client::transport::convert::{JsonReply, answer};
use jaco_core::access::Role;
use jaco_core::cluster::exposure::{ApiExposure, IdentityProvider, SingleSignOn};
use jaco_core::id::Identity;
use jaco_core::ingress::view::exposure::{self, ConsoleLink, ExposureStatus};
use jaco_core::use_cases::exposure::{expose, issue_link};
use jaco_core::use_cases::sign_in::prepare_provider;
use tonic::{Request, async_trait};

use super::{Api, non_empty, refuse};
use crate::api::oidc::OidcClient;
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
        let mut settings = ApiExposure {
            domain: request.domain.to_ascii_lowercase(),
            allow: request.allow,
            console: request.console,
            sign_on: request.sign_on.map(sign_on),
            provider: None,
        };

        if let Some(wanted) = request.provider {
            let mut provider = IdentityProvider {
                issuer: wanted.issuer,
                client_id: wanted.client_id,
                client_secret: None,
                groups_claim: wanted.groups_claim,
                session_seconds: wanted.session_seconds,
                people: grants(wanted.people),
                groups: grants(wanted.groups),
            };
            let (plane, secret) = (&*self.control_plane, non_empty(wanted.client_secret));

            prepare_provider(
                plane,
                &OidcClient::default(),
                &caller,
                &mut provider,
                secret,
            )
            .await
            .map_err(refuse)?;
            settings.provider = Some(provider);
        }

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
    SingleSignOn {
        url: request.url,
        login_url: request.login_url,
        user_header: request.user_header,
        groups_header: request.groups_header,
        groups: grants(request.groups),
    }
}

fn grants(entries: Vec<proto::GroupToken>) -> Vec<(String, Identity)> {
    let entries = entries.into_iter();

    entries
        .map(|entry| (entry.group, entry.token.into()))
        .collect()
}
