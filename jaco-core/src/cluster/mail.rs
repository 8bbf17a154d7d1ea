//! Parses the addresses of email receivers.

use percent_encoding::percent_decode_str;

use crate::id::is_domain;
use crate::secret::Secret;

/// A plain-text email.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mail {
    /// The server, as `smtps://<user>:<password>@<host>:<port>`, or `smtp://` for STARTTLS.
    pub server: Secret,
    pub tls: MailTls,
    /// The name with which JACO greets the server, instead of this host's.
    pub client: Option<String>,
    /// The sender's address.
    pub from: String,
    /// The recipients' addresses.
    pub to: Vec<String>,
    /// The subject, as a single line.
    pub subject: String,
    pub text: String,
}

/// The use of STARTTLS. An `smtps://` server is always reached over TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MailTls {
    Required,
    /// Only if the server offers it, since some local relays do not.
    Opportunistic,
    /// For a relay whose certificate cannot be verified.
    Off,
}

/// A recipient that did not get an email.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecipientRejection {
    /// The entry of [`Mail::to`].
    pub recipient: String,
    pub reason: String,
    /// True if a later attempt may succeed, as after greylisting.
    pub is_temporary: bool,
}

impl RecipientRejection {
    /// Creates the rejection of one recipient.
    pub fn new(recipient: String, reason: String, is_temporary: bool) -> Self {
        Self {
            recipient,
            reason,
            is_temporary,
        }
    }

    /// Lists the recipients with their reasons.
    pub fn describe_all(rejections: &[Self]) -> String {
        let parts: Vec<String> = rejections
            .iter()
            .map(|rejection| format!("{}: {}", rejection.recipient, rejection.reason))
            .collect();
        parts.join("; ")
    }
}

/// Returns true if `address` is an SMTP URL.
pub fn is_mail(address: &str) -> bool {
    address.starts_with("smtps://") || address.starts_with("smtp://")
}

/// Builds an email for an address of the form
/// `smtps://<user>:<password>@<host>/?from=<address>&to=<address>`, in which `to` can be repeated.
/// `tls=off` and `client=<name>` are optional. Returns `None` if the address is malformed.
///
/// The first line of `text` becomes the subject.
pub fn mail(address: &str, text: &str) -> Option<Mail> {
    let (server, query) = address.split_once('?')?;
    let (_, host) = server.split_once("://")?;
    let host = host.rsplit('@').next()?.trim_end_matches('/');
    let (mut from, mut to) = (None, Vec::new());
    let mut client = None;
    let has_password = server.contains('@');
    let mut tls = if has_password {
        MailTls::Required
    } else {
        MailTls::Opportunistic
    };

    for pair in query.split('&') {
        let (key, value) = pair.split_once('=')?;
        let is_mailbox = value.split_once('@').is_some_and(|(name, domain)| {
            !name.is_empty() && !domain.is_empty() && !domain.contains('@')
        });
        let value = percent_decode_str(value).decode_utf8_lossy().into_owned();
        match key {
            "from" if is_mailbox && from.is_none() => from = Some(value),
            "to" if is_mailbox => to.push(value),
            "tls" if value == "off" && !has_password && server.starts_with("smtp:") => {
                tls = MailTls::Off;
            }
            "client" if is_domain(&value) => client = Some(value),
            _ => return None,
        }
    }
    let (subject, text) = text.split_once('\n').unwrap_or((text, text));
    let is_complete = is_mail(address) && !host.is_empty() && !host.contains('/') && !to.is_empty();
    from.filter(|_| is_complete).map(|from| Mail {
        tls,
        client,
        server: server.to_owned().into(),
        from,
        to,
        subject: subject.to_owned(),
        text: text.trim_start().to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn address_yields_server_sender_and_recipients() {
        let address = "smtps://jaco:p%40ss@mail.example:465/?from=jaco@a.example&to=ops@a.example";
        let sent = mail(address, "Cluster shop: 2 changes\n\none\ntwo").unwrap();
        assert_eq!(&*sent.server, "smtps://jaco:p%40ss@mail.example:465/");
        assert_eq!((sent.from.as_str(), sent.to.len()), ("jaco@a.example", 1));
        assert_eq!(sent.subject, "Cluster shop: 2 changes");
        assert_eq!(sent.text, "one\ntwo");
        assert_eq!(sent.tls, MailTls::Required);
        let open = "smtp://127.0.0.1/?from=jaco@a.example&to=ops@a.example";
        assert_eq!(mail(open, "").unwrap().tls, MailTls::Opportunistic);
        let relay = mail(&format!("{open}&tls=off&client=a.example"), "").unwrap();
        assert_eq!(
            (relay.tls, relay.client.as_deref()),
            (MailTls::Off, Some("a.example"))
        );
        let both = format!("{address}&to=boss%2Bjaco+1@a.example");
        let recipients = mail(&both, "").unwrap().to;
        assert_eq!(recipients, ["ops@a.example", "boss+jaco+1@a.example"]);
        for address in [
            "smtps://mail.example",
            "smtp://jaco:pass@mail.example/?from=a@b.example&to=a@b.example&tls=off",
            "smtp://mail.example/?from=a@b.example&to=a@b.example&client=a%0D%0Ab.example",
            "smtps://mail.example/?from=a@b.example",
            "smtps://mail.example/?to=a@b.example",
            "smtps://?from=a@b.example&to=a@b.example",
            "smtps://mail.example/?from=a&to=a@b.example",
            "smtps://mail.example/?from=a@b.example&to=a@b.example&cc=a@b.example",
            "https://mail.example/?from=a@b.example&to=a@b.example",
        ] {
            assert_eq!(mail(address, ""), None, "{address}");
        }
    }
}
