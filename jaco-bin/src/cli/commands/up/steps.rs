//! What `up` and `down` have in common.

use std::collections::BTreeSet;
use std::io::{self, IsTerminal};
use std::path::Path;
use std::pin::pin;
use std::time::Duration;

use futures::future::join_all;
use jaco_core::error::{Error, ErrorCode};
use jaco_core::provision::Visit;
use jaco_core::view::doctor::{Diagnosis, Finding};
use tokio::time::timeout;

use crate::cli::commands::doctor;
use crate::cli::exit::{self, INTERRUPTED};
use crate::cli::ssh::Host;
use crate::cli::{Context, Failure};

/// How much later than the end of `ssh` a signal may be seen.
const A_MOMENT: Duration = Duration::from_millis(100);

/// Each host once, however often it is named.
pub(super) fn hosts(urls: &[String]) -> Vec<Host> {
    let mut known = BTreeSet::new();
    let new = urls.iter().filter(|url| known.insert(*url));
    new.map(|url| Host::new(url)).collect()
}

pub(super) async fn visit(context: &Context, hosts: &[Host]) -> Vec<Visit> {
    context.printer.note("Checking the hosts");
    join_all(hosts.iter().map(Host::visit)).await
}

/// Tells of a step on a host.
pub(super) fn say(context: &Context, host: &Host, text: &str) {
    context.printer.note(&format!("{}: {text}", host.name()));
}

/// Does what changes hosts. After Ctrl-C, each of them finishes the step that it is at.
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
        // A terminal interrupts `ssh` too, whose end may be seen first.
        Some(Err(findings)) if timeout(A_MOMENT, interrupted).await.is_err() => {
            return Err(failed(context, findings));
        }
        _ => {}
    }
    let note = "\nInterrupted. To continue, run the same command again.";
    context.printer.note(note);
    Err(Failure::Silent(INTERRUPTED))
}

/// Everything that went wrong on several hosts.
pub(super) fn all<T>(outcomes: Vec<Result<T, Finding>>) -> Result<Vec<T>, Vec<Finding>> {
    let (done, failed): (Vec<_>, Vec<_>) = outcomes.into_iter().partition(Result::is_ok);
    if failed.is_empty() {
        Ok(done.into_iter().filter_map(Result::ok).collect())
    } else {
        Err(failed.into_iter().filter_map(Result::err).collect())
    }
}

/// Prints what is in the way.
fn failed(context: &Context, findings: Vec<Finding>) -> Failure {
    let found = Diagnosis { findings };
    let told = context.printer.document(&found, doctor::render);
    told.err().unwrap_or(Failure::Silent(doctor::FOUND))
}

/// Ends the command, before it changes anything, if something is in the way.
pub(super) fn check(context: &Context, findings: Vec<Finding>) -> Result<(), Failure> {
    if findings.is_empty() {
        return Ok(());
    }
    let failure = failed(context, findings);
    context.printer.note("No host was changed.");
    Err(failure)
}

/// Shows what is about to be done, and asks whether it may.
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
        let message = "nobody is there to confirm this; add --yes";
        let error = Error::new(ErrorCode::ValidationFailed, message);
        return Err(error.with("field", "--yes").into());
    }
    eprint!("Continue? [y/N] ");
    let mut answer = String::new();
    let read = io::stdin().read_line(&mut answer);
    read.map_err(|error| exit::file("read", Path::new("-"), &error))?;
    match answer.trim().to_lowercase().as_str() {
        "y" | "yes" => Ok(()),
        _ => {
            context.printer.note("No host was changed.");
            Err(Failure::Silent(doctor::FOUND))
        }
    }
}
