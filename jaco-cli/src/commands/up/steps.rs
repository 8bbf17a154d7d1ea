//! Steps shared by `jaco cluster up`, `jaco cluster down` and `jaco cluster upgrade`.

use std::collections::BTreeSet;
use std::io::{self, IsTerminal};
use std::pin::pin;
use std::time::Duration;

use futures::future::join_all;
use jaco_core::error::{Error, ErrorCode};
use jaco_core::health::doctor::{Diagnosis, Finding};
use jaco_core::provision::InspectedHost;
use tokio::time::timeout;

use crate::commands::confirm::ask;
use crate::commands::doctor;
use crate::exit::INTERRUPTED;
use crate::ssh::Host;
use crate::{Context, Failure};

/// Time to wait for Ctrl-C after `ssh` exits, since the signal may be observed later than the exit.
const SIGNAL_GRACE: Duration = Duration::from_millis(100);

/// Returns the hosts for `urls`, without duplicates.
pub(super) fn hosts(urls: &[String]) -> Vec<Host> {
    let mut known = BTreeSet::new();
    let new = urls.iter().filter(|url| known.insert(*url));
    new.map(|url| Host::new(url)).collect()
}

pub(super) async fn visit(context: &Context, hosts: &[Host]) -> Vec<InspectedHost> {
    context.printer.note("Checking the hosts");
    join_all(hosts.iter().map(Host::visit)).await
}

/// Prints a progress line for a host.
pub(super) fn print_step(context: &Context, host: &Host, text: &str) {
    context.printer.note(&format!("{}: {text}", host.name()));
}

/// Runs `work`, which changes hosts, until it finishes or the user presses Ctrl-C. After Ctrl-C,
/// each host still finishes its current step.
pub(super) async fn unless_interrupted<T>(
    context: &Context,
    work: impl Future<Output = Result<T, Vec<Finding>>>,
) -> Result<T, Failure> {
    let mut interrupted = pin!(tokio::signal::ctrl_c());
    let done = tokio::select! {
        biased;
        _ = &mut interrupted => None,
        done = work => Some(done),
    };
    match done {
        Some(Ok(done)) => return Ok(done),
        // Ctrl-C also interrupts `ssh`, and its exit may be observed before the signal.
        Some(Err(findings)) if timeout(SIGNAL_GRACE, interrupted).await.is_err() => {
            return Err(failed(context, findings));
        }
        _ => {}
    }

    let note = "\nInterrupted. To continue, run the same command again.";
    context.printer.note(note);
    Err(Failure::Silent(INTERRUPTED))
}

/// Returns all results, or all findings if any host failed.
pub(super) fn all<T>(outcomes: Vec<Result<T, Finding>>) -> Result<Vec<T>, Vec<Finding>> {
    let (done, failed): (Vec<_>, Vec<_>) = outcomes.into_iter().partition(Result::is_ok);
    if failed.is_empty() {
        Ok(done.into_iter().filter_map(Result::ok).collect())
    } else {
        Err(failed.into_iter().filter_map(Result::err).collect())
    }
}

/// Prints the findings and returns the matching failure.
fn failed(context: &Context, findings: Vec<Finding>) -> Failure {
    let found = Diagnosis { findings };
    let printed = context.printer.document(&found, doctor::render);
    printed
        .err()
        .unwrap_or(Failure::Silent(doctor::EXIT_PROBLEMS_FOUND))
}

/// Fails if there are findings. Call this before changing any host.
pub(super) fn check(context: &Context, findings: Vec<Finding>) -> Result<(), Failure> {
    if findings.is_empty() {
        return Ok(());
    }
    let failure = failed(context, findings);
    context.printer.note("No host was changed.");
    Err(failure)
}

/// Prints the plan and asks for confirmation, unless `is_confirmed` is set.
pub(super) fn confirm(
    context: &Context,
    plan: &[String],
    is_confirmed: bool,
) -> Result<(), Failure> {
    context.printer.note(&plan.join("\n"));
    if is_confirmed {
        return Ok(());
    }

    if !io::stdin().is_terminal() {
        let message = "stdin is not a terminal: pass --yes to confirm";
        let error = Error::new(ErrorCode::ValidationFailed, message);
        return Err(error.with("field", "--yes").into());
    }

    if ask()? {
        return Ok(());
    }
    context.printer.note("No host was changed.");
    Err(Failure::Silent(doctor::EXIT_PROBLEMS_FOUND))
}
