//! Arguments of `jaco volume`.

use std::path::PathBuf;

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use jaco_client::project;

use super::values::InvalidArgument;
use super::waiting::WaitArgs;

#[derive(Debug, Subcommand)]
pub(crate) enum VolumeCommand {
    /// List the volumes on every node
    List {
        /// Show only volumes of this deployment
        deployment: Option<String>,
    },
    /// Show the node, the copies and any move of each volume
    Status {
        /// Show only volumes of this deployment
        deployment: Option<String>,
    },
    /// Move a volume and its services to another node, with a short stop at the end
    Move {
        /// <deployment>/<volume>, or <volume> next to jaco.yaml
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
        /// <deployment>/<volume>, or <volume> next to jaco.yaml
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
        /// <deployment>/<volume>, or <volume> next to jaco.yaml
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
    /// Copy a local directory, or an archive of `jaco backup export`, into a new or empty volume
    Import {
        #[command(flatten)]
        volume: VolumeName,
        /// Directory, tar archive, or - for an archive on standard input
        path: PathBuf,
        /// File with the state key that encrypted the archive, if it differs from the current key
        #[arg(long, value_name = "FILE")]
        state_key: Option<PathBuf>,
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

#[derive(Debug, Args)]
pub(crate) struct CreateBackupArgs {
    /// <deployment>, <deployment>/<volume>, or <volume> next to jaco.yaml (default: the deployment
    /// of ./jaco.yaml)
    #[arg(value_name = "VOLUME")]
    pub(crate) target: Option<String>,
    /// Return as soon as the backup has begun; `jaco backup status` shows its end
    #[arg(long)]
    pub(crate) no_wait: bool,
}

#[derive(Debug, Args)]
pub(crate) struct ExportVolumeArgs {
    #[command(flatten)]
    pub(crate) volume: VolumeName,
    /// File to write, or - for standard output
    pub(crate) file: PathBuf,
    #[command(flatten)]
    pub(crate) backup: BackupChoice,
    /// Read the files while they change, without a snapshot or a pause
    #[arg(long, conflicts_with_all = ["snapshot", "at"])]
    pub(crate) live: bool,
    /// Encrypt the archive with the cluster's state key
    #[arg(long)]
    pub(crate) sealed: bool,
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

/// A volume name, with a node if the name is ambiguous.
#[derive(Clone, Debug, Args)]
pub(crate) struct VolumeName {
    /// <deployment>/<volume>, <volume> next to jaco.yaml, or <deployment>/<path> for a relative
    /// bind mount
    #[arg(value_name = "VOLUME", value_parser = named)]
    pub(crate) name: (String, String),
    /// Node that holds the volume, if several nodes have a volume with this name
    #[arg(long)]
    pub(crate) node: Option<String>,
}

/// Splits a volume's name. An empty deployment stands for that of the current folder.
fn named(text: &str) -> Result<(String, String), InvalidArgument> {
    match text.split_once('/') {
        Some((deployment, volume)) if !deployment.is_empty() && !volume.is_empty() => {
            Ok((deployment.to_owned(), volume.to_owned()))
        }
        None if !text.is_empty() && project::local_deployment().is_some() => {
            Ok((String::new(), text.to_owned()))
        }
        _ => Err(InvalidArgument::Volume(text.to_owned())),
    }
}

/// The backup that a command reads.
#[derive(Clone, Debug, Args)]
pub(crate) struct BackupChoice {
    /// Use the backup with this ID from `jaco backup list`, or `latest`
    #[arg(long, value_name = "ID", conflicts_with = "at")]
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    pub(crate) snapshot: Option<String>,
    /// Use the data of this time or the last backup before, such as 1h or "yesterday 14:30"
    #[arg(long, value_name = "TIME", value_parser = NonEmptyStringValueParser::new())]
    pub(crate) at: Option<String>,
}

impl BackupChoice {
    pub(crate) fn is_given(&self) -> bool {
        self.snapshot.is_some() || self.at.is_some()
    }
}
