//! `jaco volume`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::values::InvalidArgument;

#[derive(Debug, Subcommand)]
pub(in crate::cli) enum VolumeCommand {
    /// List the volumes on every node
    List {
        /// Only those of this deployment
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
    /// Fill a new or empty volume from an archive
    Restore {
        #[command(flatten)]
        volume: VolumeName,
        /// Tar archive, or - for standard input
        file: PathBuf,
        /// File with the state key that the archive was sealed with, if it is not the present one
        #[arg(long, value_name = "FILE")]
        state_key: Option<PathBuf>,
    },
    /// Fill a new or empty volume with the files of a local directory
    Import {
        #[command(flatten)]
        volume: VolumeName,
        /// Directory
        directory: PathBuf,
    },
    /// Delete a volume and its data
    Remove {
        #[command(flatten)]
        volume: VolumeName,
    },
}

/// A volume, and its node where that is not clear.
#[derive(Clone, Debug, Args)]
pub(in crate::cli) struct VolumeName {
    /// <deployment>/<volume>, or <deployment>/<path> for a relative bind mount
    #[arg(value_name = "VOLUME", value_parser = named)]
    pub(in crate::cli) name: (String, String),
    /// Node, if several nodes have a volume of this name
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
