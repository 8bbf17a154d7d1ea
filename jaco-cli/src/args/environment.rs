//! The flag `--env`, and the arguments of `jaco env`.

use std::path::PathBuf;

use clap::{Arg, ArgMatches, Args, Command, Subcommand};

use super::waiting::WaitArgs;

const ID: &str = "environment";

/// The commands that read a project's files, or take the deployment from them.
const WITH_FLAG: [&str; 25] = [
    "apply",
    "cp",
    "deploy",
    "env",
    "forward",
    "history",
    "logs",
    "lock",
    "maintenance",
    "mcp",
    "plan",
    "ps",
    "restart",
    "rollback",
    "rollout",
    "scale",
    "start",
    "status",
    "stop",
    "undelete",
    "unlock",
    "validate",
    "why",
    "exec",
    "run",
];

/// The commands of which only some subcommands do so.
const PARTLY_WITH_FLAG: [(&str, &[&str]); 5] = [
    ("backup", &["create", "export", "list", "restore", "status"]),
    ("get", &["deployment"]),
    ("image", &["update"]),
    (
        "source",
        &[
            "approve", "commits", "logs", "pause", "plan", "remove", "resume", "sync",
        ],
    ),
    (
        "volume",
        &[
            "adopt", "cancel", "forget", "import", "list", "move", "promote", "remove", "status",
        ],
    ),
];

/// The commands whose own `--env` sets a variable, so that the flag must precede them.
const WITH_LEADING_FLAG: [&str; 2] = ["exec", "run"];

pub(super) fn flag() -> Arg {
    Arg::new(ID)
        .long("env")
        .value_name("ENV")
        .help("Use the environment that jaco.ENV.yaml and compose.ENV.yaml describe")
}

/// Adds the flag to a command that supports it. A global flag would collide with that of `exec`.
pub(super) fn with_flag(command: Command) -> Command {
    let name = command.get_name().to_owned();

    if command.has_subcommands() {
        command.mut_subcommands(|below| {
            let is_supported = is_supported_by(&name, below.get_name());
            below.args(is_supported.then(flag))
        })
    } else {
        let is_supported = is_supported_by(&name, "") && !WITH_LEADING_FLAG.contains(&&*name);
        command.args(is_supported.then(flag))
    }
}

/// Returns the last `--env` of a command line.
pub(crate) fn selected(matches: &ArgMatches) -> Option<String> {
    let below = matches.subcommand().and_then(|(_, below)| selected(below));

    below.or_else(|| matches.try_get_one(ID).ok().flatten().cloned())
}

pub(crate) fn is_supported_by(command: &str, subcommand: &str) -> bool {
    WITH_FLAG.contains(&command)
        || PARTLY_WITH_FLAG
            .iter()
            .any(|(name, below)| *name == command && below.contains(&subcommand))
}

#[derive(Debug, Subcommand)]
pub(crate) enum EnvCommand {
    /// Set variables for the next deploy
    Set {
        /// Deployment name (default: the deployment of ./jaco.yaml), then NAME=value, or NAME to
        /// prompt for the value or read it from standard input
        #[arg(value_name = "VARIABLE", required_unless_present = "file")]
        words: Vec<String>,
        /// Env file or JSON object with the variables, or - for standard input
        #[arg(long)]
        file: Option<PathBuf>,
        #[command(flatten)]
        then: ApplyVariablesArgs,
    },
    /// Apply the stored variables to the running release, without its files
    Apply {
        /// Deployment name (default: the deployment of ./jaco.yaml)
        deployment: Option<String>,
        #[command(flatten)]
        waiting: WaitArgs,
    },
    /// List the variables of a deployment
    List {
        /// Deployment name (default: the deployment of ./jaco.yaml)
        deployment: Option<String>,
        /// Show values instead of redacting them
        #[arg(long)]
        show_secrets: bool,
    },
    /// Remove variables
    Remove {
        /// Deployment name (default: the deployment of ./jaco.yaml), then the variables
        #[arg(value_name = "VARIABLE", required = true)]
        words: Vec<String>,
        /// Do not ask for confirmation on a terminal
        #[arg(short, long)]
        yes: bool,
        #[command(flatten)]
        then: ApplyVariablesArgs,
    },
}

#[derive(Clone, Copy, Debug, Args)]
#[command(mut_group("WaitArgs", |group| group.requires("apply")))]
pub(crate) struct ApplyVariablesArgs {
    /// Then apply the stored variables to the running release
    #[arg(long)]
    pub(crate) apply: bool,
    #[command(flatten)]
    pub(crate) waiting: WaitArgs,
}
