//! Sends email over SMTP.

use std::time::Duration;

use async_trait::async_trait;
use jaco_core::ports::Mailer;
use jaco_core::ports::mailer::Mail;
use lettre::message::header::ContentType;
use lettre::{AsyncSmtpTransport, AsyncTransport, Message, Tokio1Executor};

/// Timeout of each step of the SMTP exchange.
const TIMEOUT: Duration = Duration::from_secs(10);

/// An SMTP client that opens a new connection for each message, since messages are rare.
pub struct SmtpMailer;

#[async_trait]
impl Mailer for SmtpMailer {
    async fn send(&self, mail: Mail) -> Result<(), String> {
        deliver(mail).await.map_err(|error| error.to_string())
    }
}

/// The reason why an email was not delivered.
#[derive(Debug, thiserror::Error)]
enum MailError {
    #[error("the URL has no valid mail server")]
    InvalidServer,
    #[error("{0} is not an email address")]
    InvalidAddress(String),
    #[error(transparent)]
    Message(#[from] lettre::error::Error),
    #[error("no response from the mail server")]
    Timeout,
    #[error(transparent)]
    Smtp(#[from] lettre::transport::smtp::Error),
}

async fn deliver(mail: Mail) -> Result<(), MailError> {
    let tls = if mail.needs_tls {
        "required"
    } else {
        "opportunistic"
    };
    let is_encrypted = mail.server.starts_with("smtps://");
    let server = if is_encrypted {
        mail.server.to_string()
    } else {
        format!("{}?tls={tls}", &*mail.server)
    };
    let transport = AsyncSmtpTransport::<Tokio1Executor>::from_url(&server);
    let transport = transport.map_err(|_| MailError::InvalidServer)?;
    let mailbox = |address: &String| {
        let parsed = address.parse();
        parsed.map_err(|_| MailError::InvalidAddress(address.clone()))
    };
    let mut message = Message::builder()
        .from(mailbox(&mail.from)?)
        .subject(mail.subject)
        .message_id(None)
        .header(ContentType::TEXT_PLAIN);
    for address in &mail.to {
        message = message.to(mailbox(address)?);
    }
    let message = message.body(mail.text)?;
    let transport = transport.timeout(Some(TIMEOUT)).build();
    let sent = tokio::time::timeout(TIMEOUT * 3, transport.send(message)).await;
    sent.map_err(|_| MailError::Timeout)??;
    Ok(())
}
