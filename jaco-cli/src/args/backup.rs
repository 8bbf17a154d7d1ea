//! Arguments of `jaco backup`.

use std::path::PathBuf;

use clap::builder::{NonEmptyStringValueParser, Resettable};
use clap::{Arg, Args, Subcommand};

use super::store::{BucketArgs, StoreAccessArgs, VolumeStoreArgs};
use super::values::seconds;
use super::volume::{CreateBackupArgs, ExportVolumeArgs, RestoreRisks, VolumeName};
use super::waiting::WaitArgs;

#[derive(Debug, Args)]
#[command(subcommand_negates_reqs = true)]
#[command(
    arg_required_else_help = true,
    override_usage = "jaco backup <COMMAND>"
)]
pub(crate) struct BackupArgs {
    /// Same as `jaco backup export-state`, but replaces an existing file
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
    /// Save a volume to a compressed tar archive
    Export(ExportVolumeArgs),
    /// Restore such an archive into a new or empty volume
    Import {
        #[command(flatten)]
        volume: VolumeName,
        /// Tar archive, or - for standard input
        file: PathBuf,
        /// File with the state key that encrypted the archive, if it differs from the current key
        #[arg(long, value_name = "FILE")]
        state_key: Option<PathBuf>,
    },
    /// Save the cluster state to a file: deployments, secrets, certificates and tokens
    ExportState {
        /// New file, encrypted with the state key, or - for standard output
        file: PathBuf,
    },
    /// Restore such a file, with this stopped host as the first member
    ImportState(ImportStateArgs),
    /// Export the cluster state regularly; for volumes, set `backup:` in jaco.yaml instead
    Schedule(BackupScheduleArgs),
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
    /// Backup of a volume: an ID from `jaco backup list` (default: the newest)
    #[arg(long, value_name = "ID", conflicts_with = "at")]
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    pub(crate) snapshot: Option<String>,
    /// Use the newest backup from this time or earlier, such as "yesterday 14:30"
    #[arg(long, value_name = "TIME", value_parser = NonEmptyStringValueParser::new())]
    pub(crate) at: Option<String>,
    /// Node that gets the volume
    #[arg(long)]
    pub(crate) node: Option<String>,
    #[command(flatten)]
    pub(crate) risks: RestoreRisks,
    /// Let this route open, or this secret or variable go back; the error lists the names
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    pub(crate) accept_loss: Vec<String>,
    /// Do not ask for confirmation on a terminal
    #[arg(short, long)]
    pub(crate) yes: bool,
    #[command(flatten)]
    pub(crate) waiting: WaitArgs,
}

#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct BackupScheduleArgs {
    /// Directory where each node stores its backups, or s3://<bucket>/<folder> for a single copy in
    /// an S3-compatible store (default: show the schedule)
    pub(crate) destination: Option<String>,
    /// Interval between backups, such as 12h or 7d (default: unchanged, or 24h)
    #[arg(long, value_name = "TIME", value_parser = seconds, requires = "destination")]
    pub(crate) every: Option<u64>,
    /// Cron expression in UTC to use instead of an interval, such as "30 3 * * *"
    #[arg(
        long,
        value_name = "CRON",
        conflicts_with = "every",
        requires = "destination"
    )]
    pub(crate) cron: Option<String>,
    /// Number of backups to keep on each node or in the store (default: unchanged, or 7)
    #[arg(long, value_name = "NUMBER", requires = "destination")]
    pub(crate) keep: Option<u32>,
    #[command(flatten)]
    pub(crate) bucket: BucketArgs,
    #[command(subcommand)]
    pub(crate) command: Option<BackupScheduleCommand>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum BackupScheduleCommand {
    /// Remove the backup schedule; existing backups are kept
    Remove,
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
    /// File from `jaco backup export-state` or `jaco backup schedule`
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
