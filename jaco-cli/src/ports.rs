//! The work that commands leave to the program, because it needs an adapter or the daemon's code.

use std::path::{Path, PathBuf};

use async_trait::async_trait;
use jaco_core::cluster::backup::BackupMeta;
use jaco_core::error::{Error, Report};
use jaco_core::id::NodeName;
use jaco_core::members::recover::Recovery;
use jaco_core::migration::GoHost;
use jaco_core::ports::container_runtime::Archive;

/// A function that fails if an archive could not be decrypted so far.
pub type CheckDecryption = Box<dyn FnOnce() -> Result<(), Error>>;

/// Downloads, signatures and encryption.
#[async_trait(?Send)]
pub trait CliPorts: Sync {
    /// Downloads a file of at most `max_bytes`.
    async fn fetch(&self, url: &str, max_bytes: usize) -> anyhow::Result<Vec<u8>>;

    /// Verifies a minisign signature.
    fn verify(&self, key: &str, bytes: &[u8], signature: &[u8]) -> anyhow::Result<()>;

    /// Returns true if an archive that starts with these bytes is encrypted.
    fn is_sealed(&self, start: &[u8]) -> bool;

    /// Decrypts an archive with any of `state_keys`, which is not empty.
    fn open_archive(
        &self,
        state_keys: &[[u8; 32]],
        archive: Box<dyn Archive>,
    ) -> (Box<dyn Archive>, CheckDecryption);

    /// Returns the program that has the helper of `volume_worker::tree_stream`. Without one,
    /// imports are tar archives.
    fn folder_sender(&self) -> Option<PathBuf> {
        None
    }

    /// Returns access to the files of this host's daemon.
    #[cfg(target_os = "linux")]
    fn daemon(&self) -> &dyn InstalledDaemon;
}

/// The configuration and the data directory of the daemon on this host.
#[async_trait(?Send)]
pub trait InstalledDaemon {
    /// Returns the arguments of `jacod`, for its manual page.
    fn command(&self) -> clap::Command;

    /// Returns the facts that a migration from the Go version needs, and the violations in
    /// `jacod.yaml`.
    fn examine(&self, config: Option<&Path>) -> (GoHost, Report);

    /// Removes all other members of a stopped daemon's cluster if `confirm` accepts the effects.
    /// Returns them with the new last index.
    async fn recover(
        &self,
        config: Option<&Path>,
        confirm: for<'a> fn(&'a Recovery) -> Result<(), Error>,
    ) -> Result<(Recovery, u64), Error>;

    /// Restores the cluster in a backup, with this host as its only member.
    async fn restore(&self, wanted: &Restore<'_>) -> Result<Restored, Error>;
}

/// The options of a restore.
pub struct Restore<'a> {
    /// Path of the backup archive.
    pub input: &'a Path,
    /// Path of the cluster's state key, if it is not at the daemon's configured path.
    pub state_key: Option<&'a Path>,
    /// The hostname that this host must have.
    pub name: Option<&'a str>,
    /// The daemon's configuration file.
    pub config: Option<&'a Path>,
    /// True to revoke all tokens in the backup.
    pub revoke_tokens: bool,
}

/// The result of a restore.
pub struct Restored {
    /// The metadata of the backup.
    pub backup: BackupMeta,
    /// This host, which is now the only member.
    pub node: NodeName,
    /// Number of restored deployments.
    pub deployments: usize,
    /// The former members, with the `host:port` of their API.
    pub former: Vec<(NodeName, String)>,
    /// Names of the tokens that are valid after the restore.
    pub tokens: Vec<String>,
}
