//! Delivery of email.

use async_trait::async_trait;

pub use crate::cluster::mail::{Mail, RecipientRejection};

/// Submits emails to an SMTP server.
#[async_trait]
pub trait Mailer: Send + Sync + 'static {
    /// Sends an email to the recipients that the server accepts, within seconds. Returns a
    /// rejection for each of the others.
    ///
    /// # Errors
    ///
    /// Fails if no recipient has been accepted. The reason never contains the password.
    async fn send(&self, mail: Mail) -> Result<Vec<RecipientRejection>, String>;
}
