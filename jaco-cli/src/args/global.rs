//! Arguments shared by all commands.

use std::path::PathBuf;
use std::sync::OnceLock;

use clap::{Args, ValueEnum};

use super::values::absolute;

/// Flags that every command accepts.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "General options")]
pub(crate) struct Global {
    /// Output format (markdown is only for `plan`)
    #[arg(short = 'o', long, global = true, value_enum, default_value_t = Format::Table)]
    pub(crate) format: Format,
    /// Print only data and errors
    #[arg(short, long, global = true)]
    pub(crate) quiet: bool,
    /// Log debug messages (same as --log-level debug)
    #[arg(short, long, global = true)]
    pub(crate) verbose: bool,
    /// Log level: error, warn, info, debug or trace
    #[arg(long, global = true, env = "JACO_LOG", default_value = "warn")]
    pub(crate) log_level: String,
    /// Use this context instead of the local daemon [env: JACO_CONTEXT]
    #[arg(long, global = true, value_name = "NAME", conflicts_with_all = ["server", "socket"])]
    pub(crate) context: Option<String>,
    /// Connect to this node's API (host:port), or the URL of `jaco api expose`, instead of the
    /// local daemon; comma-separated addresses are tried in order [env: JACO_SERVER]
    #[arg(long, global = true)]
    pub(crate) server: Option<String>,
    /// Operator token for --server; on a node it is optional, and limits your rights
    #[arg(long, global = true, env = "JACO_TOKEN", hide_env_values = true)]
    pub(crate) token: Option<String>,
    /// Path to the cluster's CA certificate, for --server and `node join` (default:
    /// /var/lib/jaco/node/ca.crt, or the system's trusted CAs)
    #[arg(long, global = true, env = "JACO_CA_CERT", value_parser = absolute)]
    pub(crate) ca_cert: Option<PathBuf>,
    /// Unix socket of this host's daemon [env: JACO_SOCKET] [default: /var/run/jaco/jaco.sock]
    #[arg(long, global = true, conflicts_with = "server")]
    pub(crate) socket: Option<String>,
    /// Disable colors
    #[arg(long, global = true)]
    pub(crate) no_color: bool,
    /// Read the latest committed state instead of this node's possibly stale copy
    #[arg(long, global = true)]
    pub(crate) consistent: bool,
    /// Name of the context that the command connected through, if any.
    #[arg(skip)]
    pub(crate) used_context: OnceLock<String>,
    /// PEM-encoded CA certificate for `--server`, obtained from the local daemon.
    #[arg(skip)]
    pub(crate) known_ca: Option<String>,
}

/// The output format for data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Format {
    Table,
    Json,
    Yaml,
    Markdown,
}
