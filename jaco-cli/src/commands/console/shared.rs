//! The console that the daemons serve on the domain of `jaco api expose --console`.
//!
//! Previews on sibling domains count as the same site. So every change must carry this domain's
//! `Origin`.

use std::sync::Arc;
use std::time::Duration;

use hyper::header::{HOST, HeaderValue, ORIGIN};
use hyper::http::request::Parts;
use hyper::{Method, Request, Response, StatusCode};
use jaco_client::Client;
use jaco_client::system::SystemIds;
use jaco_core::access::console_logins::SESSION_TTL;
use jaco_core::access::oidc::START_PATH;
use jaco_core::cluster::exposure::SingleSignOn;
use jaco_core::cluster::queries::exposure::SIGN_ON_PATH;
use jaco_core::error::{Error, ErrorCode};
use jaco_core::ports::ControlPlane;
use jaco_core::ports::identity_provider::ProviderClient;
use jaco_core::use_cases::exposure::{log_out, open_link, session_token, sign_on};
use serde_json::json;

use super::answers;
use super::cookies::{self, SESSION_COOKIE};
use super::page::{self, BrowserBody, PageBody};
use super::sign_in::SignInPages;
use crate::Failure;
use crate::clock::now;

/// Maximum size of a login, which an unauthenticated client sends.
const MAX_LOGIN: usize = 128;

/// The handler of the shared console's requests.
pub struct SharedConsole {
    control_plane: Arc<dyn ControlPlane>,
    /// Each call passes the API's gate with the token of its session.
    client: Client,
    provider: Box<dyn ProviderClient>,
}

impl SharedConsole {
    /// Creates a console that calls the API on a port of loopback.
    pub fn new(
        control_plane: Arc<dyn ControlPlane>,
        provider: Box<dyn ProviderClient>,
        api_port: u16,
    ) -> Self {
        Self {
            provider,
            control_plane,
            client: Client::loopback(api_port),
        }
    }

    /// Answers a request that has passed the rules of the route with the path `route`.
    pub async fn answer(
        &self,
        request: Request<impl BrowserBody>,
        route: &str,
    ) -> Response<PageBody> {
        let (head, body) = request.into_parts();

        self.dispatch(&head, body, route)
            .await
            .unwrap_or_else(|failure| page::document(Err(failure)))
    }

    async fn dispatch(
        &self,
        head: &Parts,
        body: impl BrowserBody,
        route: &str,
    ) -> Result<Response<PageBody>, Failure> {
        let plane = &*self.control_plane;
        let exposure = plane
            .state(false)
            .await?
            .exposure
            .clone()
            .unwrap_or_default();
        if !exposure.console {
            return Ok(page::text(StatusCode::NOT_FOUND, "not found"));
        }
        if !has_own_origin(head) {
            return Ok(page::text(
                StatusCode::FORBIDDEN,
                "cross-origin requests are not allowed",
            ));
        }
        if let Some(settings) = exposure.sign_on.as_ref().filter(|_| route == SIGN_ON_PATH) {
            let signed_on = self.sign_on(head, settings).await;
            return Ok(
                signed_on.unwrap_or_else(|error| page::text(StatusCode::FORBIDDEN, error.message))
            );
        }

        let parts: Vec<&str> = head.uri.path().split('/').skip(1).collect();
        let token = || session_token(plane, cookies::get(head, SESSION_COOKIE), now());
        Ok(match (&head.method, &parts[..]) {
            (&Method::GET | &Method::HEAD, [file]) => page::file(file),
            (_, ["oidc", _]) => {
                let pages = SignInPages {
                    plane,
                    provider: &*self.provider,
                };
                pages.answer(head, body).await
            }
            (&Method::GET, ["api", "session"]) => {
                let is_signed_in = match token().await {
                    Err(error) if error.code != ErrorCode::TokenInvalid => return Err(error.into()),
                    token => token.is_ok(),
                };
                let sign_on = exposure.sign_on.map(|settings| {
                    settings
                        .login_url
                        .unwrap_or_else(|| SIGN_ON_PATH.to_owned())
                });
                let sign_on = sign_on.or(exposure.provider.map(|_| START_PATH.to_owned()));
                page::document(Ok(json!({
                    "shared": true,
                    "signed_in": is_signed_in,
                    "sign_on": sign_on,
                })))
            }
            (&Method::POST, ["api", "login"]) => {
                let link: String = page::read_json(body, MAX_LOGIN).await?;
                with_cookie(
                    &open_link(plane, &SystemIds, &link, now()).await?,
                    SESSION_TTL,
                )?
            }
            (&Method::POST, ["api", "logout"]) => {
                token().await?;
                log_out(plane, cookies::get(head, SESSION_COOKIE)).await?;
                with_cookie("", Duration::ZERO)?
            }
            _ => {
                let client = self.client.with_token(&token().await?)?;
                answers::answer(&client, head, &parts, body).await
            }
        })
    }

    /// Opens a session. On this route, the ingress has replaced the client's headers with those of
    /// the login server.
    async fn sign_on(
        &self,
        head: &Parts,
        settings: &SingleSignOn,
    ) -> Result<Response<PageBody>, Error> {
        let header = |name: &str| {
            let values = head.headers.get_all(name).iter();
            Vec::from_iter(values.map(|value| String::from_utf8_lossy(value.as_bytes()))).join(",")
        };
        let person = header(&settings.user_header);
        let groups = header(&settings.groups_header);
        let cookie = sign_on(&*self.control_plane, &SystemIds, settings, person, &groups).await?;

        cookies::set(page::redirect("/")?, SESSION_COOKIE, &cookie, SESSION_TTL)
    }
}

/// Browsers omit `Origin` only on a GET.
fn has_own_origin(head: &Parts) -> bool {
    let Some(origin) = head.headers.get(ORIGIN) else {
        return matches!(head.method, Method::GET | Method::HEAD);
    };
    let authority = head
        .uri
        .authority()
        .map(|authority| authority.as_str().as_bytes());
    let host = head
        .headers
        .get(HOST)
        .map(HeaderValue::as_bytes)
        .or(authority);

    host.is_some() && origin.as_bytes().strip_prefix(b"https://") == host
}

fn with_cookie(value: &str, ttl: Duration) -> Result<Response<PageBody>, Error> {
    cookies::set(page::document(Ok(json!({}))), SESSION_COOKIE, value, ttl)
}
