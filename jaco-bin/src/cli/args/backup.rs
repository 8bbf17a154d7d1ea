//! What `backup` and `restore` accept.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::values::seconds;

#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub(in crate::cli) struct BackupArgs {
    /// File for the archive, encrypted with the state key (- for standard output)
    #[arg(long, value_name = "FILE", required = true)]
    pub(in crate::cli) output: Option<PathBuf>,
    #[command(subcommand)]
    pub(in crate::cli) command: Option<BackupCommand>,
}

#[derive(Debug, Subcommand)]
pub(in crate::cli) enum BackupCommand {
    /// Have the cluster back itself up regularly, or show its latest backups
    Schedule(BackupScheduleArgs),
}

#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(in crate::cli) struct BackupScheduleArgs {
    /// Directory in which every node keeps its backups, or s3://<bucket>/<folder> for one copy in
    /// an S3-compatible store (default: show the schedule)
    pub(in crate::cli) destination: Option<String>,
    /// Time from one backup to the next, such as 12h or 7d
    #[arg(
        long,
        value_name = "TIME",
        default_value = "24h",
        value_parser = seconds,
        requires = "destination"
    )]
    pub(in crate::cli) every: u64,
    /// Times for the backups instead, as a cron expression in UTC such as "30 3 * * *"
    #[arg(
        long,
        value_name = "CRON",
        conflicts_with = "every",
        requires = "destination"
    )]
    pub(in crate::cli) cron: Option<String>,
    /// Number of backups that are kept, by each node or in the store
    #[arg(
        long,
        value_name = "NUMBER",
        default_value_t = 7,
        requires = "destination"
    )]
    pub(in crate::cli) keep: u32,
    /// Access key ID of the store's user; the secret key is read from standard input or asked for
    #[arg(long, value_name = "ID", requires = "destination")]
    pub(in crate::cli) access_key: Option<String>,
    /// URL of the store, if it is not Amazon's
    #[arg(long, value_name = "URL", requires = "destination")]
    pub(in crate::cli) endpoint: Option<String>,
    /// Region of the store
    #[arg(long, default_value = "us-east-1", requires = "destination")]
    pub(in crate::cli) region: String,
    /// Put the bucket's name in the host of URLs, as Amazon's store always wants it
    #[arg(long, requires = "endpoint")]
    pub(in crate::cli) virtual_host: bool,
    #[command(subcommand)]
    pub(in crate::cli) command: Option<BackupScheduleCommand>,
}

#[derive(Debug, Subcommand)]
pub(in crate::cli) enum BackupScheduleCommand {
    /// Take no more scheduled backups, and leave those that exist
    Remove,
}

#[derive(Debug, Args)]
pub(in crate::cli) struct RestoreArgs {
    /// Archive that `jaco backup` made
    #[arg(long, value_name = "FILE")]
    pub(in crate::cli) input: PathBuf,
    /// Copy of the cluster's state key (default: the daemon's own, /etc/jaco/state.key)
    #[arg(long, value_name = "FILE")]
    pub(in crate::cli) state_key: Option<PathBuf>,
    /// Refuse unless this host has this name
    #[arg(long, value_name = "HOSTNAME")]
    pub(in crate::cli) name: Option<String>,
    /// Revoke all tokens in the backup; otherwise those revoked since then work again
    #[arg(long)]
    pub(in crate::cli) revoke_tokens: bool,
    /// Configuration file of jacod
    #[arg(long, env = "JACO_CONFIG", value_name = "FILE")]
    pub(in crate::cli) config: Option<PathBuf>,
}
