//! Everything that a daemon needs from its surroundings, in the order in which it needs it.
//!
//! | when | what |
//! |---|---|
//! | from the start | [`DaemonPorts`]: clock, randomness, tasks, files, the host, cryptography |
//! | once it has an identity | [`StoragePorts`]: the log, blobs and the other members |
//! | once its storage is open | [`NodePorts`]: containers, volumes, network, ingress, health |
//!
//! Each stage opens the next. Most of the traits are those of [`jaco_core::ports`].

#![allow(clippy::redundant_field_names)] // in the code that `derive(new)` generates

mod backups;
mod cryptography;
pub(crate) mod executor;
pub(crate) mod file_system;
mod host;
mod member;
mod node;

use std::sync::Arc;

use derive_new::new;
use jaco_core::ports::floating_address::FloatingAddress;
use jaco_core::ports::git::GitClient;
use jaco_core::ports::{Clock, DataDisk, Ids};

pub use backups::{BackupError, BackupMedia};
pub use cryptography::{Cryptography, DecryptedArchive, OwnerCheck};
pub use executor::{Executor, TokioExecutor};
pub use file_system::{FileOwnership, FileSystem, HostFileSystem};
pub use host::{Compute, LocalHost};
pub use member::{
    BlobStores, ExposedServer, MemberAdapters, MemberApis, MemberServer, StoragePorts,
};
pub use node::{
    ContainerPorts, HealthPorts, IngressPorts, NetworkPorts, NodeAdapters, NodePorts, Tracer,
    VolumePorts,
};

/// The ports that a daemon starts with.
#[derive(Clone, new)]
#[non_exhaustive]
pub struct DaemonPorts {
    pub clock: Arc<dyn Clock>,
    pub ids: Arc<dyn Ids>,
    pub host: Arc<dyn LocalHost>,
    /// The disk of the data directory.
    pub disk: Arc<dyn DataDisk>,
    pub compute: Arc<dyn Compute>,
    pub crypto: Arc<dyn Cryptography>,
    pub member: Arc<dyn MemberAdapters>,
    /// By default, the current tokio runtime.
    #[new(value = "Arc::new(TokioExecutor)")]
    pub executor: Arc<dyn Executor>,
    /// By default, the files of the host.
    #[new(value = "Arc::new(HostFileSystem)")]
    pub files: Arc<dyn FileSystem>,
    /// The addresses that this node offers to hold.
    #[new(default)]
    pub floating: Vec<Arc<dyn FloatingAddress>>,
    /// Without it, the daemon follows no git sources.
    #[new(default)]
    pub git: Option<Arc<dyn GitClient>>,
    /// Without it, the domain of `jaco api expose` has no upstream on this node.
    #[new(default)]
    pub exposed: Option<Arc<dyn ExposedServer>>,
}
