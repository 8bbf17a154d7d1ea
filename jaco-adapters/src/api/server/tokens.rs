//! The `Token` service: manages operator tokens.

use jaco_client::transport::convert::{JsonReply, answer, invalid};
use jaco_core::access::token_request::{RequestedScope, TokenRequest};
use jaco_core::access::{Role, limits};
use jaco_core::cluster::Command;
use jaco_core::hash::sha256_hex;
use jaco_core::health::view::cluster::{self, OwnRights, TokenList};
use jaco_core::id::Identity;
use jaco_core::use_cases::receipt::TokenRevoked;
use tonic::{Request, Response, Status, async_trait};

use super::{Api, refuse};
use crate::system::SystemIds;
use crate::transport::Reply;
use crate::transport::proto::v1 as proto;
use crate::transport::proto::v1::token_server::Token;

#[allow(clippy::result_large_err)] // the generated traits return `Status`
fn token_request(request: &proto::IssueTokenRequest) -> Result<TokenRequest, Status> {
    let role = match request.role.as_str() {
        "" => None,
        text => Some(Role::parse(text).ok_or_else(|| {
            invalid(
                "role",
                format!("\"{text}\" is not one of read, operate, deploy, admin"),
            )
        })?),
    };
    let scope = if request.deployments.is_empty() {
        request.all_deployments.then_some(RequestedScope::All)
    } else {
        let names = request
            .deployments
            .iter()
            .map(|entry| entry.as_str().into());
        Some(RequestedScope::Limited(names.collect()))
    };
    let ttl = request.ttl_seconds.map(limits::token_ttl);

    Ok(TokenRequest {
        name: Identity::new(&request.name),
        role,
        scope,
        allow_host: request.allow_host,
        allow_privileged: request.allow_privileged,
        ttl: ttl.transpose().map_err(refuse)?,
    })
}

#[async_trait]
impl Token for Api {
    async fn issue(
        &self,
        request: Request<proto::IssueTokenRequest>,
    ) -> Reply<proto::IssueTokenAnswer> {
        let (caller, request) = self.authenticated(request)?;
        let wanted = token_request(&request)?;
        let token = caller.secret(&SystemIds);

        let state = self.control_plane.state(false).await.map_err(refuse)?;
        let command = wanted
            .into_command(&state, sha256_hex(token.as_bytes()))
            .map_err(refuse)?;
        self.write(&caller, command).await?;
        Ok(Response::new(proto::IssueTokenAnswer {
            name: request.name,
            token,
        }))
    }

    async fn revoke(&self, request: Request<proto::RevokeTokenRequest>) -> JsonReply<TokenRevoked> {
        let (caller, request) = self.authenticated(request)?;
        let name = Identity::new(request.name);
        let command = Command::TokenRevoke {
            name: name.clone(),
            force: request.force,
        };
        self.write(&caller, command).await?;
        answer(&TokenRevoked {
            name,
            revoked: true,
        })
    }

    async fn list(&self, request: Request<proto::ReadRequest>) -> JsonReply<TokenList> {
        let state = self
            .control_plane
            .state(request.get_ref().consistent)
            .await
            .map_err(refuse)?;
        answer(&cluster::tokens(&state))
    }

    async fn own(&self, request: Request<proto::Empty>) -> JsonReply<OwnRights> {
        let (caller, _) = self.authenticated(request)?;
        answer(&OwnRights {
            name: caller.identity,
            rights: caller.rights,
            daemon_version: env!("CARGO_PKG_VERSION").to_owned(),
        })
    }
}
