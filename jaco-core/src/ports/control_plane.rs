//! The operations behind the API. The API server calls this port; the daemon implements it.
//!
//! One trait per subject: a new call changes one of them, and one file that implements it.
//! Operations that only combine these calls are in [`crate::use_cases`].

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use async_trait::async_trait;

use super::RuntimeError;
use super::consensus::ConsensusStatus;
use super::container_exec::{ExecInputs, ExecOutputs, ExecRequest};
use super::container_logs::{LogLines, LogOptions};
use super::container_runtime::Archive;
use crate::access::Caller;
use crate::cluster::backup::schedule::BackupPlan;
use crate::cluster::incidents::ReceiverKind;
use crate::cluster::{ClusterState, Command, Outcome};
use crate::error::Error;
use crate::id::{DeploymentName, NodeName, ReceiverName, ReplicaId, ServiceName};
use crate::images::push::{Part, PushedImage};
use crate::images::registries::RegistryName;
use crate::manifest::Bundle;
use crate::manifest::spec::{DeploymentSpec, FileKind};
use crate::secret::Secret;
use crate::time::Timestamp;
use crate::view::changes::AppliedRevision;
use crate::view::check::NetworkCheck;
use crate::view::image::{ImageList, ImagePush};
use crate::view::receiver::ReceiverTests;
use crate::view::volume::{VolumeList, VolumeRow};
use crate::volumes::Wanted;

/// A daemon, as the API server sees it. Until the daemon is a member, every method that can fail
/// returns `cluster_uninitialized`, except [`ClusterCalls::form`] and [`ClusterCalls::join`].
pub trait ControlPlane:
    StateCalls + ClusterCalls + DeploymentCalls + VolumeCalls + NotifyCalls
{
}

impl<T> ControlPlane for T where
    T: StateCalls + ClusterCalls + DeploymentCalls + VolumeCalls + NotifyCalls
{
}

/// Reads the state, contents and logs.
#[async_trait]
pub trait StateCalls: Send + Sync + 'static {
    /// This daemon's hostname.
    fn node(&self) -> NodeName;

    /// The state: the local copy, or one that has everything committed before the call.
    async fn state(&self, consistent: bool) -> Result<Arc<ClusterState>, Error>;

    /// What this daemon knows about the raft group; empty until it is a member.
    fn consensus(&self) -> ConsensusStatus;

    /// The nodes that this one cannot connect to now.
    async fn unreachable_nodes(&self) -> BTreeSet<NodeName> {
        BTreeSet::new()
    }

    /// Waits until the state is newer than `index`.
    async fn changed_after(&self, index: u64);

    /// The bytes of these contents, without those that this node lacks.
    async fn contents(&self, hashes: BTreeSet<String>) -> BTreeMap<String, Vec<u8>>;

    /// Runs a command in a replica's container, wherever that is.
    async fn exec(
        &self,
        replica: &ReplicaId,
        request: &ExecRequest,
        input: Box<dyn ExecInputs>,
    ) -> Result<Box<dyn ExecOutputs>, RuntimeError>;

    /// The log of one replica, wherever it runs.
    async fn logs(
        &self,
        replica: &ReplicaId,
        options: &LogOptions,
    ) -> Result<Box<dyn LogLines>, RuntimeError>;
}

/// Creates the cluster and manages its nodes.
#[async_trait]
pub trait ClusterCalls: Send + Sync + 'static {
    /// Creates a cluster with this node as its only member.
    async fn form(&self, name: String) -> Result<Formed, Error>;

    /// Makes this daemon a member of the cluster that issued the join token.
    async fn join(&self, request: JoinRequest) -> Result<(), Error>;

    /// Admits another host: checks its token and signs its certificate.
    async fn admit(&self, request: AdmissionRequest) -> Result<Admission, Error>;

    /// Issues a join token, which is shown only once.
    async fn invite(
        &self,
        caller: &Caller,
        invitation: JoinTokenRequest,
    ) -> Result<IssuedJoinToken, Error>;

    /// The images on every node. With `prune`, removes at once what would be removed later, and
    /// lists only that.
    async fn images(&self, prune: bool) -> Result<ImageList, Error>;

    /// Has a registry check a user's password, and stores it for all nodes.
    async fn log_in_to_registry(
        &self,
        caller: &Caller,
        registry: RegistryName,
        username: String,
        password: Secret,
    ) -> Result<(), Error>;

    /// The whole state and the contents that it names, sealed, as an archive.
    async fn back_up(&self, caller: &Caller) -> Result<Box<dyn Archive>, Error>;

    /// Tries out where backups are to go, and stores the schedule once one can be kept there. The
    /// plan gets the secret key, which a store needs, sealed.
    async fn schedule_backups(
        &self,
        caller: &Caller,
        plan: BackupPlan,
        secret_key: Secret,
    ) -> Result<(), Error>;

    /// Has every node check its network. A node that does not respond gets a failed row.
    async fn check_network(&self) -> Result<NetworkCheck, Error>;
}

