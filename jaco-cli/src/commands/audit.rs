//! `jaco audit`: prints or follows the audit log.

use std::time::Duration;

use futures::StreamExt;
use jaco_client::messages;
use jaco_core::access::view::audit::{AuditLog, AuditRow};
use jaco_core::node::view::brief::brief;
use jaco_core::time::Timestamp;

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

    let mut printed = AuditPosition::default();
    loop {
        let mut position = AuditPosition::default();
        let mut events = Box::pin(with_retries(|| client.follow_audit(request.clone())).await?);
        while let Some(event) = events.next().await {
            let event = event?;
            position.advance(event.at, event.index);
            if printed.covers(position) {
                continue;
            }

            context.printer.item(&event, line)?;
            printed = position;
            // More events can have the same time, so a new stream must repeat this millisecond.
            request.since = event.at.to_string();
        }
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

/// The place of an event in the log. One entry can have several events.
#[derive(Clone, Copy, Default)]
struct AuditPosition {
    at: Timestamp,
    index: u64,
    count: usize,
}

impl AuditPosition {
    /// Returns true if `other` is not later in the same millisecond. Other times prove nothing,
    /// since a new leader can set the clock back.
    fn covers(self, other: Self) -> bool {
        other.at == self.at && (other.index, other.count) <= (self.index, self.count)
    }

    fn advance(&mut self, at: Timestamp, index: u64) {
        self.count = if index == self.index {
            self.count + 1
        } else {
            1
        };
        self.at = at;
        self.index = index;
    }
}

fn payload(event: &AuditRow) -> String {
    let pairs: Vec<String> = event
        .payload
        .iter()
        .map(|(key, value)| format!("{key}={}", brief(value)))
        .collect();
    pairs.join(" ")
}

fn line(event: &AuditRow) -> String {
    let kind = &event.kind;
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
            event.kind,
            event.identity,
            payload(event)
        ]
    });
    table(&["INDEX", "AT", "TYPE", "BY", "WHAT"], rows)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_stream_resumes_within_a_millisecond() {
        let mut printed = AuditPosition::default();
        printed.advance(Timestamp(1), 6);
        printed.advance(Timestamp(1), 7);

        let mut position = AuditPosition::default();
        let is_new = [6, 7, 7, 8].map(|index| {
            position.advance(Timestamp(1), index);
            !printed.covers(position)
        });
        assert_eq!(is_new, [false, false, true, true]);
    }
}
