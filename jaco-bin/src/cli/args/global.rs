//! Arguments shared by all commands.

use std::path::PathBuf;
use std::sync::OnceLock;

use clap::{Args, ValueEnum};

use super::values::absolute;

/// Flags that every command accepts.
#[derive(Clone, Debug, Args)]
pub(in crate::cli) struct Global {
    /// Output format
    #[arg(short = 'o', long, global = true, value_enum, default_value_t = Format::Table)]
    pub(in crate::cli) format: Format,
    /// Print only data and errors
    #[arg(short, long, global = true)]
    pub(in crate::cli) quiet: bool,
    /// Log debug messages (same as --log-level debug)
    #[arg(short, long, global = true)]
    pub(in crate::cli) verbose: bool,
    /// Log level: error, warn, info, debug or trace
    #[arg(long, global = true, env = "JACO_LOG", default_value = "warn")]
    pub(in crate::cli) log_level: String,
    /// Use this context instead of the local daemon [env: JACO_CONTEXT]
    #[arg(long, global = true, value_name = "NAME", conflicts_with_all = ["server", "socket"])]
    pub(in crate::cli) context: Option<String>,
    /// Connect to this node's API (host:port) instead of the local daemon; comma-separated
    /// addresses are tried in order [env: JACO_SERVER]
    #[arg(long, global = true)]
    pub(in crate::cli) server: Option<String>,
    /// Operator token for --server; not needed on a node of that cluster
    #[arg(long, global = true, env = "JACO_TOKEN", hide_env_values = true)]
    pub(in crate::cli) token: Option<String>,
    /// Path to the cluster's CA certificate, for --server and `node join` (default:
    /// /var/lib/jaco/node/ca.crt, or the system's trusted CAs)
    #[arg(long, global = true, env = "JACO_CA_CERT", value_parser = absolute)]
    pub(in crate::cli) ca_cert: Option<PathBuf>,
    /// Unix socket of this host's daemon [env: JACO_SOCKET] [default: /var/run/jaco/jaco.sock]
    #[arg(long, global = true, conflicts_with = "server")]
    pub(in crate::cli) socket: Option<String>,
    /// Disable colors
    #[arg(long, global = true)]
    pub(in crate::cli) no_color: bool,
    /// Read the latest committed state instead of this node's possibly stale copy
    #[arg(long, global = true)]
    pub(in crate::cli) consistent: bool,
    /// Name of the context that the command connected through, if any.
    #[arg(skip)]
    pub(in crate::cli) used_context: OnceLock<String>,
    /// PEM-encoded CA certificate for `--server`, obtained from the local daemon.
    #[arg(skip)]
    pub(in crate::cli) known_ca: Option<String>,
}

/// The output format for data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(in crate::cli) enum Format {
    Table,
    Json,
    Yaml,
}
