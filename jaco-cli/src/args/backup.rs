//! Arguments of `jaco backup`.

use std::path::PathBuf;

use clap::builder::{NonEmptyStringValueParser, Resettable};
use clap::{Arg, Args, Subcommand};

use super::store::{StoreAccessArgs, VolumeStoreArgs};
use super::values::seconds;
use super::volume::{BackupChoice, CreateBackupArgs, ExportVolumeArgs, RestoreRisks};
use super::waiting::WaitArgs;

#[derive(Debug, Args)]
#[command(subcommand_negates_reqs = true)]
#[command(
    arg_required_else_help = true,
    override_usage = "jaco backup <COMMAND>"
)]
pub(crate) struct BackupArgs {
    /// Same as `jaco cluster export`, but replaces an existing file
    #[arg(long, value_name = "FILE", required = true, hide = true)]
    pub(crate) output: Option<PathBuf>,
    #[command(subcommand)]
    pub(crate) command: Option<BackupCommand>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum BackupCommand {
    /// Set the store that keeps all backups, and print its password
    Store(VolumeStoreArgs),
    /// Back up volumes to the store now, and test the backups
    Create(CreateBackupArgs),
    /// Show when each volume was last backed up and tested
    Status {
        /// Show only volumes of this deployment
        deployment: Option<String>,
    },
    /// List the backups of a deployment, or summarize a store
    #[command(mut_arg("destination", deployment_or_store))]
    List(StoreAccessArgs),
    /// Restore a volume, or a deployment with its files, secrets and volumes, from the store
    Restore(RestoreBackupArgs),
    /// Bring every deployment back from a store into a new cluster, with its data and images
    #[command(mut_arg("destination", |store| store.required(true)))]
    RestoreCluster(RestoreArgs),
    /// Save a volume, or one of its backups, to a compressed tar archive
    Export(ExportVolumeArgs),
}

fn deployment_or_store(argument: Arg) -> Arg {
    argument
        .value_name("DEPLOYMENT")
        .requires(Resettable::Reset)
        .help("Deployment name or, with --password-file, a store (default: the cluster's store)")
}

#[derive(Debug, Args)]
pub(crate) struct RestoreBackupArgs {
    /// <deployment>/<volume>, <volume> next to jaco.yaml, or <deployment> for all of it
    #[arg(value_name = "VOLUME")]
    pub(crate) target: String,
    #[command(flatten)]
    pub(crate) backup: BackupChoice,
    /// Give the data to this deployment instead, scrubbed by the rules of `previews.data`
    #[arg(long, value_name = "DEPLOYMENT", conflicts_with_all = ["node", "old_values"])]
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    pub(crate) into: Option<String>,
    /// Node that gets the volume
    #[arg(long)]
    pub(crate) node: Option<String>,
    #[command(flatten)]
    pub(crate) risks: RestoreRisks,
    /// For a deployment: also take its old secrets, variables, access rules and backup settings
    #[arg(long)]
    pub(crate) old_values: bool,
    /// Let this database get the password of the backup; the error lists the names
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    pub(crate) accept_loss: Vec<String>,
    /// Show the plan, and change nothing
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Do not ask for confirmation on a terminal
    #[arg(short, long)]
    pub(crate) yes: bool,
    #[command(flatten)]
    pub(crate) waiting: WaitArgs,
}

#[derive(Debug, Args)]
pub(crate) struct RestoreArgs {
    #[command(flatten)]
    pub(crate) store: StoreAccessArgs,
    /// Rehearse the restore: write nothing to the store, and let nothing reach the outside
    #[arg(long)]
    pub(crate) drill: bool,
    /// Start services without the data that has no backup
    #[arg(long)]
    pub(crate) allow_empty: bool,
    /// Take the newest state and backups from this time or earlier
    #[arg(long, value_name = "TIME")]
    pub(crate) at: Option<String>,
    /// Epoch from `jaco backup list`, if several clusters use the store
    #[arg(long)]
    pub(crate) epoch: Option<String>,
    /// Maximum time to wait for each deployment once it has its data, such as 90s or 10m
    #[arg(long, default_value = "10m", value_parser = seconds)]
    pub(crate) timeout: u64,
    /// Keep the backup's tokens valid, even those that were revoked after it was written
    #[arg(long, conflicts_with_all = ["drill", "at"])]
    pub(crate) keep_tokens: bool,
}

#[derive(Debug, Args)]
pub(crate) struct ImportStateArgs {
    /// File from `jaco cluster export`
    pub(crate) file: PathBuf,
    /// Copy of the cluster's state key (default: the daemon's key, /etc/jaco/state.key)
    #[arg(long, value_name = "FILE")]
    pub(crate) state_key: Option<PathBuf>,
    /// Fail unless this host has the specified hostname
    #[arg(long, value_name = "HOSTNAME")]
    pub(crate) name: Option<String>,
    /// Keep the file's tokens valid, even those that were revoked after it was written
    #[arg(long)]
    pub(crate) keep_tokens: bool,
    /// Configuration file of jacod
    #[arg(long, env = "JACO_CONFIG", value_name = "FILE")]
    pub(crate) config: Option<PathBuf>,
}
