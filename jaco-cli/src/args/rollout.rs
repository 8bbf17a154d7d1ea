//! The arguments of `jaco rollback` and `jaco rollout`.

use clap::{Args, Subcommand};

use super::volume::RestoreRisks;
use super::waiting::WaitArgs;

#[derive(Debug, Args)]
#[command(mut_group("RestoreRisks", |group| group.requires("data")))]
pub(crate) struct RollbackArgs {
    /// Deployment name (default: the deployment of ./jaco.yaml)
    pub(crate) deployment: Option<String>,
    /// Return to the release that served before this one, and keep scales and stops. Repeat it to
    /// go further back (the default)
    #[arg(long, conflicts_with_all = ["to", "data"])]
    previous: bool,
    /// Show the plan, and change nothing
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Revision to restore with its numbers of replicas; with --data, the current numbers stay, and
    /// the default is the latest whose data was saved
    #[arg(long)]
    pub(crate) to: Option<u64>,
    /// Also restore the volumes as they were when that revision was replaced
    #[arg(long)]
    pub(crate) data: bool,
    #[command(flatten)]
    pub(crate) risks: RestoreRisks,
    /// Also take the old secrets, variables, access rules, backup settings and database images
    #[arg(long)]
    pub(crate) old_values: bool,
    /// Let this service leave its data behind, or get its old password; the error lists the names
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    pub(crate) accept_loss: Vec<String>,
    /// Do not ask for confirmation on a terminal
    #[arg(short, long)]
    pub(crate) yes: bool,
    #[command(flatten)]
    pub(crate) waiting: WaitArgs,
}

#[derive(Debug, Subcommand)]
pub(crate) enum RolloutCommand {
    /// Show the stages and the outcome of the latest update, and the saved data
    Status {
        /// Deployment name (default: the deployment of ./jaco.yaml)
        deployment: Option<String>,
    },
    /// Let the canaries replace the old replicas, and wait for that
    Promote {
        /// Deployment name (default: the deployment of ./jaco.yaml)
        deployment: Option<String>,
        /// Fail unless this is still the current revision
        #[arg(long, value_name = "REVISION")]
        if_revision: Option<u64>,
        #[command(flatten)]
        waiting: WaitArgs,
    },
    /// Stop the update, even a running pre_start, and return to the last healthy revision. After
    /// a failed `rollback --data`, this accepts the half-restored data
    Abort {
        /// Deployment name (default: the deployment of ./jaco.yaml)
        deployment: Option<String>,
        #[command(flatten)]
        waiting: WaitArgs,
    },
}
