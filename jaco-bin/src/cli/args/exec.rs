//! Arguments of `jaco exec`, `jaco run` and `jaco forward`.

use clap::Args;

use super::values::ports;

#[derive(Debug, Args)]
pub(in crate::cli) struct Exec {
    /// Replica ID, or <deployment>/<service> for one of its replicas
    pub(in crate::cli) target: String,
    /// Forward standard input even if it is not a terminal
    #[arg(short = 'i', long)]
    pub(in crate::cli) stdin: bool,
    /// User to run the command as
    #[arg(short, long)]
    pub(in crate::cli) user: Option<String>,
    /// Command and its arguments
    #[arg(required = true, last = true)]
    pub(in crate::cli) command: Vec<String>,
}

#[derive(Debug, Args)]
pub(in crate::cli) struct RunArgs {
    /// <deployment>/<service>
    pub(in crate::cli) target: String,
    /// Start a run of a scheduled service now and return immediately
    #[arg(long, conflicts_with_all = ["stdin", "user", "command"])]
    pub(in crate::cli) now: bool,
    /// Forward standard input even if it is not a terminal
    #[arg(short = 'i', long)]
    pub(in crate::cli) stdin: bool,
    /// User to run the command as
    #[arg(short, long)]
    pub(in crate::cli) user: Option<String>,
    /// Command and its arguments (default: the service's command)
    #[arg(last = true)]
    pub(in crate::cli) command: Vec<String>,
}

#[derive(Debug, Args)]
pub(in crate::cli) struct Forward {
    /// Replica ID, or <deployment>/<service> for one of its replicas
    pub(in crate::cli) target: String,
    /// Container port, or <local port>:<port> to use a different local port
    #[arg(value_name = "PORT", value_parser = ports)]
    pub(in crate::cli) ports: (u16, u16),
}
