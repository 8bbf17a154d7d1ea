//! Posts notifications to webhooks over HTTP and HTTPS.

use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use http::Request;
use http::header::{AUTHORIZATION, CONTENT_TYPE, USER_AGENT};
use http_body_util::Full;
use jaco_core::ports::Webhook;
use jaco_core::ports::webhook::WebhookReply;

use crate::transport::web;

/// Timeout for connecting, and for the complete response.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum size of a response body, in bytes. Longer bodies are usually HTML pages.
const MAX_TEXT_BYTES: usize = 1_024;

/// The `User-Agent` header. Some services reject requests without one.
const AGENT: &str = concat!("jaco/", env!("CARGO_PKG_VERSION"));

/// A webhook sender that creates a new HTTP client for each message. Messages are rare, and the
/// system's CAs may change.
pub struct HttpWebhook;

#[async_trait]
impl Webhook for HttpWebhook {
    async fn post(
        &self,
        url: &str,
        token: Option<&str>,
        json: String,
    ) -> Result<WebhookReply, String> {
        let mut request = Request::post(url)
            .header(CONTENT_TYPE, "application/json")
            .header(USER_AGENT, AGENT);
        if let Some(token) = token {
            request = request.header(AUTHORIZATION, format!("Bearer {token}"));
        }

        let request = request.body(Full::new(Bytes::from(json)));
        let request = request.map_err(|_| "the webhook URL is invalid".to_owned())?;
        let client: web::WebClient = web::client(TIMEOUT);
        let answer = web::with_timeout(TIMEOUT, client.request(request))
            .await
            .map_err(|error| error.to_string())?;
        let status = answer.status().as_u16();
        // The body is only informative, so ignore errors in reading it.
        let body = web::read_body(answer.into_body(), TIMEOUT, MAX_TEXT_BYTES).await;
        let text = String::from_utf8(body.unwrap_or_default().to_vec()).unwrap_or_default();
        Ok(WebhookReply { status, text })
    }
}
