//! The ports of a cluster member: its storage, and its connections to the other members.

use std::io;
use std::net::{SocketAddr, SocketAddrV4};
use std::sync::Arc;

use async_trait::async_trait;
use derive_new::new;
use jaco_core::cluster::ClusterState;
use jaco_core::cluster::node_findings::NodeFinding;
use jaco_core::error::Error;
use jaco_core::id::NodeName;
use jaco_core::ports::control_plane::{Admission, AdmissionRequest};
use jaco_core::ports::node_api::Dial;
use jaco_core::ports::{
    BlobStore, ConsensusError, ControlPlane, Keyring, MemberLog, NodeApi, NodePki, NodeStorage,
};

use super::backups::BackupMedia;
use super::node::NodeAdapters;
use crate::identity::Identity;
use crate::supervisor::Supervisor;

/// The factory for the ports of a member.
#[async_trait]
pub trait MemberAdapters: Send + Sync + 'static {
    /// Presents a join token to the member at `peer`, whose CA must have the key hash `ca_hash`.
    async fn present_join_token(
        &self,
        peer: &str,
        ca_hash: &str,
        request: AdmissionRequest,
    ) -> Result<Admission, Error>;

    /// Opens or creates the log and the other storage.
    async fn open(
        &self,
        identity: &Identity,
        keyring: Arc<dyn Keyring>,
    ) -> anyhow::Result<StoragePorts>;

    /// Reads the last saved state. A member with a full disk calls this instead of [`Self::open`].
    async fn saved_state(&self, keyring: Arc<dyn Keyring>) -> anyhow::Result<ClusterState>;

    /// Opens the blobs that belong to the saved state.
    fn saved_blobs(&self, keyring: Arc<dyn Keyring>) -> io::Result<Arc<dyn BlobStore>>;

    /// Returns the adapters with which a node serves its saved state.
    fn without_log(
        &self,
        identity: &Identity,
        keyring: Arc<dyn Keyring>,
    ) -> anyhow::Result<Arc<dyn NodeAdapters>>;

    /// Offers a report to the other members of a saved state. Returns true if the leader has
    /// committed it. By default, no member is reached.
    async fn report_without_log(&self, _: &Identity, _: &ClusterState, _: NodeFinding) -> bool {
        false
    }
}

/// The ports of a member whose log is open.
#[derive(new)]
#[non_exhaustive]
pub struct StoragePorts {
    pub log: Arc<dyn MemberLog>,
    pub pki: Arc<dyn NodePki>,
    pub blobs: BlobStores,
    pub backups: Arc<dyn BackupMedia>,
    /// Connects to the storage of another member.
    pub dial: Dial<dyn NodeStorage>,
    pub server: Arc<dyn MemberServer>,
    pub node: Arc<dyn NodeAdapters>,
}

/// The stores in a member's data directory.
#[derive(new)]
#[non_exhaustive]
pub struct BlobStores {
    /// The configs, secrets and files of deployments.
    pub files: Arc<dyn BlobStore>,
    /// The parts of images that clients have pushed.
    pub uploads: Arc<dyn BlobStore>,
    /// The segments of the log archive.
    pub container_logs: Arc<dyn BlobStore>,
}

/// The side of a member that other members and remote clients reach.
#[async_trait]
pub trait MemberServer: Send + Sync + 'static {
    /// Starts a consensus group with this node as its only member.
    async fn initialize(&self, node: &NodeName, address: &str) -> Result<(), ConsensusError>;

    /// Starts the listeners with [`Supervisor::spawn_forever`].
    async fn serve(&self, supervisor: &Arc<Supervisor>, apis: MemberApis) -> anyhow::Result<()>;
}

/// The server to which the ingress forwards the requests for the domain of `jaco api expose`.
pub trait ExposedServer: Send + Sync + 'static {
    /// Starts to listen, and returns the address. The ingress sends `secret` with each request.
    fn serve(
        &self,
        supervisor: &Arc<Supervisor>,
        control_plane: Arc<dyn ControlPlane>,
        secret: String,
    ) -> io::Result<SocketAddrV4>;
}

/// The interfaces that a member serves, and their listen addresses.
#[non_exhaustive]
pub struct MemberApis {
    /// The address for `control_plane`.
    pub api_address: SocketAddr,
    /// The address for consensus, `node` and `storage`.
    pub cluster_address: SocketAddr,
    pub control_plane: Arc<dyn ControlPlane>,
    pub node: Arc<dyn NodeApi>,
    pub storage: Arc<dyn NodeStorage>,
}
