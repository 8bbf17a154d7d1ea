//! Advice for commands of docker compose that `jaco` lacks, or that mean something else here.

use std::ffi::OsString;

use clap::CommandFactory;
use clap::error::{ContextKind, ErrorKind};
use jaco_client::project;

use crate::args::Cli;

/// Replaces the parse error of a line such as `jaco up -d` with the command that was meant.
pub(crate) fn explained(error: clap::Error, arguments: &[OsString]) -> clap::Error {
    if !error.use_stderr() {
        return error;
    }

    let matches = Cli::command()
        .ignore_errors(true)
        .try_get_matches_from(arguments)
        .unwrap_or_default();
    let unknown = error
        .get(ContextKind::InvalidSubcommand)
        .map(ToString::to_string);

    match matches
        .subcommand_name()
        .or(unknown.as_deref())
        .and_then(advice)
    {
        Some(advice) => clap::Error::raw(ErrorKind::InvalidSubcommand, advice + "\n"),
        None => error,
    }
}

fn advice(command: &str) -> Option<String> {
    let meant = match command {
        "up" => {
            let advice = "to start or update this project, run `jaco deploy`\n\
                          to install JACO on hosts, run `jaco cluster up`";
            return Some(advice.to_owned());
        }
        "down" => {
            let name = project::local_deployment().unwrap_or_else(|| "<deployment>".to_owned());
            return Some(format!(
                "to stop this project, run `jaco stop`; to remove it, `jaco delete {name}`\n\
                 to uninstall JACO from hosts, run `jaco cluster down`"
            ));
        }
        "restore" => {
            let advice = "to restore data, run `jaco backup restore`; `jaco backup --help` also \
                          shows how to restore a cluster";
            return Some(advice.to_owned());
        }
        "build" | "create" => "deploy",
        "pull" => "deploy --pull",
        "kill" => "stop",
        "stats" => "top",
        "images" => "image list",
        "volumes" => "volume list",
        "inspect" => "get",
        "events" => "audit --follow",
        "login" => "registry login",
        _ => return None,
    };

    Some(format!(
        "`jaco {command}` is not a command; use `jaco {meant}`"
    ))
}
