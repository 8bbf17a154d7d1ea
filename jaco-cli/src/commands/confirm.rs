//! Asks for confirmation before a loss.
//!
//! A script is never asked. It passes if its command names the loss, as `jaco volume remove` does,
//! and is refused otherwise, so that it does nothing that a person could have declined unawares.

use std::io::{self, IsTerminal};
use std::path::Path;

use jaco_core::error::{Error, ErrorCode};

use crate::printer::plain;
use crate::{Context, Failure, exit};

/// Exit code when the user declines.
const NOT_CONFIRMED: u8 = 1;

/// Confirms a loss that the command itself names. Does nothing with `--yes` or in a script.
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

/// Confirms a loss that the command does not name. A script needs `--yes`.
pub(super) fn require_consent(
    context: &Context,
    consequence: &str,
    yes: bool,
) -> Result<(), Failure> {
    if !yes && !io::stdin().is_terminal() {
        let message = format!("{consequence} If this is intended, pass --yes");
        return Err(Error::new(ErrorCode::LossNotAccepted, message).into());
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
