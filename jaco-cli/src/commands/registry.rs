//! `jaco registry`: manages the logins for container registries.

use std::io::{self, IsTerminal};
use std::path::Path;

use jaco_client::messages;
use jaco_core::error::{Error, ErrorCode};
use jaco_core::images::view::registry::RegistryList;

use crate::args::RegistryCommand;
use crate::connection::{client, with_retries};
use crate::input::{STANDARD_INPUT, read_secret, read_text};
use crate::printer::{row, table};
use crate::{Context, Failure};

pub(crate) async fn run(context: &Context, command: RegistryCommand) -> Result<(), Failure> {
    let client = client(&context.global)?;
    let consistent = context.global.consistent;

    match command {
        RegistryCommand::Login {
            registry,
            username,
            password_stdin,
        } => {
            let request = messages::RegistryLogin {
                username: match username {
                    Some(username) => username,
                    None => ask_username(&registry)?,
                },
                password: password(password_stdin)?,
                registry,
            };
            let done = with_retries(|| client.log_in_to_registry(request.clone())).await?;
            context.printer.document(&done, |done| {
                format!("Logged in to {} on all nodes\n", done.registry)
            })
        }
        RegistryCommand::Logout { registry } => {
            let request = messages::NameRequest {
                name: registry,
                consistent,
            };
            let done = with_retries(|| client.log_out_of_registry(request.clone())).await?;
            context
                .printer
                .document(&done, |done| format!("Logged out of {}\n", done.registry))
        }
        RegistryCommand::List => {
            let request = messages::ReadRequest { consistent };
            let list: RegistryList = with_retries(|| client.registries(request)).await?;
            context.printer.document(&list, render)
        }
    }
}

fn ask_username(registry: &str) -> Result<String, Failure> {
    if !io::stdin().is_terminal() {
        let message = "stdin is not a terminal: pass --username";
        return Err(Error::new(ErrorCode::ValidationFailed, message).into());
    }
    eprint!("Username for {registry}: ");
    let mut line = String::new();
    io::stdin()
        .read_line(&mut line)
        .map_err(|error| unreadable(&error))?;
    Ok(line.trim().to_owned())
}

/// Reads the password from a prompt or standard input.
fn password(from_stdin: bool) -> Result<String, Failure> {
    let password = if from_stdin {
        read_text(Path::new(STANDARD_INPUT))?
    } else {
        read_secret("Password (not shown): ")?
    };

    Ok(password.trim_end_matches(['\r', '\n']).to_owned())
}

fn unreadable(error: &io::Error) -> Failure {
    let message = format!("cannot read standard input: {error}");
    Error::new(ErrorCode::ValidationFailed, message).into()
}

fn render(list: &RegistryList) -> String {
    let rows = list
        .registries
        .iter()
        .map(|login| row![login.registry, login.username, login.updated_at, login.by]);
    table(&["REGISTRY", "USERNAME", "UPDATED", "BY"], rows)
}
