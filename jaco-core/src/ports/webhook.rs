//! Posts messages to addresses outside the cluster.

use async_trait::async_trait;

/// Posts JSON over HTTP or HTTPS.
#[async_trait]
pub trait Webhook: Send + Sync + 'static {
    /// What the address answers, within seconds. Redirects are not followed.
    ///
    /// # Errors
    /// Why there is no answer, in words without the path: that is often a secret.
    async fn post(&self, url: &str, json: String) -> Result<WebhookReply, String>;
}

/// The beginning of an answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WebhookReply {
    /// The HTTP status.
    pub status: u16,
    /// The body, if it is short and text.
    pub text: String,
}

/// The former name of [`WebhookReply`].
pub use WebhookReply as Reply;
