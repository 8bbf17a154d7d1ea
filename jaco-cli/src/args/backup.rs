//! Arguments of `jaco backup` and `jaco restore`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::values::seconds;

#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub(crate) struct BackupArgs {
    /// File to write the archive to, encrypted with the state key (- for standard output)
    #[arg(long, value_name = "FILE", required = true)]
    pub(crate) output: Option<PathBuf>,
    #[command(subcommand)]
    pub(crate) command: Option<BackupCommand>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum BackupCommand {
    /// Schedule regular backups, or show the schedule and the latest backups
    Schedule(BackupScheduleArgs),
    /// List what a store holds (default: the cluster's store)
    List(StoreAccessArgs),
}

/// A store that the cluster need not have set.
#[derive(Debug, Args)]
pub(crate) struct StoreAccessArgs {
    /// The store: a directory that every node has mounted, or s3://<bucket>/<folder>
    #[arg(value_name = "STORE", requires = "password_file")]
    pub(crate) destination: Option<String>,
    /// File with the password of the store
    #[arg(long, value_name = "FILE", requires = "destination")]
    pub(crate) password_file: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) bucket: BucketArgs,
}

#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct BackupScheduleArgs {
    /// Directory where each node stores its backups, or s3://<bucket>/<folder> for a single copy in
    /// an S3-compatible store (default: show the schedule)
    pub(crate) destination: Option<String>,
    /// Interval between backups, such as 12h or 7d
    #[arg(
        long,
        value_name = "TIME",
        default_value = "24h",
        value_parser = seconds,
        requires = "destination"
    )]
    pub(crate) every: u64,
    /// Cron expression in UTC to use instead of an interval, such as "30 3 * * *"
    #[arg(
        long,
        value_name = "CRON",
        conflicts_with = "every",
        requires = "destination"
    )]
    pub(crate) cron: Option<String>,
    /// Number of backups to keep on each node or in the store
    #[arg(
        long,
        value_name = "NUMBER",
        default_value_t = 7,
        requires = "destination"
    )]
    pub(crate) keep: u32,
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
    #[arg(long, conflicts_with = "input")]
    pub(crate) drill: bool,
    /// Start services without the data that has no backup
    #[arg(long, conflicts_with = "input")]
    pub(crate) allow_empty: bool,
    /// Take the newest state and backups from this time or earlier
    #[arg(long, value_name = "TIME", conflicts_with = "input")]
    pub(crate) at: Option<String>,
    /// Epoch from `jaco backup list`, if several clusters use the store
    #[arg(long, conflicts_with = "input")]
    pub(crate) epoch: Option<String>,
    /// Maximum time to wait for each deployment once it has its data, such as 90s or 10m
    #[arg(long, default_value = "10m", value_parser = seconds)]
    pub(crate) timeout: u64,
    /// Restore only the state, from an archive of `jaco backup`, with this stopped host as the
    /// first member
    #[arg(
        long,
        value_name = "FILE",
        required_unless_present = "destination",
        conflicts_with = "destination"
    )]
    pub(crate) input: Option<PathBuf>,
    /// Copy of the cluster's state key (default: the daemon's key, /etc/jaco/state.key)
    #[arg(long, value_name = "FILE", conflicts_with = "destination")]
    pub(crate) state_key: Option<PathBuf>,
    /// Fail unless this host has the specified hostname
    #[arg(long, value_name = "HOSTNAME", conflicts_with = "destination")]
    pub(crate) name: Option<String>,
    /// Revoke all tokens in the backup; otherwise, tokens revoked after the backup become valid
    /// again
    #[arg(long)]
    pub(crate) revoke_tokens: bool,
    /// Configuration file of jacod
    #[arg(long, env = "JACO_CONFIG", value_name = "FILE")]
    pub(crate) config: Option<PathBuf>,
}

/// The settings of an S3-compatible store, for a command with a `destination`.
#[derive(Debug, Args)]
pub(crate) struct BucketArgs {
    /// Access key ID for the store; the secret key is prompted for or read from standard input
    #[arg(long, value_name = "ID", requires = "destination")]
    pub(crate) access_key: Option<String>,
    /// URL of the store (default: Amazon S3)
    #[arg(long, value_name = "URL", requires = "destination")]
    pub(crate) endpoint: Option<String>,
    /// Region of the store
    #[arg(long, default_value = "us-east-1", requires = "destination")]
    pub(crate) region: String,
    /// Put the bucket name in the URL's hostname, as is always done for Amazon S3
    #[arg(long, requires = "endpoint")]
    pub(crate) virtual_host: bool,
}
