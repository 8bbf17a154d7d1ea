//! The arguments of `jaco source`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::values::{bytes, seconds};
use super::waiting::WaitArgs;

#[derive(Debug, Subcommand)]
pub(crate) enum SourceCommand {
    /// Deploy a branch now and whenever its files change; repeat to replace the settings
    Add(Box<AddSource>),
    /// List the sources with their latest commits
    List,
    /// List the latest commits of a source, each with its state
    Commits {
        /// Deployment name (default: the deployment of ./jaco.yaml)
        deployment: Option<String>,
    },
    /// Print the output of a commit's builds
    Logs {
        /// Deployment name (default: the deployment of ./jaco.yaml)
        deployment: Option<String>,
        /// The start of the commit's ID (default: the latest that was built)
        commit: Option<String>,
    },
    /// Show what a sync would build and change
    Plan {
        /// Deployment name (default: the deployment of ./jaco.yaml)
        deployment: Option<String>,
    },
    /// Deploy a commit that is held because it leaves data behind or loses variables
    Approve {
        /// Deployment name (default: the deployment of ./jaco.yaml)
        deployment: Option<String>,
        #[command(flatten)]
        waiting: WaitArgs,
        /// The start of the commit's ID (default: the held commit)
        commit: Option<String>,
        /// Do not ask for confirmation
        #[arg(long, short)]
        yes: bool,
    },
    /// Apply the branch now, even if its files failed or were rolled back, and wait for the rollout
    Sync {
        /// Deployment name (default: the deployment of ./jaco.yaml)
        deployment: Option<String>,
        #[command(flatten)]
        waiting: WaitArgs,
    },
    /// Stop applying new commits
    Pause {
        /// Deployment name (default: the deployment of ./jaco.yaml)
        deployment: Option<String>,
    },
    /// Apply new commits again
    Resume {
        /// Deployment name (default: the deployment of ./jaco.yaml)
        deployment: Option<String>,
    },
    /// Deploy on each push webhook of a forge, and give commits a status there
    Connect(ConnectForge),
    /// Stop accepting webhooks and sending statuses; polling continues
    Disconnect {
        /// Deployment name (default: the deployment of ./jaco.yaml)
        deployment: Option<String>,
    },
    /// Stop following the branch; the deployment keeps running
    Remove {
        /// Deployment name (default: the deployment of ./jaco.yaml)
        deployment: Option<String>,
    },
}

#[derive(Debug, Args)]
pub(crate) struct ConnectForge {
    /// Deployment name (default: the deployment of ./jaco.yaml)
    pub(crate) deployment: Option<String>,
    /// Kind of the forge; Gitea and Codeberg count as forgejo
    #[arg(long, value_parser = ["github", "gitlab", "forgejo"])]
    pub(crate) forge: String,
    /// Web address of the repository (default: derived from the source)
    #[arg(long, value_name = "URL")]
    pub(crate) repository: Option<String>,
    /// Ask for no token, and give commits no status
    #[arg(long)]
    pub(crate) no_status: bool,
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
    /// Node that builds the services with `build:`, or '' for none (default: as before)
    #[arg(long, value_name = "NODE")]
    pub(crate) build_on: Option<String>,
    /// Memory of a build (default: as before, or half of the node's)
    #[arg(long, value_name = "SIZE", value_parser = bytes)]
    pub(crate) build_memory: Option<u64>,
    /// Disk space of a build, and of the build cache (default: as before, or 10g)
    #[arg(long, value_name = "SIZE", value_parser = bytes)]
    pub(crate) build_disk: Option<u64>,
    /// Maximum time of a build (default: as before, or 30m)
    #[arg(long, value_name = "TIME", value_parser = seconds)]
    pub(crate) build_timeout: Option<u64>,
}
