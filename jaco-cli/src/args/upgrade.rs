//! Arguments of the commands that upgrade hosts.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::up::host;

#[derive(Debug, Args)]
pub(crate) struct SelfUpgrade {
    /// URL of the release, such as https://example.com/jaco-v1.2.3-linux-amd64.tar.gz
    #[arg(long)]
    pub(crate) url: String,
    /// Fail unless JACO is installed in this directory
    #[arg(long, value_name = "DIRECTORY")]
    pub(crate) prefix: Option<PathBuf>,
}

#[derive(Debug, Args)]
pub(crate) struct ClusterUpgrade {
    /// SSH destinations of all nodes: [user@]host or ssh://[user@]host[:port]
    #[arg(required = true, value_name = "HOST", value_parser = host)]
    pub(crate) hosts: Vec<String>,
    /// URL of the release, such as https://example.com/jaco-v1.2.3-linux-amd64.tar.gz
    #[arg(long)]
    pub(crate) url: String,
    /// Do not ask for confirmation
    #[arg(short, long)]
    pub(crate) yes: bool,
}

#[derive(Debug, Subcommand)]
pub(crate) enum MigrateCommand {
    /// Show how migrating affects the settings, deployments and volumes of the Go version of JACO;
    /// exit with 1 if you must change something first
    Check {
        /// Path to each deployment's jaco.yaml (default: ./jaco.yaml, if it exists)
        deployments: Vec<PathBuf>,
        /// Compose file (default: the compose file next to each jaco.yaml); can be repeated
        #[arg(long)]
        compose: Vec<PathBuf>,
        /// Configuration file of jacod (default: /etc/jaco/jacod.yaml, if it exists)
        #[arg(long, env = "JACO_CONFIG", value_name = "FILE")]
        config: Option<PathBuf>,
    },
}
