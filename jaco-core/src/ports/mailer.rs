//! Delivery of email.

use async_trait::async_trait;

use crate::secret::Secret;

/// A plain-text email.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mail {
    /// The server, as `smtps://<user>:<password>@<host>:<port>`, or `smtp://` for STARTTLS.
    pub server: Secret,
    /// If true, nothing is sent over an unencrypted connection.
    pub needs_tls: bool,
    /// The sender's address.
    pub from: String,
    /// The recipients' addresses.
    pub to: Vec<String>,
    /// The subject, as a single line.
    pub subject: String,
    pub text: String,
}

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
