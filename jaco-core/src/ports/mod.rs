//! The core's interfaces to the outside world, defined in terms of core types only.
//!
//! The traits are object-safe and used as `Arc<dyn Port>`. The contract suites that every
//! implementation must pass are in `jaco-testkit/src/contract`.

pub mod backup_store;
pub mod blob_store;
pub mod bridge_networks;
pub mod certificate_authority;
pub mod clock;
pub mod consensus;
pub mod container_exec;
pub mod container_logs;
pub mod container_runtime;
pub mod control_plane;
pub mod dns_provider;
pub mod dns_responder;
mod file_calls;
pub mod firewall;
pub mod floating_address;
pub mod git;
pub mod host_lookup;
pub mod host_network;
pub mod identity_provider;
pub mod ingress_proxy;
pub mod log_archive;
pub mod mailer;
pub mod mesh;
pub mod meter;
pub mod node_api;
pub mod node_pki;
pub mod probe;
pub mod sealer;
pub mod self_check;
pub mod system_probe;
pub mod volume_copies;
pub mod volume_guard;
pub mod volume_store;
pub mod volume_worker;
pub mod web_probe;
pub mod webhook;

pub use backup_store::BackupStoreError;
pub use blob_store::{BlobStore, DataDisk};
pub use bridge_networks::BridgeNetworks;
pub use certificate_authority::CertificateAuthority;
pub use clock::Clock;
pub use consensus::{Consensus, ConsensusError, MemberLog};
pub use container_exec::ContainerExec;
pub use container_logs::ContainerLogs;
pub use container_runtime::{ContainerRuntime, RuntimeError};
pub use control_plane::ControlPlane;
pub use dns_provider::{DnsProvider, DnsProviderError};
pub use dns_responder::DnsResponder;
pub use firewall::Firewall;
pub use host_lookup::HostLookup;
pub use host_network::{HostError, HostNetwork};
pub use ingress_proxy::IngressProxy;
pub use log_archive::LogArchive;
pub use mailer::Mailer;
pub use mesh::Mesh;
pub use meter::{Measured, Meter};
pub use node_api::{NodeApi, NodeError, NodeStorage};
pub use node_pki::{NodePki, PkiError};
pub use probe::Probe;
pub use project_files::{FileError, ListedFile, ProjectFiles};
pub use sealer::{Keyring, SealError, Sealer};
pub use self_check::SelfCheck;
pub use system_probe::SystemProbe;
pub use volume_store::VolumeStore;
pub use web_probe::WebProbe;
pub use webhook::Webhook;

pub use crate::manifest::project_files;
pub use crate::random::Ids;
