//! Follows a revision until it has converged, and prints its progress.

use std::cell::RefCell;
use std::time::{Duration, Instant};

use jaco_client::{Client, RolloutError, messages};
use jaco_core::cluster::rollout::RolloutStatus;
use jaco_core::deployments::view::changes::AppliedRevision;
use jaco_core::node::view::brief::brief;
use jaco_core::notice::Notice;
use jaco_core::status::overview::{DeploymentStatus, Status, StatusReport};
use jaco_core::status::progress::RolloutProgress;
use jaco_core::status::verdict::Verdict;
use tokio::time::timeout;

use super::hook_output::HookOutput;
use super::logs;
use crate::connection::{client, print_retry};
use crate::printer::Printer;
use crate::{Context, Failure};

/// Maximum time to read the last output of hooks, and the report of the update.
const READ_TIMEOUT: Duration = Duration::from_secs(10);

/// Watches a revision until it is complete or waits for a promotion. If it is blocked, replaced or
/// late, fails with the last lines of the failed containers.
pub(super) async fn require_converged(
    context: &Context,
    applied: &AppliedRevision,
    seconds: u64,
) -> Result<StatusReport, Failure> {
    let client = client(&context.global)?.on_retry(print_retry);
    let display = RefCell::new(ProgressDisplay::new(context.printer));
    let mut latest = StatusReport::default();
    let print = |line: &str| display.borrow().print_above(line);
    let hooks = HookOutput::new(&client, &print);

    let follow = client.await_verdict(applied, |report| {
        display.borrow_mut().update(report);
        let is_first = latest.verdicts.is_empty();
        hooks.notice(&report.status, is_first && applied.changes.is_empty());
        latest.clone_from(report);
    });
    let result = tokio::select! {
        result = timeout(Duration::from_secs(seconds), follow) => result,
        never = hooks.stream() => match never {},
    };

    // The outcome is printed even without these.
    let _ = timeout(READ_TIMEOUT, async {
        hooks.finish().await;
        if applied.changed {
            print_report(
                context.printer,
                &client,
                applied,
                matches!(result, Ok(Ok(_))),
            )
            .await;
        }
    })
    .await;

    if !matches!(result, Ok(Ok(_))) && is_updating(&latest.status, applied) {
        context.printer.notice(&Notice::UpdateStillOpen {
            deployment: applied.deployment.clone(),
        });
    }

    let reason = match result {
        Ok(Ok(report)) => {
            print_replica_notices(context.printer, &report.status);
            return Ok(report);
        }
        Ok(Err(RolloutError::Call(error))) => return Err(error.into()),
        Ok(Err(reason)) => reason.to_string(),
        Err(_) => timed_out(&latest, seconds),
    };

    logs::show_failed(context, &applied.deployment, applied.revision).await;
    Err(Failure::NotConverged(brief(&reason)))
}

fn is_updating(status: &Status, applied: &AppliedRevision) -> bool {
    status
        .deployments
        .iter()
        .filter(|row| row.applied_revision == applied.revision)
        .filter(|row| row.status != DeploymentStatus::RollingBack)
        .flat_map(|row| row.rollouts.values())
        .any(|rollout| *rollout == RolloutStatus::InProgress)
}

fn timed_out(last: &StatusReport, seconds: u64) -> String {
    match last.verdicts.first().and_then(Verdict::obstacle) {
        _ if last.stale => format!("timed out after {seconds} s: the cluster has no leader"),
        Some(obstacle) => format!("timed out after {seconds} s: {}", obstacle.sentence()),
        None => format!("timed out after {seconds} s"),
    }
}

/// Prints how the responses were judged, and how to undo the update with its data.
async fn print_report(
    printer: Printer,
    client: &Client,
    applied: &AppliedRevision,
    is_success: bool,
) {
    let name = &applied.deployment;
    let request = messages::NameRequest {
        name: name.to_string(),
        consistent: false,
    };
    // The outcome is known, so a failure of this call must not change it.
    let Ok(report) = client.rollout(request).await else {
        return;
    };

    for row in report
        .services
        .iter()
        .filter(|row| is_success && row.status != RolloutStatus::Aborted)
    {
        if let Some(detail) = &row.detail {
            printer.note(&format!("  {}: {detail}", row.service));
        }
    }
    if let Some(saved) = report
        .saved_data
        .first()
        .filter(|saved| saved.revision + 1 == applied.revision)
    {
        printer.notice(&Notice::DataSaved {
            at: saved.at,
            name: name.to_string(),
        });
    }
}

/// Prints warnings about running replicas.
fn print_replica_notices(printer: Printer, status: &Status) {
    for row in status.replicas.iter().filter(|row| row.hook().is_none()) {
        if let Some((code, message)) = row.code.as_ref().zip(row.message.as_ref()) {
            printer.notice(&Notice::ReplicaTrouble {
                replica: row.id.to_string(),
                code: code.to_string(),
                message: brief(message).to_string(),
            });
        }
    }
}

/// A display with one line per service. A terminal redraws the lines in place; other output gets a
/// line for each milestone.
struct ProgressDisplay {
    printer: Printer,
    started: Instant,
    progress: RolloutProgress,
    /// The lines that are on the terminal.
    drawn: Vec<String>,
}

impl ProgressDisplay {
    fn new(printer: Printer) -> Self {
        Self {
            printer,
            started: Instant::now(),
            progress: RolloutProgress::default(),
            drawn: Vec::new(),
        }
    }

    fn update(&mut self, report: &StatusReport) {
        for line in self.progress.new_delays(&report.verdicts) {
            self.print_above(&line);
        }

        let milestones = self.progress.update(&report.status, self.started.elapsed());
        if !self.printer.is_live() {
            for line in milestones {
                self.printer.note(&line);
            }
            return;
        }

        let lines = self.progress.lines();
        if lines == self.drawn {
            return;
        }

        self.erase();
        self.drawn = lines;
        self.draw();
    }

    /// Prints a line that stays on the terminal.
    fn print_above(&self, line: &str) {
        self.erase();
        self.printer.note(line);
        self.draw();
    }

    fn erase(&self) {
        // `Printer::note` removes control characters, so it cannot move the cursor.
        if !self.drawn.is_empty() {
            eprint!("\x1b[{}A\x1b[J", self.drawn.len());
        }
    }

    fn draw(&self) {
        for line in &self.drawn {
            self.printer.note(line);
        }
    }
}
