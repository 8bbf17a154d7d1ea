//! Arguments that describe a store for backups.

use std::path::PathBuf;

use clap::Args;

use super::values::seconds;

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
    /// Keep every backup at least this long, whatever a deployment's `keep`; a new store has 7d
    #[arg(long, value_name = "DURATION", value_parser = seconds)]
    pub(crate) min_age: Option<u64>,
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
