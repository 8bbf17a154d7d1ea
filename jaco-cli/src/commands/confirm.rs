//! Asks for confirmation before a command deletes data.

use std::io::{self, IsTerminal};
use std::path::Path;

use crate::printer::plain;
use crate::{Context, Failure, exit};

/// Exit code when the user declines.
const NOT_CONFIRMED: u8 = 1;

/// Shows `consequence` and fails unless the user agrees. Does nothing if `--yes` is set or standard
/// input is not a terminal, so scripts never wait.
pub(super) fn confirm(context: &Context, consequence: &str, yes: bool) -> Result<(), Failure> {
    if !is_asking(yes) {
        return Ok(());
    }
    eprintln!("{}", plain(consequence));
    if ask()? {
        return Ok(());
    }
    context.printer.note("Nothing was changed.");
    Err(Failure::Silent(NOT_CONFIRMED))
}

/// Confirms a loss of data. Unlike [`confirm`], it also shows `consequence` if it does not ask.
pub(super) fn confirm_loss(context: &Context, consequence: &str, yes: bool) -> Result<(), Failure> {
    if !is_asking(yes) {
        context.printer.note(consequence);
    }
    confirm(context, consequence, yes)
}

/// Returns true if [`confirm`] would ask.
pub(super) fn is_asking(yes: bool) -> bool {
    !yes && io::stdin().is_terminal()
}

/// Asks whether to continue, and returns true if the answer is yes.
pub(super) fn ask() -> Result<bool, Failure> {
    eprint!("Continue? [y/N] ");
    let mut answer = String::new();
    let read = io::stdin().read_line(&mut answer);
    read.map_err(|error| exit::file("read", Path::new("-"), &error))?;
    Ok(matches!(answer.trim().to_lowercase().as_str(), "y" | "yes"))
}
