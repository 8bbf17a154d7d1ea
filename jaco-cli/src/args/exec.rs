//! Arguments of `jaco exec`, `jaco run`, `jaco cp` and `jaco forward`.

use clap::{Arg, Args};

use super::values::{implied, ports, variable};
use super::volume::BackupChoice;
use super::waiting::WaitArgs;

#[derive(Debug, Args)]
#[command(args = [implied("tty").short('t'), implied_stdin()])]
pub(crate) struct Exec {
    /// Replica ID, or <deployment>/<service> for one of its replicas
    pub(crate) target: String,
    #[command(flatten)]
    pub(crate) process: ProcessArgs,
    #[command(flatten)]
    pub(crate) backup: BackupChoice,
    /// Command and its arguments (default with a backup, which runs in a private copy: sh)
    #[arg(required_unless_present_any = ["snapshot", "at"], trailing_var_arg = true)]
    pub(crate) command: Vec<String>,
}

#[derive(Debug, Args)]
#[command(args = [implied("tty").short('t'), implied_stdin(), implied("rm"), implied("no-deps")])]
#[command(mut_group("WaitArgs", |group| group.requires("now")))]
pub(crate) struct RunArgs {
    /// <deployment>/<service>
    pub(crate) target: String,
    /// Run a scheduled service now, as its schedule would, and wait for the result
    #[arg(long, conflicts_with_all = ["stdin", "ProcessArgs", "entrypoint", "detach", "command"])]
    pub(crate) now: bool,
    #[command(flatten)]
    pub(crate) waiting: WaitArgs,
    /// Let the container run without this terminal, and print its ID for `jaco logs`
    #[arg(short, long)]
    pub(crate) detach: bool,
    /// Stop the detached or scheduled runs whose IDs follow in place of a command
    #[arg(long, requires = "command")]
    #[arg(conflicts_with_all = ["now", "ProcessArgs", "entrypoint", "detach"])]
    pub(crate) cancel: bool,
    /// Replace the entrypoint, and drop the service's command; '' removes the entrypoint
    #[arg(long)]
    pub(crate) entrypoint: Option<String>,
    #[command(flatten)]
    pub(crate) process: ProcessArgs,
    /// Command and its arguments (default: the service's command)
    #[arg(trailing_var_arg = true)]
    pub(crate) command: Vec<String>,
}

#[derive(Debug, Args)]
pub(crate) struct ProcessArgs {
    /// User to run the command as
    #[arg(short, long)]
    pub(crate) user: Option<String>,
    /// Folder to run the command in
    #[arg(short, long, value_name = "PATH")]
    pub(crate) workdir: Option<String>,
    /// Set a variable, or pass one on from this shell; can be repeated
    #[arg(short, long = "env", value_name = "NAME[=VALUE]", value_parser = variable)]
    pub(crate) env: Vec<(String, String)>,
}

#[derive(Debug, Args)]
pub(crate) struct Forward {
    /// Replica ID, or <deployment>/<service> for one of its replicas
    pub(crate) target: String,
    /// Container port, or <local port>:<port> to use a different local port
    #[arg(value_name = "PORT", value_parser = ports)]
    pub(crate) ports: (u16, u16),
}

#[derive(Debug, Args)]
pub(crate) struct CopyArgs {
    /// Local path, or <deployment>/<service>:<path> or <replica>:<path>
    pub(crate) source: String,
    /// Path on the other side; if it is a folder, the source is copied into it; a service stands
    /// for all of its replicas
    pub(crate) destination: String,
    /// User to read or write the files as
    #[arg(short, long)]
    pub(crate) user: Option<String>,
    #[command(flatten)]
    pub(crate) backup: BackupChoice,
}

fn implied_stdin() -> Arg {
    implied("stdin").short('i').short_alias('T')
}
