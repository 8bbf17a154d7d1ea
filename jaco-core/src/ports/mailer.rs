//! Delivery of email.

use async_trait::async_trait;

pub use crate::cluster::mail::{Mail, RecipientRejection};

/// Submits emails to an SMTP server.
#[async_trait]
pub trait Mailer: Send + Sync + 'static {
    /// Sends an email. Returns within seconds, once the server has accepted it for all recipients.
    ///
    /// # Errors
    ///
    /// Returns a reason that never contains the password.
    async fn send(&self, mail: Mail) -> Result<(), String>;

    /// Sends an email to the recipients that the server accepts. Returns a rejection for each of
    /// the others.
    ///
    /// # Errors
    ///
    /// Fails as [`Self::send`] does, if no recipient has been accepted.
    async fn send_to_accepted(&self, mail: Mail) -> Result<Vec<RecipientRejection>, String> {
        self.send(mail).await.map(|()| Vec::new())
    }
}
