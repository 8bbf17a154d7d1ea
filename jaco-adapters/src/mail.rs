//! Sends email over SMTP.

use std::net::Ipv4Addr;
use std::time::Duration;

use async_trait::async_trait;
use jaco_core::cluster::mail::MailTls;
use jaco_core::ports::Mailer;
use jaco_core::ports::mailer::{Mail, RecipientRejection};
use lettre::address::Envelope;
use lettre::message::header::ContentType;
use lettre::transport::smtp::extension::ClientId;
use lettre::{AsyncSmtpTransport, AsyncTransport, Message, Tokio1Executor};
use tokio::time::{Instant, timeout_at};

/// Maximum time for opening the TCP connection.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout of one email, including the separate copies after a rejection.
const TOTAL_TIMEOUT: Duration = Duration::from_secs(30);

type SmtpTransport = AsyncSmtpTransport<Tokio1Executor>;

/// An SMTP client that opens a new connection for each message, since messages are rare.
pub struct SmtpMailer;

#[async_trait]
impl Mailer for SmtpMailer {
    async fn send(&self, mail: Mail) -> Result<Vec<RecipientRejection>, String> {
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

impl MailError {
    /// Returns true for a reply of the server, unless it ends the session (421) or concerns the
    /// login (53x). Repeated logins with a wrong password can lock the account.
    fn may_concern_a_recipient(&self) -> bool {
        let Self::Smtp(error) = self else {
            return false;
        };
        error
            .status()
            .is_some_and(|code| !matches!(u16::from(code), 421 | 530..=539))
    }

    /// Returns true for a 5xx reply.
    fn is_permanent(&self) -> bool {
        matches!(self, Self::Smtp(error) if error.is_permanent())
    }
}

/// Sends an email, and returns the reason for each recipient that did not get it.
async fn deliver(mail: Mail) -> Result<Vec<RecipientRejection>, MailError> {
    let transport = transport_for(&mail)?;
    let addresses = mail.to.clone();
    let message = compose(mail)?;
    let envelope = message.envelope();
    let bytes = message.formatted();
    let deadline = Instant::now() + TOTAL_TIMEOUT;

    let failure = match submit(&transport, envelope, &bytes, deadline).await {
        Ok(()) => return Ok(Vec::new()),
        Err(error) if envelope.to().len() > 1 && error.may_concern_a_recipient() => error,
        Err(error) => return Err(error),
    };

    // lettre aborts at the first rejected recipient, and its error does not identify that one.
    let mut rejections = Vec::new();
    for (recipient, address) in envelope.to().iter().zip(addresses) {
        let single = Envelope::new(envelope.from().cloned(), vec![recipient.clone()])?;
        if let Err(error) = submit(&transport, &single, &bytes, deadline).await {
            let is_temporary = !error.is_permanent();
            rejections.push(RecipientRejection::new(
                address,
                error.to_string(),
                is_temporary,
            ));
        }
    }

    if rejections.len() == envelope.to().len() {
        return Err(failure);
    }
    Ok(rejections)
}

async fn submit(
    transport: &SmtpTransport,
    envelope: &Envelope,
    bytes: &[u8],
    deadline: Instant,
) -> Result<(), MailError> {
    let sent = timeout_at(deadline, transport.send_raw(envelope, bytes)).await;
    sent.map_err(|_| MailError::Timeout)??;
    Ok(())
}

fn transport_for(mail: &Mail) -> Result<SmtpTransport, MailError> {
    let query = match mail.tls {
        _ if mail.server.starts_with("smtps://") => "",
        MailTls::Required => "?tls=required",
        MailTls::Opportunistic => "?tls=opportunistic",
        MailTls::Off => "",
    };
    let server = format!("{}{query}", &*mail.server);

    // RFC 5321 asks for a complete host name, or else an address.
    let own = hostname::get()
        .ok()
        .and_then(|name| name.into_string().ok());
    let client = mail
        .client
        .clone()
        .or(own.filter(|name| name.contains('.')))
        .map_or(ClientId::Ipv4(Ipv4Addr::LOCALHOST), ClientId::Domain);

    let builder = SmtpTransport::from_url(&server).map_err(|_| MailError::InvalidServer)?;
    Ok(builder.hello_name(client).timeout(Some(TIMEOUT)).build())
}

fn compose(mail: Mail) -> Result<Message, MailError> {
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
    Ok(message.body(mail.text)?)
}