/// Changes the state, mostly deployments.
#[async_trait]
pub trait DeploymentCalls: Send + Sync + 'static {
    /// Commits a command and returns its outcome.
    async fn write(&self, caller: &Caller, command: Command) -> Result<Outcome, Error>;

    /// Starts a one-off container of a service and attaches to it. It is removed once the output
    /// is dropped.
    async fn run(
        &self,
        caller: &Caller,
        of: (DeploymentName, ServiceName),
        request: &ExecRequest,
        input: Box<dyn ExecInputs>,
    ) -> Result<Box<dyn ExecOutputs>, Error>;

    /// Which of these contents the caller must send before it can apply the deployment: those that
    /// this node lacks, and those that belong to others.
    async fn missing(
        &self,
        caller: &Caller,
        deployment: &DeploymentName,
        hashes: BTreeSet<String>,
    ) -> Result<BTreeSet<String>, Error>;

    /// Stores a content for later applies of the same caller.
    async fn send(&self, caller: &Caller, bytes: Vec<u8>) -> Result<(), Error>;

    /// Sets a secret or config of the cluster.
    async fn set_file(
        &self,
        caller: &Caller,
        kind: FileKind,
        name: String,
        bytes: Vec<u8>,
    ) -> Result<(), Error>;

    /// Checks manifests and, unless it is a dry run, commits them.
    async fn deploy(
        &self,
        caller: &Caller,
        bundle: Bundle,
        options: DeployOptions,
    ) -> Result<AppliedRevision, Error>;

    /// The hashes of the parts of images that this node has from earlier pushes.
    async fn uploaded(&self) -> Result<BTreeSet<String>, Error>;

    /// Gives an image to the nodes that lack it.
    async fn push_image(
        &self,
        image: PushedImage,
        parts: Box<dyn Parts>,
    ) -> Result<ImagePush, Error>;

    /// Pins each image of a deployment to the digest that an apply would choose, and returns
    /// notices for the operator. Asks registries only if the caller may deploy.
    async fn pin_images(
        &self,
        caller: &Caller,
        state: &ClusterState,
        spec: &mut DeploymentSpec,
        pull: bool,
    ) -> Vec<String>;
}

/// Copies, fills and removes volumes, on the nodes that have them.
#[async_trait]
pub trait VolumeCalls: Send + Sync + 'static {
    /// The volumes on every node.
    async fn volumes(&self) -> Result<VolumeList, Error>;

    /// Everything in a volume.
    async fn read_volume(
        &self,
        caller: &Caller,
        wanted: &Wanted,
        options: BackupOptions,
    ) -> Result<Box<dyn Archive>, Error>;

    /// Fills a new or an empty volume that no replica uses. The archive may be sealed.
    async fn fill_volume(
        &self,
        caller: &Caller,
        wanted: &Wanted,
        archive: Box<dyn Archive>,
    ) -> Result<VolumeRow, Error>;

    /// Removes a volume that no replica uses, with all that is in it.
    async fn remove_volume(&self, caller: &Caller, wanted: &Wanted) -> Result<VolumeRow, Error>;
}

/// Reaches those who are told of incidents.
#[async_trait]
pub trait NotifyCalls: Send + Sync + 'static {
    /// Sends a test message, and stores the address once that was taken.
    async fn add_receiver(
        &self,
        caller: &Caller,
        name: ReceiverName,
        kind: ReceiverKind,
        address: Secret,
    ) -> Result<(), Error>;

    /// Sends a test message to one receiver, or to all.
    async fn test_receivers(&self, name: Option<ReceiverName>) -> Result<ReceiverTests, Error>;
}

/// How a volume is copied.
#[derive(Clone, Copy, Debug, Default)]
pub struct BackupOptions {
    /// The containers that mount it are not paused meanwhile.
    pub live: bool,
    /// Compressed, and sealed with the state key.
    pub sealed: bool,
}

/// The archive of an image on its way, without what the daemon has of it.
#[async_trait]
pub trait Parts: Send + 'static {
    /// The next part; `None` at the end, and why when it breaks off.
    async fn next(&mut self) -> Option<Result<Part, String>>;
}

/// Options of a deployment.
#[derive(Clone, Copy, Debug, Default)]
pub struct DeployOptions {
    /// Commits nothing.
    pub dry_run: bool,
    /// Resolves the tags of images again.
    pub pull: bool,
}

/// A cluster that was just formed. Shown once.
#[derive(Clone, Debug)]
pub struct Formed {
    pub cluster_id: String,
    pub token: Secret,
    pub state_key_path: String,
}

/// How to join.
#[derive(Clone, Debug)]
pub struct JoinRequest {
    /// `host:port` of a member's API.
    pub peer: String,
    pub token: Secret,
    /// PEM; pins the CA in place of the token's hash.
    pub ca_cert: Option<String>,
}

/// What a host sends to be admitted.
#[derive(Clone, Debug)]
pub struct AdmissionRequest {
    /// The host's address; absent if the request did not come over the network.
    pub from: Option<IpAddr>,
    pub secret: Secret,
    pub hostname: NodeName,
    pub csr: String,
    pub api_address: String,
    pub cluster_address: String,
    /// Of its JACO; empty from one that did not say yet.
    pub version: String,
}

/// What an admitted host receives.
#[derive(Clone)]
pub struct Admission {
    pub cluster_id: String,
    pub member: u64,
    /// Its certificate, then the CA's; PEM.
    pub chain: String,
    pub state_key: Vec<u8>,
}

/// A join token as asked for.
#[derive(Clone, Debug)]
pub struct JoinTokenRequest {
    pub node: Option<NodeName>,
    pub sans: Vec<String>,
    pub ttl: std::time::Duration,
}

/// A join token as given.
#[derive(Clone, Debug)]
pub struct IssuedJoinToken {
    pub token: Secret,
    /// `host:port` of this node's API.
    pub peer: String,
    pub expires_at: Timestamp,
}
