//! Prints the output of `pre_start` and `verify` while a revision is followed.
//!
//! The logs are polled, because a followed log has no end that shows when all lines have arrived.

use std::cell::RefCell;
use std::convert::Infallible;
use std::pin::pin;
use std::time::Duration;

use futures::StreamExt;
use jaco_client::{Client, messages};
use jaco_core::cluster::deployment::ReplicaState;
use jaco_core::status::overview::Status;

const POLL_INTERVAL: Duration = Duration::from_millis(500);

pub(super) struct HookOutput<'a> {
    client: &'a Client,
    print: &'a dyn Fn(&str),
    /// The hooks in the order of their first appearance.
    hooks: RefCell<Vec<HookLog>>,
}

/// The part of a hook's log that has been printed.
#[derive(Clone, Default)]
struct HookLog {
    replica: String,
    label: String,
    /// The time of the last printed line, and the number of printed lines with that time.
    last_at: String,
    lines_at_last: usize,
    has_ended: bool,
    is_complete: bool,
}

impl<'a> HookOutput<'a> {
    pub(super) fn new(client: &'a Client, print: &'a dyn Fn(&str)) -> Self {
        Self {
            client,
            print,
            hooks: RefCell::default(),
        }
    }

    /// Records the hooks of a status. Of those that have ended already, it skips all if `is_past`
    /// is set, and otherwise those of earlier revisions.
    pub(super) fn notice(&self, status: &Status, is_past: bool) {
        let mut hooks = self.hooks.borrow_mut();

        for (row, kind) in status
            .replicas
            .iter()
            .filter_map(|row| Some((row, row.hook()?)))
        {
            use ReplicaState::{Completed, Draining, Failed, Stopped};
            let has_ended = matches!(row.state, Completed | Failed | Draining | Stopped);

            match hooks
                .iter_mut()
                .find(|hook| hook.replica == row.id.as_str())
            {
                Some(hook) => hook.has_ended = has_ended,

                None => hooks.push(HookLog {
                    replica: row.id.to_string(),
                    label: format!("{} {kind}", row.service),
                    is_complete: has_ended && (is_past || row.outgoing),
                    has_ended,
                    ..HookLog::default()
                }),
            }
        }
    }

    pub(super) async fn stream(&self) -> Infallible {
        loop {
            self.finish().await;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Prints the lines that have not been printed yet.
    pub(super) async fn finish(&self) {
        let hooks = self.hooks.borrow().clone();

        for (index, hook) in hooks
            .iter()
            .enumerate()
            .filter(|(_, hook)| !hook.is_complete)
        {
            let was_read = self.print_new_lines(index, hook).await.is_some();
            self.hooks.borrow_mut()[index].is_complete = hook.has_ended && was_read;
        }
    }

    /// Returns `None` if the log could not be read to its end.
    async fn print_new_lines(&self, index: usize, before: &HookLog) -> Option<()> {
        let request = messages::LogsRequest {
            deployment: before.replica.clone(),
            since: before.last_at.clone(),
            redact: true,
            ..messages::LogsRequest::default()
        };
        let mut lines = pin!(self.client.logs(request).await.ok()?);
        let mut repeated = before.lines_at_last;

        while let Some(line) = lines.next().await {
            let line = line.ok()?;
            if line.is_missing {
                continue;
            }
            if line.at == before.last_at && repeated > 0 {
                repeated -= 1;
                continue;
            }

            (self.print)(&format!("  {} | {}", before.label, line.text));
            let hook = &mut self.hooks.borrow_mut()[index];
            if hook.last_at != line.at {
                hook.last_at = line.at;
                hook.lines_at_last = 0;
            }
            hook.lines_at_last += 1;
        }

        Some(())
    }
}
