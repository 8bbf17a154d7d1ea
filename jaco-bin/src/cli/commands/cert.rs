//! `jaco cert`: lists and renews certificates.

use jaco_core::view::cert::{CertList, CertRow};

use crate::cli::args::CertCommand;
use crate::cli::printer::{row, table, upper};
use crate::cli::wiring::{GetQuery, client, messages, with_retries};
use crate::cli::{Context, Failure};

pub(in crate::cli) async fn run(context: &Context, command: CertCommand) -> Result<(), Failure> {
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
    }
}

pub(super) fn render(rows: &[CertRow]) -> String {
    let time = |at: Option<jaco_core::time::Timestamp>| at.map(|at| at.to_string());
    let rows = rows.iter().map(|row| {
        row![
            row.domain,
            row.environment.map(|e| e.to_string()).unwrap_or_default(),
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
