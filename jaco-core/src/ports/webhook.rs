//! Posts messages to addresses outside the cluster.

use async_trait::async_trait;

pub use crate::health::notify::WebhookReply;

/// Posts JSON over HTTP or HTTPS.
#[async_trait]
pub trait Webhook: Send + Sync + 'static {
    /// Posts `json` and returns the response within seconds. Redirects are not followed.
    /// `token` becomes the bearer token.
    ///
    /// # Errors
    ///
    /// Returns the reason if there is no response. It omits the URL's path, which is often a
    /// secret.
    async fn post(
        &self,
        url: &str,
        token: Option<&str>,
        json: String,
    ) -> Result<WebhookReply, String>;
}
