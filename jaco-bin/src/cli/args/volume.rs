//! Arguments of `jaco volume`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::values::InvalidArgument;

#[derive(Debug, Subcommand)]
pub(in crate::cli) enum VolumeCommand {
    /// List the volumes on every node
    List {
        /// Show only volumes of this deployment
        deployment: Option<String>,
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
    /// Restore an archive into a new or empty volume
    Restore {
        #[command(flatten)]
        volume: VolumeName,
        /// Tar archive, or - for standard input
        file: PathBuf,
        /// File with the state key that encrypted the archive, if it differs from the current key
        #[arg(long, value_name = "FILE")]
        state_key: Option<PathBuf>,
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

/// A volume name, with a node if the name is ambiguous.
#[derive(Clone, Debug, Args)]
pub(in crate::cli) struct VolumeName {
    /// <deployment>/<volume>, or <deployment>/<path> for a relative bind mount
    #[arg(value_name = "VOLUME", value_parser = named)]
    pub(in crate::cli) name: (String, String),
    /// Node that holds the volume, if several nodes have a volume with this name
    #[arg(long)]
    pub(in crate::cli) node: Option<String>,
}

fn named(text: &str) -> Result<(String, String), InvalidArgument> {
    match text.split_once('/') {
        Some((deployment, volume)) if !deployment.is_empty() && !volume.is_empty() => {
            Ok((deployment.to_owned(), volume.to_owned()))
        }
        _ => Err(InvalidArgument::Volume(text.to_owned())),
    }
}
