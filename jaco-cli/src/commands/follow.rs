//! Follows a revision until it has converged, and prints its progress.

use std::cell::RefCell;
use std::time::{Duration, Instant};

use jaco_client::{Client, RolloutError, messages};
use jaco_core::cluster::rollout::RolloutStatus;
use jaco_core::view::brief::brief;
use jaco_core::view::changes::AppliedRevision;
use jaco_core::view::progress::RolloutProgress;
use jaco_core::view::status::{DeploymentRow, DeploymentStatus, Status, first_failure_reason};
use tokio::sync::watch;
use tokio::time::timeout;

use super::hook_output::HookOutput;
use super::logs;
use crate::connection::{client, print_retry};
use crate::printer::Printer;
use crate::{Context, Failure};

/// The time for which a canary must hold before the command ends, since it may fail at once.
const CANARY_WATCHED_FOR: Duration = Duration::from_secs(5);

/// Maximum time to read the last output of hooks, and the report of the update.
const READ_TIMEOUT: Duration = Duration::from_secs(10);

/// The reason why a revision did not converge.
#[derive(Debug, thiserror::Error)]
pub(super) enum NotConverged {
    #[error("timed out after {timeout} s")]
    TimedOut { timeout: u64 },
    #[error("timed out after {timeout} s: {obstacle}")]
    Blocked { timeout: u64, obstacle: String },
    #[error(transparent)]
    Ended(RolloutError),
}

/// Watches the deployment until it converges, waits for a promotion, gets stuck or times out. The
/// inner error is the reason why it did not converge.
pub(super) async fn converge(
    context: &Context,
    applied: &AppliedRevision,
    seconds: u64,
) -> Result<Result<Status, NotConverged>, Failure> {
    let client = client(&context.global)?.on_retry(print_retry);
    let display = RefCell::new(ProgressDisplay::new(context.printer));
    let (latest, statuses) = watch::channel(Status::default());
    let print = |line: &str| display.borrow().print_above(line);
    let hooks = HookOutput::new(&client, &print);

    let follow = client.follow_rollout(applied, |status| {
        display.borrow_mut().update(status);
        let is_first = latest.borrow().deployments.is_empty();
        hooks.notice(status, is_first && applied.changes.is_empty());
        latest.send_replace(status.clone());
    });
    let result = tokio::select! {
        result = timeout(Duration::from_secs(seconds), follow) => result,
        Some(status) = held_at_canary(statuses) => Ok(Ok(status)),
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

    if !matches!(result, Ok(Ok(_))) && is_updating(&latest.borrow(), applied) {
        context.printer.note(&format!(
            "notice: the update is still open, and continues when it can; `jaco rollout abort {}` \
             ends it",
            applied.deployment
        ));
    }

    match result {
        Ok(Ok(status)) => {
            print_replica_notices(context.printer, &status);
            Ok(Ok(status))
        }
        Ok(Err(RolloutError::Call(error))) => Err(error.into()),
        Ok(Err(reason)) => Ok(Err(NotConverged::Ended(reason))),
        Err(_) => Ok(Err(timed_out(&latest.borrow(), seconds))),
    }
}

/// Waits like [`converge`], and fails with the last lines of the failed containers.
pub(super) async fn require_converged(
    context: &Context,
    applied: &AppliedRevision,
    seconds: u64,
) -> Result<Status, Failure> {
    let outcome = converge(context, applied, seconds).await?;
    if outcome.is_err() {
        logs::show_failed(context, &applied.deployment, applied.revision).await;
    }

    outcome.map_err(|reason| Failure::NotConverged(brief(&reason.to_string())))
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

pub(super) fn awaits_promotion(status: &Status) -> bool {
    status
        .deployments
        .iter()
        .any(DeploymentRow::awaits_promotion)
}

async fn held_at_canary(mut statuses: watch::Receiver<Status>) -> Option<Status> {
    loop {
        let held = statuses.wait_for(awaits_promotion).await.ok()?.clone();

        let released = statuses.wait_for(|status| !awaits_promotion(status));
        if timeout(CANARY_WATCHED_FOR, released).await.is_err() {
            return Some(held);
        }
    }
}

fn timed_out(last: &Status, timeout: u64) -> NotConverged {
    let of_deployment = || last.deployments.first()?.reasons().into_iter().next();

    match first_failure_reason(last).or_else(of_deployment) {
        Some(obstacle) => NotConverged::Blocked { timeout, obstacle },
        None => NotConverged::TimedOut { timeout },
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
    // An older daemon lacks this call.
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
        printer.note(&format!(
            "notice: the data of {} was saved for `jaco rollback {name} --data`",
            saved.at
        ));
    }
}

/// Prints warnings about running replicas.
fn print_replica_notices(printer: Printer, status: &Status) {
    for row in status.replicas.iter().filter(|row| row.hook().is_none()) {
        if let Some((code, message)) = row.code.as_ref().zip(row.message.as_ref()) {
            printer.note(&format!("notice: {}: {code}: {}", row.id, brief(message)));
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

    fn update(&mut self, status: &Status) {
        let milestones = self.progress.update(status, self.started.elapsed());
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
