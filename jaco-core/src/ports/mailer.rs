//! Delivery of email.

use async_trait::async_trait;

pub use crate::cluster::mail::Mail;

/// Submits emails to an SMTP server.
#[async_trait]
pub trait Mailer: Send + Sync + 'static {
    /// Sends an email. Returns within seconds, once the server has accepted it for all recipients.
    ///
    /// # Errors
    ///
    /// Returns a reason that never contains the password.
    async fn send(&self, mail: Mail) -> Result<(), String>;
}
