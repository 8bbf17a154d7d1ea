//! `jaco cert`: lists, renews, imports and removes certificates.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use jaco_client::transport::pki::missing_issuer;
use jaco_client::{GetQuery, messages};
use jaco_core::certs::import::MAX_PEM_BYTES;
use jaco_core::cluster::certs::Environment;
use jaco_core::id::Domain;
use jaco_core::view::cert::{CertList, CertRow};

use crate::args::CertCommand;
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
        CertCommand::Renew { domain } => {
            let request = messages::RenewCertificateRequest {
                domain: domain.clone(),
            };
            let answer = with_retries(|| client.renew_certificate(request.clone())).await?;
            context.printer.document(&answer, |_| {
                format!("Ordering a certificate for {domain}\n")
            })
        }
        CertCommand::Import { chain, key } => {
            let request = messages::ImportCertificateRequest {
                chain: read_pem(&chain)?,
                key: read_pem(&key)?,
            };
            let done = with_retries(|| client.import_certificate(request.clone())).await?;
            if let Some(issuer) = missing_issuer(&request.chain) {
                context.printer.note(&format!(
                    "notice: the chain lacks the certificate of its issuer, {issuer}. Unless \
                     clients trust that as a root, append it to the file and import again"
                ));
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
