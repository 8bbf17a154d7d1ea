//! The addresses of a sign-in with OpenID Connect. See `jaco_core::access::oidc`.

use std::time::Duration;

use hyper::http::request::Parts;
use hyper::{Method, Response, StatusCode};
use jaco_client::system::SystemIds;
use jaco_client::transport::sign_in::CodeRedemption;
use jaco_core::access::oidc::{CALLBACK_PATH, START_PATH, SignInAttempt, TOKEN_PATH};
use jaco_core::cluster::queries::exposure::MAX_SESSION;
use jaco_core::error::{Error, ErrorCode};
use jaco_core::ports::identity_provider::ProviderClient;
use jaco_core::ports::{ControlPlane, Ids};
use jaco_core::use_cases::exposure::session_token;
use jaco_core::use_cases::sign_in::{begin, complete};
use serde::Deserialize;

use super::cookies::{self, ATTEMPT_COOKIE, SESSION_COOKIE};
use super::page::{self, BrowserBody, PageBody};
use crate::clock::now;

/// The time that a person has at the provider.
pub(crate) const ATTEMPT_TTL: Duration = Duration::from_secs(15 * 60);
const MAX_REDEMPTION: usize = 16 << 10;

/// The query with which the provider sends a person back.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct ProviderReply {
    pub(crate) state: String,
    code: String,
    error: String,
}

impl ProviderReply {
    pub(crate) fn of(uri: &hyper::Uri) -> Self {
        serde_urlencoded::from_str(uri.query().unwrap_or_default()).unwrap_or_default()
    }

    pub(crate) fn code(self) -> Result<String, Error> {
        if self.code.is_empty() {
            let message = format!("the provider has refused the sign-in: {:.100}", self.error);
            return Err(Error::new(ErrorCode::PermissionDenied, message));
        }
        Ok(self.code)
    }
}

pub(super) struct SignInPages<'a> {
    pub(super) plane: &'a dyn ControlPlane,
    pub(super) provider: &'a dyn ProviderClient,
}

impl SignInPages<'_> {
    pub(super) async fn answer(&self, head: &Parts, body: impl BrowserBody) -> Response<PageBody> {
        let shown = match (&head.method, head.uri.path()) {
            (&Method::GET, START_PATH) => self.start(head).await,
            (&Method::GET, CALLBACK_PATH) => self.call_back(head).await,
            (_, TOKEN_PATH) => {
                let token = self.token(head, body).await;
                return page::document(token.map(Into::into).map_err(Into::into));
            }
            _ => return page::text(StatusCode::NOT_FOUND, "not found"),
        };

        shown.unwrap_or_else(|error| page::text(StatusCode::FORBIDDEN, error.message))
    }

    async fn start(&self, head: &Parts) -> Result<Response<PageBody>, Error> {
        let of_command = SignInAttempt::parse(&ProviderReply::of(&head.uri).state);
        if let Some(attempt) = of_command.filter(|attempt| attempt.port.is_some()) {
            return page::redirect(&begin(self.plane, self.provider, &attempt).await?);
        }

        let secret = SystemIds.secret();
        let url = begin(
            self.plane,
            self.provider,
            &SignInAttempt::new(&secret, None),
        )
        .await?;
        cookies::set(page::redirect(&url)?, ATTEMPT_COOKIE, &secret, ATTEMPT_TTL)
    }

    async fn call_back(&self, head: &Parts) -> Result<Response<PageBody>, Error> {
        let reply = ProviderReply::of(&head.uri);
        let attempt = SignInAttempt::parse(&reply.state);

        // The code stays on the person's machine, so a link from someone else gains nothing.
        if let Some(port) = attempt.as_ref().and_then(|attempt| attempt.port) {
            let query = head.uri.query().unwrap_or_default();
            return page::redirect(&format!("http://127.0.0.1:{port}/?{query}"));
        }

        let secret = cookies::get(head, ATTEMPT_COOKIE);
        if secret.is_empty() || attempt != Some(SignInAttempt::new(secret, None)) {
            let message = "this sign-in has expired, or began in another browser; begin again";
            return Err(Error::new(ErrorCode::TokenInvalid, message));
        }

        let session = complete(
            self.plane,
            self.provider,
            &SystemIds,
            &reply.code()?,
            secret,
        )
        .await?;
        let response = cookies::set(page::redirect("/")?, ATTEMPT_COOKIE, "", Duration::ZERO)?;
        cookies::set(response, SESSION_COOKIE, &session, MAX_SESSION)
    }

    /// Returns the token for `jaco login`. A GET only checks the provider, and returns none.
    async fn token(&self, head: &Parts, body: impl BrowserBody) -> Result<String, Error> {
        if head.method != Method::POST {
            begin(self.plane, self.provider, &SignInAttempt::new("", None)).await?;
            return Ok(String::new());
        }

        let CodeRedemption { code, secret } = page::read_json(body, MAX_REDEMPTION).await?;
        let session = complete(self.plane, self.provider, &SystemIds, &code, &secret).await?;
        session_token(self.plane, &session, now()).await
    }
}
