//! Posts messages over HTTP and HTTPS.

use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use http::Request;
use http::header::{CONTENT_TYPE, USER_AGENT};
use http_body_util::Full;
use jaco_core::ports::Webhook;
use jaco_core::ports::webhook::WebhookReply;

use crate::transport::web;

/// For connecting, and for the whole answer.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Of an answer. Longer ones are pages for people.
const MAX_TEXT_BYTES: usize = 1_024;

/// Some services reject requests without one.
const AGENT: &str = concat!("jaco/", env!("CARGO_PKG_VERSION"));

/// An HTTP client that is made for each message: there are few, and the host's CAs may change.
pub struct HttpWebhook;

#[async_trait]
impl Webhook for HttpWebhook {
    async fn post(&self, url: &str, json: String) -> Result<WebhookReply, String> {
        let request = Request::post(url)
            .header(CONTENT_TYPE, "application/json")
            .header(USER_AGENT, AGENT);
        let request = request.body(Full::new(Bytes::from(json)));
        let request = request.map_err(|_| "its address is not a URL".to_owned())?;
        let client: web::WebClient = web::client(TIMEOUT);
        let answer = web::timely(TIMEOUT, client.request(request))
            .await
            .map_err(|error| error.to_string())?;
        let status = answer.status().as_u16();
        // What it said is of use, and its status is enough.
        let body = web::whole(answer.into_body(), TIMEOUT, MAX_TEXT_BYTES).await;
        let text = String::from_utf8(body.unwrap_or_default().to_vec()).unwrap_or_default();
        Ok(WebhookReply { status, text })
    }
}
