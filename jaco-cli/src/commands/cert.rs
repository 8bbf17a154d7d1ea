//! `jaco cert`: lists, renews, imports and removes certificates.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use jaco_client::transport::pki::missing_issuer;
use jaco_client::{GetQuery, messages};
use jaco_core::cluster::certs::Environment;
use jaco_core::id::Domain;
use jaco_core::ingress::certs::import::MAX_PEM_BYTES;
use jaco_core::ingress::view::cert::{CertList, CertRow, RenewalOutcome};
use jaco_core::notice::Notice;
use tokio::time::sleep;

use super::waiting::{POLL_INTERVAL, within};
use crate::args::{CertCommand, WaitArgs};
use crate::connection::{client, with_retries};
use crate::printer::{row, table, upper};
use crate::{Context, Failure, exit};

pub(crate) async fn run(context: &Context, command: CertCommand) -> Result<(), Failure> {
    let client = client(&context.global)?;
    match command {
        CertCommand::List => {
            let query = GetQuery {
                consistent: context.global.consistent,
                ..Default::default()
            };
            let list: CertList = with_retries(|| client.get_certs(query.clone())).await?;
            context
                .printer
                .document(&list, |list| match list.certs[..] {
                    [] => "no certificates: no route has `tls: auto`\n".to_owned(),
                    _ => render(&list.certs),
                })
        }
        CertCommand::Renew { domain, waiting } => renew(context, &domain, waiting).await,
        CertCommand::Import { chain, key } => {
            let request = messages::ImportCertificateRequest {
                chain: read_pem(&chain)?,
                key: read_pem(&key)?,
            };
            let done = with_retries(|| client.import_certificate(request.clone())).await?;
            if let Some(issuer) = missing_issuer(&request.chain) {
                context.printer.notice(&Notice::IssuerMissing {
                    issuer: issuer.to_string(),
                });
            }

            context.printer.document(&done, |done| {
                let names: Vec<&str> = done.names.iter().map(Domain::as_str).collect();
                let names = names.join(", ");
                let end = done.not_after;
                format!("Imported the certificate for {names}, valid until {end}\n")
            })
        }
        CertCommand::Remove { domain } => {
            let request = messages::NameRequest {
                name: domain,
                consistent: context.global.consistent,
            };
            let done = with_retries(|| client.remove_certificate(request.clone())).await?;
            context.printer.document(&done, |done| {
                format!("Removed the certificate for {}\n", done.domain)
            })
        }
    }
}

async fn renew(context: &Context, domain: &str, args: WaitArgs) -> Result<(), Failure> {
    let client = client(&context.global)?;
    let read = async || {
        let query = GetQuery {
            consistent: true,
            ..GetQuery::default()
        };
        let list: CertList = with_retries(|| client.get_certs(query.clone())).await?;
        let mut rows = list.certs.into_iter();
        Ok::<_, Failure>(rows.find(|row| row.domain.as_str().eq_ignore_ascii_case(domain)))
    };

    let before = read().await?;
    let request = messages::RenewCertificateRequest {
        domain: domain.to_owned(),
    };
    let answer = with_retries(|| client.renew_certificate(request.clone())).await?;
    let line = format!("Ordering a certificate for {domain}\n");
    context.printer.document(&answer, |_| line)?;

    let poll = async {
        loop {
            let rows = read().await?.zip(before.as_ref());
            match rows.map(|(now, before)| now.renewal_since(before)) {
                Some(RenewalOutcome::Pending) => sleep(POLL_INTERVAL).await,
                Some(RenewalOutcome::Issued) => return Ok(()),
                Some(RenewalOutcome::Failed(reason)) => return Err(Failure::NotConverged(reason)),
                None => return Err(Failure::NotConverged(format!("{domain} has no route"))),
            }
        }
    };
    within(args, "the certificate is not issued yet", poll).await
}

/// Reads at most one byte more than the daemon accepts, so that it rejects an oversized file. Bytes
/// that are not ASCII cannot be part of a PEM block, and are replaced.
fn read_pem(path: &Path) -> Result<String, Failure> {
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(MAX_PEM_BYTES as u64 + 1).read_to_end(&mut bytes))
        .map_err(|error| exit::file("read", path, &error))?;

    let ascii = |byte: u8| {
        if byte.is_ascii() {
            char::from(byte)
        } else {
            '\n'
        }
    };
    Ok(bytes.into_iter().map(ascii).collect())
}

pub(super) fn render(rows: &[CertRow]) -> String {
    let time = |at: Option<jaco_core::time::Timestamp>| at.map(|at| at.to_string());
    let rows = rows.iter().map(|row| {
        row![
            row.domain,
            match row.imported_as() {
                Some(_) => "import",
                None => row.environment.map_or("", Environment::as_str),
            },
            upper(&row.state),
            time(row.not_after).unwrap_or_default(),
            time(row.last_renewal_at).unwrap_or_default(),
            time(row.next_attempt_at).unwrap_or_default(),
            row.warning
                .clone()
                .or(row.last_error.clone())
                .unwrap_or_default()
        ]
    });

    let head = [
        "CERTIFICATE",
        "FROM",
        "STATE",
        "NOT AFTER",
        "RENEWED",
        "NEXT ATTEMPT",
        "LAST ERROR",
    ];
    table(&head, rows)
}
