//! The arguments of `jaco source`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::values::seconds;
use super::waiting::WaitArgs;

#[derive(Debug, Subcommand)]
pub(crate) enum SourceCommand {
    /// Deploy a branch now and whenever its files change; repeat to replace the settings
    Add(Box<AddSource>),
    /// List the sources with their latest commits
    List,
    /// Apply the branch now, even if its files failed or were rolled back, and wait for the rollout
    Sync(FollowedSource),
    /// Stop applying new commits
    Pause {
        /// Deployment name
        deployment: String,
    },
    /// Apply new commits again
    Resume {
        /// Deployment name
        deployment: String,
    },
    /// Stop following the branch; the deployment keeps running
    Remove {
        /// Deployment name
        deployment: String,
    },
}

#[derive(Debug, Args)]
pub(crate) struct FollowedSource {
    /// Deployment name, as in the repository's jaco.yaml
    pub(crate) deployment: String,
    #[command(flatten)]
    pub(crate) waiting: WaitArgs,
}

#[derive(Debug, Args)]
pub(crate) struct AddSource {
    #[command(flatten)]
    pub(crate) followed: FollowedSource,
    /// Address of the repository, such as git@git.example.com:team/shop.git
    pub(crate) url: String,
    /// Branch to follow (default: as before, or main)
    #[arg(long)]
    pub(crate) branch: Option<String>,
    /// Directory of jaco.yaml in the repository (default: as before, or its root)
    #[arg(long)]
    pub(crate) path: Option<String>,
    /// Use the environment that jaco.ENV.yaml and compose.ENV.yaml describe (default: as before)
    #[arg(long)]
    pub(crate) env: Option<String>,
    /// Time between two polls
    #[arg(long, default_value = "1m", value_parser = seconds)]
    pub(crate) every: u64,
    /// File with a private SSH key that has no passphrase
    #[arg(long)]
    pub(crate) key: Option<PathBuf>,
    /// File with the SSH server's public key (default: your own known_hosts)
    #[arg(long, requires = "key")]
    pub(crate) known_hosts: Option<PathBuf>,
    /// User for HTTPS; the password or token is read from standard input
    #[arg(long, conflicts_with = "key")]
    pub(crate) username: Option<String>,
    /// Allow services that access their host: bind mounts, devices, added capabilities
    #[arg(long)]
    pub(crate) allow_host: bool,
}
