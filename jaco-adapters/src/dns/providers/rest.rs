//! HTTP requests to the APIs of providers.

use bytes::Bytes;
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::request::Builder;
use http::{Method, Request, StatusCode};
use http_body_util::Full;
use jaco_core::ports::DnsProviderError;
use jaco_core::secret::Secret;
use serde_json::Value;

use super::failure::{REQUEST_TIMEOUT, refused};
use crate::transport::web;

const MAX_RESPONSE_BYTES: usize = 1 << 20;

/// Sends a request, and returns the status and body of the response.
pub(super) async fn send(
    request: Builder,
    body: String,
) -> Result<(StatusCode, String), DnsProviderError> {
    let request = request.body(Full::new(Bytes::from(body)));
    let request = request.map_err(DnsProviderError::new)?;
    let host = request.uri().host().unwrap_or_default().to_owned();
    let failed = |error| DnsProviderError(format!("request to {host} failed: {error}"));
    let client: web::WebClient = web::client(REQUEST_TIMEOUT);
    let response = web::with_timeout(REQUEST_TIMEOUT, client.request(request)).await;
    let (head, body) = response.map_err(failed)?.into_parts();
    let body = web::read_body(body, REQUEST_TIMEOUT, MAX_RESPONSE_BYTES).await;
    let body = String::from_utf8_lossy(&body.map_err(failed)?).into_owned();
    Ok((head.status, body))
}

/// A JSON API that takes a bearer token.
pub(super) struct JsonApi {
    url: String,
    token: Secret,
}

impl JsonApi {
    pub(super) fn new(url: &str, token: Secret) -> Self {
        let url = url.to_owned();
        Self { url, token }
    }

    /// Calls the API and returns the document of a successful response.
    pub(super) async fn call(
        &self,
        method: Method,
        path: &str,
        body: Option<Value>,
    ) -> Result<Value, DnsProviderError> {
        let request = Request::builder()
            .method(method)
            .uri(format!("{}{path}", self.url))
            .header(AUTHORIZATION, format!("Bearer {}", &*self.token))
            .header(CONTENT_TYPE, "application/json");
        let body = body.map(|body| body.to_string()).unwrap_or_default();
        let (status, text) = send(request, body).await?;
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
