//! Runs the commands that manifests name as sources of values, if the user allows them.

use std::io::IsTerminal;
use std::path::Path;

use jaco_client::consent;
use jaco_client::project::Manifests;
use jaco_core::error::{Error, ErrorCode};
use jaco_core::manifest::inputs::ValueCommand;
use tokio::process::Command;

use super::confirm::ask;
use crate::printer::plain;
use crate::{Failure, program};

/// The commands that may run.
#[derive(Clone, Copy)]
pub(super) enum PermittedCommands {
    All,
    /// Those that the user confirms now, or has confirmed before.
    Confirmed,
    None,
}

/// Runs each command once, in the directory of `jaco.yaml`, and adds its output to the manifests.
pub(super) async fn run(
    manifests: &mut Manifests,
    commands: Vec<ValueCommand>,
    permitted: PermittedCommands,
) -> Result<(), Failure> {
    let project = manifests.directory();
    match (permitted, commands.first()) {
        (PermittedCommands::All, _) | (_, None) => {}
        (PermittedCommands::Confirmed, _) => require_consent(&project, &commands)?,
        (PermittedCommands::None, Some(command)) => {
            return Err(refused(format!(
                "the files need to run `{command}`, which a read-only `jaco mcp` never does; run \
                 `jaco plan` instead"
            )));
        }
    }

    let outputs = &mut manifests.inputs_mut().outputs;
    for command in commands {
        if outputs.contains_key(&command) {
            continue;
        }

        let mut process = Command::new(&command.program);
        process.args(&command.arguments).current_dir(&project);
        let output = program::output(&mut process)
            .await
            .map_err(|failure| refused(format!("`{command}` {failure}")))?;
        outputs.insert(command, output);
    }

    Ok(())
}

fn require_consent(project: &Path, commands: &[ValueCommand]) -> Result<(), Failure> {
    let new: Vec<&ValueCommand> = commands
        .iter()
        .filter(|command| !consent::is_allowed(project, command))
        .collect();
    if new.is_empty() {
        return Ok(());
    }

    let lines: Vec<String> = new.iter().map(ToString::to_string).collect();
    if !std::io::stdin().is_terminal() {
        return Err(refused(format!(
            "the files need to run `{}`; pass --allow-commands, or confirm once with `jaco plan` \
             on a terminal",
            lines.join("`, `")
        )));
    }

    let directory = plain(&project.display().to_string());
    eprintln!("The files in {directory} run these commands on this machine, now and in future:");
    eprintln!("  {}", lines.join("\n  "));
    if !ask()? {
        return Err(refused("the commands were not allowed".to_owned()));
    }

    for command in new {
        consent::allow(project, command)?;
    }
    Ok(())
}

fn refused(message: String) -> Failure {
    Error::new(ErrorCode::ValidationFailed, message)
        .with("field", "command")
        .into()
}
