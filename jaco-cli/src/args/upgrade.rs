//! Arguments of `jaco self-upgrade` and `jaco cluster upgrade`.

use std::path::PathBuf;

use clap::Args;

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
