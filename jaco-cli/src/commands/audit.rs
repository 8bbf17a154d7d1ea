//! `jaco audit`: prints or follows the audit log.

use std::time::Duration;

use futures::StreamExt;
use jaco_client::messages;
use jaco_core::cluster::audit::Event;
use jaco_core::view::brief::brief;
use jaco_core::view::cluster::AuditLog;

use super::target::{TimeFlags, time_field};
use crate::args::Audit;
use crate::connection::{client, with_retries};
use crate::printer::{row, table};
use crate::{Context, Failure};

pub(crate) async fn run(context: &Context, args: &Audit) -> Result<(), Failure> {
    let range = TimeFlags::parse(args.since.as_deref(), args.until.as_deref())?;
    let client = client(&context.global)?;
    let mut request = messages::AuditRequest {
        since: time_field(range.since),
        types: args.types.clone(),
        consistent: context.global.consistent,
    };

    if !args.follow {
        let mut log: AuditLog = with_retries(|| client.audit(request.clone())).await?;
        log.events
            .retain(|event| range.until.is_none_or(|until| event.at <= until));
        return context.printer.document(&log, render);
    }

    loop {
        let mut events = Box::pin(with_retries(|| client.follow_audit(request.clone())).await?);
        while let Some(event) = events.next().await {
            let event = event?;
            context.printer.item(&event, line)?;
            // Resume after this event if the stream has to be opened again.
            request.since = (event.at + Duration::from_millis(1)).to_string();
        }
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

fn payload(event: &Event) -> String {
    let pairs: Vec<String> = event
        .details()
        .map(|(key, value)| format!("{key}={}", brief(value)))
        .collect();
    pairs.join(" ")
}

fn line(event: &Event) -> String {
    let kind = event.exact_type();
    format!(
        "{} {} {kind} {} {}\n",
        event.index,
        event.at,
        event.identity,
        payload(event)
    )
}

fn render(log: &AuditLog) -> String {
    let rows = log.events.iter().map(|event| {
        row![
            event.index,
            event.at,
            event.exact_type(),
            event.identity,
            payload(event)
        ]
    });
    table(&["INDEX", "AT", "TYPE", "BY", "WHAT"], rows)
}
