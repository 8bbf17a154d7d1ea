//! HTTP requests to the APIs of providers.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::{AUTHORIZATION, CONTENT_TYPE, RETRY_AFTER};
use http::request::Builder;
use http::response::Parts;
use http::{Method, Request, StatusCode};
use http_body_util::Full;
use jaco_core::ports::DnsProviderError;
use jaco_core::secret::Secret;
use serde_json::Value;

use super::failure::{REQUEST_TIMEOUT, refused};
use super::pacing::{RequestLimit, RequestPacer};
use crate::transport::web;

const MAX_RESPONSE_BYTES: usize = 1 << 20;
/// The number of times that a request is sent while the provider throttles it.
const MAX_SENDS: usize = 4;
const DEFAULT_HOLD: Duration = Duration::from_secs(1);
const MAX_HOLD_SECONDS: u64 = 3_600;

/// The connections and the rate limit of one account, which may have several zones.
pub(super) struct ApiAccount {
    client: web::WebClient,
    pacer: RequestPacer,
}

impl ApiAccount {
    pub(super) fn new(limit: RequestLimit) -> Arc<Self> {
        Arc::new(Self {
            client: web::client(REQUEST_TIMEOUT),
            pacer: RequestPacer::new(limit),
        })
    }

    /// Sends a request within the limit, and returns the status and body of the response.
    /// `is_busy` recognizes the body of a refusal that is meant to be repeated.
    pub(super) async fn send(
        &self,
        request: impl Fn() -> Builder,
        body: &str,
        is_busy: fn(&str) -> bool,
    ) -> Result<(StatusCode, String), DnsProviderError> {
        let mut sends = 0;
        loop {
            self.pacer.admit().await?;
            let (head, text) = self.exchange(request(), body).await?;
            sends += 1;

            let is_throttled = head.status == StatusCode::TOO_MANY_REQUESTS
                || head.status.is_client_error() && is_busy(&text);
            if is_throttled {
                let seconds = head.headers.get(RETRY_AFTER);
                let seconds = seconds.and_then(|value| value.to_str().ok()?.parse::<u64>().ok());
                let hold =
                    seconds.map(|seconds| Duration::from_secs(seconds.min(MAX_HOLD_SECONDS)));
                self.pacer.hold(hold.unwrap_or(DEFAULT_HOLD));
            }
            if !is_throttled || sends == MAX_SENDS {
                return Ok((head.status, text));
            }
        }
    }

    async fn exchange(
        &self,
        request: Builder,
        body: &str,
    ) -> Result<(Parts, String), DnsProviderError> {
        let request = request.body(Full::new(Bytes::from(body.to_owned())));
        let request = request.map_err(DnsProviderError::new)?;
        let host = request.uri().host().unwrap_or_default().to_owned();
        let failed = |error| DnsProviderError(format!("request to {host} failed: {error}"));

        let response = web::with_timeout(REQUEST_TIMEOUT, self.client.request(request)).await;
        let (head, body) = response.map_err(failed)?.into_parts();
        let body = web::read_body(body, REQUEST_TIMEOUT, MAX_RESPONSE_BYTES).await;
        Ok((
            head,
            String::from_utf8_lossy(&body.map_err(failed)?).into_owned(),
        ))
    }
}

/// A JSON API that takes a bearer token.
pub(super) struct JsonApi {
    pub(super) url: String,
    pub(super) token: Secret,
    pub(super) account: Arc<ApiAccount>,
}

impl JsonApi {
    /// Calls the API and returns the document of a successful response.
    pub(super) async fn call(
        &self,
        method: Method,
        path: &str,
        body: Option<Value>,
    ) -> Result<Value, DnsProviderError> {
        let request = || {
            Request::builder()
                .method(&method)
                .uri(format!("{}{path}", self.url))
                .header(AUTHORIZATION, format!("Bearer {}", &*self.token))
                .header(CONTENT_TYPE, "application/json")
        };
        let body = body.map(|body| body.to_string()).unwrap_or_default();
        let (status, text) = self.account.send(request, &body, is_busy).await?;
        let document = serde_json::from_str::<Value>(&text);
        if status.is_success() {
            return document.map_err(|_| refused(status, "the response is not JSON"));
        }
        let document = document.unwrap_or_default();
        // Hetzner returns one error, Cloudflare a list.
        let error = document.get("error").unwrap_or(&document["errors"][0]);
        Err(refused(
            status,
            error["message"].as_str().unwrap_or_default(),
        ))
    }
}

/// Returns true if Hetzner is still working on another change.
fn is_busy(text: &str) -> bool {
    let document: Value = serde_json::from_str(text).unwrap_or_default();

    matches!(
        document["error"]["code"].as_str(),
        Some("conflict" | "locked")
    )
}
