//! Arguments of `jaco volume`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::backup::BucketArgs;
use super::values::{InvalidArgument, seconds};
use super::waiting::WaitArgs;

#[derive(Debug, Subcommand)]
pub(crate) enum VolumeCommand {
    /// List the volumes on every node
    List {
        /// Show only volumes of this deployment
        deployment: Option<String>,
    },
    /// Show the backups and standby copies of volumes
    Status {
        /// Show only volumes of this deployment
        deployment: Option<String>,
    },
    /// Set the store for scheduled backups of volumes, and print its password
    Store(VolumeStoreArgs),
    /// Back up volumes to the store now, and test the backups
    Snapshot {
        /// <deployment>, or <deployment>/<volume>
        target: String,
        /// Return as soon as the backup has begun; `jaco volume status` shows its end
        #[arg(long)]
        no_wait: bool,
    },
    /// List the backups of a deployment in the store
    Snapshots {
        /// Name of the deployment, which need not exist in this cluster
        deployment: String,
    },
    /// Move a volume and its services to another node, with a short stop at the end
    Move {
        /// <deployment>/<volume>
        #[arg(value_name = "VOLUME", value_parser = named)]
        name: (String, String),
        /// Node to move to (default: that of the standby copy, or the least busy one)
        #[arg(long, value_name = "NODE")]
        to: Option<String>,
        #[command(flatten)]
        waiting: WaitArgs,
    },
    /// Continue from the standby copy of a volume whose node is lost
    Promote {
        /// <deployment>/<volume>
        #[arg(value_name = "VOLUME", value_parser = named)]
        name: (String, String),
        /// Do not ask for confirmation on a terminal
        #[arg(short, long)]
        yes: bool,
        #[command(flatten)]
        waiting: WaitArgs,
    },
    /// Abandon the move, promotion or restore of a volume
    Cancel {
        /// <deployment>/<volume>
        #[arg(value_name = "VOLUME", value_parser = named)]
        name: (String, String),
    },
    /// Continue a lost or outdated volume with the data that a node has
    Adopt {
        #[command(flatten)]
        volume: VolumeName,
        /// Do not ask for confirmation
        #[arg(short, long)]
        yes: bool,
        #[command(flatten)]
        waiting: WaitArgs,
    },
    /// Forget which node has a path of the host or an external volume, after you have moved it
    Forget {
        /// <deployment>/<path or external volume>, such as shop//srv/db
        #[arg(value_name = "VOLUME", value_parser = named)]
        name: (String, String),
    },
    /// Save a volume to a compressed tar archive
    Backup {
        #[command(flatten)]
        volume: VolumeName,
        /// File to write, or - for standard output
        file: PathBuf,
        /// Do not pause the containers that use the volume
        #[arg(long)]
        live: bool,
        /// Encrypt the archive with the cluster's state key
        #[arg(long)]
        sealed: bool,
    },
    /// Restore an archive into a new or empty volume, or replace a volume with a backup from the
    /// store
    Restore {
        #[command(flatten)]
        volume: VolumeName,
        /// Tar archive, or - for standard input
        #[arg(required_unless_present_any = ["snapshot", "at"], conflicts_with = "RestoreRisks")]
        file: Option<PathBuf>,
        /// File with the state key that encrypted the archive, if it differs from the current key
        #[arg(long, value_name = "FILE", requires = "file")]
        state_key: Option<PathBuf>,
        /// Snapshot in the store: `latest`, or an ID from `jaco volume snapshots`
        #[arg(long, value_name = "ID", conflicts_with_all = ["file", "at"])]
        #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
        snapshot: Option<String>,
        /// Use the newest backup in the store from this time or earlier, such as "yesterday 14:30"
        #[arg(long, value_name = "TIME", conflicts_with = "file")]
        at: Option<String>,
        #[command(flatten)]
        risks: RestoreRisks,
        /// Do not ask for confirmation on a terminal
        #[arg(short, long)]
        yes: bool,
        #[command(flatten)]
        waiting: WaitArgs,
    },
    /// Restore a deployment from the store, with its files, secrets and volumes
    RestoreDeployment {
        /// Name of the deployment
        deployment: String,
        /// Use the newest backups from this time or earlier (default: the newest)
        #[arg(long, value_name = "TIME")]
        at: Option<String>,
        #[command(flatten)]
        risks: RestoreRisks,
        /// Do not ask for confirmation on a terminal
        #[arg(short, long)]
        yes: bool,
        #[command(flatten)]
        waiting: WaitArgs,
    },
    /// Copy a local directory into a new or empty volume
    Import {
        #[command(flatten)]
        volume: VolumeName,
        /// Directory to copy
        directory: PathBuf,
    },
    /// Delete a volume and its data
    Remove {
        #[command(flatten)]
        volume: VolumeName,
        /// Do not ask for confirmation on a terminal
        #[arg(short, long)]
        yes: bool,
    },
}

/// The safeguards that a restore from the store can do without.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct RestoreRisks {
    /// Do not save the current data as a snapshot first, as when the store is full or read-only
    #[arg(long)]
    pub(crate) no_save: bool,
    /// Delete the current data before the backup is unpacked, if the disk has no room for both
    #[arg(long)]
    pub(crate) overwrite: bool,
}

#[derive(Debug, Args)]
pub(crate) struct VolumeStoreArgs {
    /// s3://<bucket>/<folder>, or a directory that is mounted on every node
    pub(crate) destination: String,
    #[command(flatten)]
    pub(crate) bucket: BucketArgs,
    /// File with the password of the backups that the store has already
    #[arg(long, value_name = "FILE")]
    pub(crate) password_file: Option<PathBuf>,
    /// Write the password to this new file instead of printing it
    #[arg(long, value_name = "FILE")]
    pub(crate) save_password: Option<PathBuf>,
    /// Start an empty store with a new password
    #[arg(long, conflicts_with = "password_file")]
    pub(crate) new: bool,
    /// Write nothing to the store, for restores with a key that can only read
    #[arg(long, conflicts_with_all = ["new", "min_age"])]
    pub(crate) read_only: bool,
    /// Keep every backup at least this long, regardless of a deployment's `keep`, such as 7d
    #[arg(long, value_name = "DURATION", value_parser = seconds)]
    pub(crate) min_age: Option<u64>,
}

/// A volume name, with a node if the name is ambiguous.
#[derive(Clone, Debug, Args)]
pub(crate) struct VolumeName {
    /// <deployment>/<volume>, or <deployment>/<path> for a relative bind mount
    #[arg(value_name = "VOLUME", value_parser = named)]
    pub(crate) name: (String, String),
    /// Node that holds the volume, if several nodes have a volume with this name
    #[arg(long)]
    pub(crate) node: Option<String>,
}

fn named(text: &str) -> Result<(String, String), InvalidArgument> {
    match text.split_once('/') {
        Some((deployment, volume)) if !deployment.is_empty() && !volume.is_empty() => {
            Ok((deployment.to_owned(), volume.to_owned()))
        }
        _ => Err(InvalidArgument::Volume(text.to_owned())),
    }
}
