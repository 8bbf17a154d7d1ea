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
    /// Archive created by `jaco backup`
    #[arg(long, value_name = "FILE")]
    pub(crate) input: PathBuf,
    /// Copy of the cluster's state key (default: the daemon's key, /etc/jaco/state.key)
    #[arg(long, value_name = "FILE")]
    pub(crate) state_key: Option<PathBuf>,
    /// Fail unless this host has the specified hostname
    #[arg(long, value_name = "HOSTNAME")]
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
