//! The operations behind the API. The API server calls this port, and the daemon implements it.
//!
//! There is one trait per subject, so a new call changes one trait and one implementing file.
//! Operations that only combine these calls are in [`crate::use_cases`].

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;

use super::consensus::ConsensusStatus;
use super::container_exec::{ExecInputs, ExecOutputs, ExecRequest};
use super::container_logs::{LogLines, LogOptions};
use super::container_runtime::{Archive, ImageEvents};
use super::{NodeApi, NodeError, RuntimeError};
use crate::access::Caller;
use crate::cluster::incidents::ReceiverKind;
use crate::cluster::one_off::OneOffRequest;
use crate::cluster::registry_logins::RegistryName;
use crate::cluster::sources::{GitSource, SourceApply};
use crate::cluster::{ClusterState, Command, Outcome};
use crate::deployments::view::changes::AppliedRevision;
use crate::deployments::view::source_commits::CommitPlan;
use crate::deployments::way_back::plan::RollbackPlan;
use crate::error::Error;
use crate::health::view::receiver::ReceiverTests;
use crate::health::view::usage_history::UsageHistory;
use crate::id::{DeploymentName, NodeName, ReceiverName, ReplicaId, ServiceName};
use crate::images::building::NodeBuild;
use crate::images::layers::{ImageOffer, LayerPush};
use crate::images::push::{Part, PushedImage};
use crate::images::view::image::{ImageList, ImagePush};
use crate::images::view::image_transfer::PushPlan;
use crate::manifest::Bundle;
use crate::manifest::spec::{DeploymentSpec, FileKind};
use crate::members::fork::ClusterFork;
use crate::network::view::check::NetworkCheck;
use crate::notice::Notice;
use crate::secret::Secret;
use crate::time::Timestamp;
use crate::use_cases::receipt::CertificateImported;
use crate::volumes::Wanted;
use crate::volumes::cluster_restore::RestoreOrder;
use crate::volumes::restores::RestoreRequest;
use crate::volumes::snapshots::SnapshotChoice;
use crate::volumes::store::{SnapshotHistory, StoreRequest};
use crate::volumes::view::recovery::{ClusterRestore, StoreListing};
use crate::volumes::view::volume::{VolumeList, VolumeRow};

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

/// Reads the state, blobs and logs.
#[async_trait]
pub trait StateCalls: Send + Sync + 'static {
    /// Returns this daemon's hostname.
    fn node(&self) -> NodeName;

    /// Returns the local copy of the state. If `consistent` is set, it includes everything
    /// committed before the call.
    async fn state(&self, consistent: bool) -> Result<Arc<ClusterState>, Error>;

    /// Returns this daemon's view of the raft group, which is empty until it is a member.
    fn consensus(&self) -> ConsensusStatus;

    /// Returns the fork that has stopped this node, if there is one.
    fn fork(&self) -> Option<ClusterFork>;

    /// Returns the nodes that this one currently cannot connect to.
    async fn unreachable_nodes(&self) -> BTreeSet<NodeName>;

    /// Waits until the state is newer than `index`.
    async fn changed_after(&self, index: u64);

    /// Returns the bytes of these blobs, omitting those that this node lacks.
    async fn contents(&self, hashes: BTreeSet<String>) -> BTreeMap<String, Vec<u8>>;

    /// Returns the bytes of a blob. A daemon that lacks it asks the other members.
    async fn fetch_blob(&self, hash: &str) -> Option<Vec<u8>>;

    /// Returns the usage of the last `range`, as this node has recorded it.
    async fn usage_history(&self, caller: &Caller, range: Duration) -> Result<UsageHistory, Error>;

    /// Runs a command in a replica's container on any node.
    async fn exec(
        &self,
        replica: &ReplicaId,
        request: &ExecRequest,
        input: Box<dyn ExecInputs>,
    ) -> Result<Box<dyn ExecOutputs>, RuntimeError>;

    /// Opens the log of a replica on any node.
    async fn logs(
        &self,
        replica: &ReplicaId,
        options: &LogOptions,
    ) -> Result<Box<dyn LogLines>, RuntimeError>;

    /// Returns the API of a node, which may be this one. It checks no rights.
    fn node_api(&self, node: &NodeName) -> Result<Arc<dyn NodeApi>, NodeError>;
}

/// Creates the cluster and manages its nodes.
#[async_trait]
pub trait ClusterCalls: Send + Sync + 'static {
    /// Creates a cluster with this node as its only member.
    async fn form(&self, name: String) -> Result<CreatedCluster, Error>;

    /// Joins this daemon to the cluster that issued the join token.
    async fn join(&self, request: JoinRequest) -> Result<(), Error>;

    /// Admits another host: checks its token and signs its certificate.
    async fn admit(&self, request: AdmissionRequest) -> Result<Admission, Error>;

    /// Issues a join token, which is shown only once.
    async fn invite(
        &self,
        caller: &Caller,
        invitation: JoinTokenRequest,
    ) -> Result<IssuedJoinToken, Error>;

    /// Lists the images on every node. With `prune`, immediately removes the unused ones and lists
    /// only those.
    async fn images(&self, prune: bool) -> Result<ImageList, Error>;

    /// Verifies a login with its registry, and stores it for all nodes.
    async fn log_in_to_registry(
        &self,
        caller: &Caller,
        registry: RegistryName,
        username: String,
        password: Secret,
    ) -> Result<(), Error>;

    /// Checks a PEM chain and its PEM key, and stores them for all nodes.
    async fn import_certificate(
        &self,
        caller: &Caller,
        chain: String,
        key: Secret,
    ) -> Result<CertificateImported, Error>;

    /// Returns an encrypted archive of the state and the blobs that it refers to.
    async fn back_up(&self, caller: &Caller) -> Result<Box<dyn Archive>, Error>;

    /// Runs the network checks on every node. A node that does not respond gets a failed row.
    async fn check_network(&self) -> Result<NetworkCheck, Error>;

    /// Begins to delete the state and the containers of a node that a fork has stopped.
    async fn leave_fork(&self) -> Result<(), Error>;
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
        request: OneOffRequest,
        input: Box<dyn ExecInputs>,
    ) -> Result<Box<dyn ExecOutputs>, Error>;

    /// Returns the blobs that the caller must upload before applying the deployment: missing ones,
    /// and ones that it has no right to reference.
    async fn missing(
        &self,
        caller: &Caller,
        deployment: &DeploymentName,
        hashes: BTreeSet<String>,
    ) -> Result<BTreeSet<String>, Error>;

    /// Stores an uploaded blob for later applies by the same caller.
    async fn send(&self, caller: &Caller, bytes: Vec<u8>) -> Result<(), Error>;

    /// Stores a blob on a majority of the members, and returns its hash.
    async fn store_blob(&self, caller: &Caller, bytes: Vec<u8>) -> Result<String, Error>;

    /// Sets a cluster secret or config.
    async fn set_file(
        &self,
        caller: &Caller,
        kind: FileKind,
        name: String,
        bytes: Vec<u8>,
    ) -> Result<(), Error>;

    /// Validates manifests and, unless this is a dry run, commits them.
    async fn deploy(
        &self,
        caller: &Caller,
        bundle: Bundle,
        options: DeployOptions,
    ) -> Result<AppliedRevision, Error>;

    /// Creates or updates the rehearsal `name`, with new files of its parent or the current ones.
    async fn rehearse(
        &self,
        caller: &Caller,
        name: DeploymentName,
        bundle: Option<Bundle>,
        pull: bool,
    ) -> Result<AppliedRevision, Error>;

    /// Checks that a branch can be read, and makes a deployment follow it.
    async fn add_source(
        &self,
        caller: &Caller,
        name: &DeploymentName,
        source: GitSource,
        credential: Option<Secret>,
    ) -> Result<(), Error>;

    /// Predicts the effect of a sync of a deployment's source.
    async fn plan_head(&self, caller: &Caller, name: &DeploymentName) -> Result<CommitPlan, Error>;

    /// Returns the hashes of the image chunks that this node has cached from earlier pushes.
    async fn uploaded(&self) -> Result<BTreeSet<String>, Error>;

    /// Sends an image to the nodes that lack it.
    async fn push_image(
        &self,
        image: PushedImage,
        parts: Box<dyn Parts>,
    ) -> Result<ImagePush, Error>;

    /// Returns the digest that each tag has in its registry, or the registry's error.
    async fn registry_digests(
        &self,
        images: BTreeSet<String>,
    ) -> Result<BTreeMap<String, Result<String, String>>, Error>;

    /// Returns the layers of an image that each node lacks.
    async fn plan_push(&self, caller: &Caller, offer: &ImageOffer) -> Result<PushPlan, Error>;

    /// Sends each node the layers that it lacks.
    async fn push_layers(
        &self,
        caller: &Caller,
        push: LayerPush,
        parts: Box<dyn Parts>,
        events: &dyn ImageEvents,
    ) -> Result<ImagePush, Error>;

    /// Builds an image on a node.
    async fn build_image(
        &self,
        caller: &Caller,
        build: &NodeBuild,
        context: Box<dyn Archive>,
        events: &dyn ImageEvents,
    ) -> Result<ImageOffer, Error>;

    /// Pins each image of a deployment to the digest that an apply would choose, and returns
    /// notices for the operator. Queries registries only if the caller is allowed to deploy.
    async fn pin_images(
        &self,
        caller: &Caller,
        state: &ClusterState,
        spec: &mut DeploymentSpec,
        pull: bool,
    ) -> Vec<Notice>;
}

/// Backs up, restores and removes volumes on the nodes that hold them.
#[async_trait]
pub trait VolumeCalls: Send + Sync + 'static {
    /// Lists the volumes on every node.
    async fn volumes(&self) -> Result<VolumeList, Error>;

    /// Returns the contents of a volume as an archive.
    async fn read_volume(
        &self,
        caller: &Caller,
        wanted: &Wanted,
        options: BackupOptions,
    ) -> Result<Box<dyn Archive>, Error>;

    /// Restores an archive into a new or empty volume that no replica uses. The archive can be
    /// encrypted.
    async fn fill_volume(
        &self,
        caller: &Caller,
        wanted: &Wanted,
        archive: Box<dyn Archive>,
    ) -> Result<VolumeRow, Error>;

    /// Works like [`Self::fill_volume`] for a volume that only the next revision will have.
    async fn prepare_volume(
        &self,
        caller: &Caller,
        wanted: &Wanted,
        archive: Box<dyn Archive>,
    ) -> Result<VolumeRow, Error>;

    /// Removes a volume that no replica uses, including its data.
    async fn remove_volume(&self, caller: &Caller, wanted: &Wanted) -> Result<VolumeRow, Error>;

    /// Sets the store for backups of volumes, and returns its password.
    async fn set_store(&self, caller: &Caller, request: StoreRequest) -> Result<Secret, Error>;

    /// Lists what a store holds, by default that of the cluster.
    async fn list_store(&self, store: Option<StoreRequest>) -> Result<StoreListing, Error>;

    /// Takes all deployments from a store, and begins to restore their volumes.
    async fn restore_cluster(
        &self,
        caller: &Caller,
        order: RestoreOrder,
    ) -> Result<ClusterRestore, Error>;

    /// Lists the snapshots of a deployment in the store, with the verdicts of their tests.
    async fn snapshot_history(&self, name: &DeploymentName) -> Result<SnapshotHistory, Error>;

    /// Lists the same, with the data that archived write-ahead logs recover for a choice.
    async fn restorable_history(
        &self,
        name: &DeploymentName,
        choice: &SnapshotChoice,
    ) -> Result<SnapshotHistory, Error>;

    /// Begins to restore a volume or a deployment from the store, and returns its plan.
    async fn restore_from_store(
        &self,
        caller: &Caller,
        request: &RestoreRequest,
    ) -> Result<RollbackPlan, Error>;
}

/// Adds and tests the receivers of incident notifications.
#[async_trait]
pub trait NotifyCalls: Send + Sync + 'static {
    /// Sends a test message, and stores the receiver if it is delivered.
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

/// Options for backing up a volume.
#[derive(Clone, Debug, Default)]
pub struct BackupOptions {
    /// The backup in the store to read instead of the volume.
    pub snapshot: Option<SnapshotChoice>,
    /// If true, the containers that mount the volume are not paused during the copy.
    pub live: bool,
    /// If true, the archive is compressed and encrypted with the state key.
    pub sealed: bool,
}

/// A streamed image archive in which chunks that the daemon has cached are sent by hash.
#[async_trait]
pub trait Parts: Send + 'static {
    /// Returns the next chunk, `None` at the end, or an error if the stream is interrupted.
    async fn next(&mut self) -> Option<Result<Part, String>>;
}

/// Options for applying a deployment.
#[derive(Clone, Debug, Default)]
pub struct DeployOptions {
    /// If true, nothing is committed.
    pub dry_run: bool,
    /// If true, image tags are resolved to digests again.
    pub pull: bool,
    /// If true, the update waits for no snapshot.
    pub skips_save: bool,
    /// True if the files come from a revision, and not from the caller.
    pub is_stored: bool,
    /// The poll of the git source that has found the files.
    pub poll: Option<SourceApply>,
}

/// A newly created cluster. Its token is shown only once.
#[derive(Clone, Debug)]
pub struct CreatedCluster {
    pub cluster_id: String,
    pub token: Secret,
    pub state_key_path: String,
}

/// A request for this daemon to join a cluster.
#[derive(Clone, Debug)]
pub struct JoinRequest {
    /// The `host:port` of a member's API.
    pub peer: String,
    pub token: Secret,
    /// A PEM certificate that pins the CA instead of the hash in the token.
    pub ca_cert: Option<String>,
}

/// A joining host's request to be admitted.
#[derive(Clone, Debug)]
pub struct AdmissionRequest {
    /// The host's address, or `None` for a local request.
    pub from: Option<IpAddr>,
    pub secret: Secret,
    pub hostname: NodeName,
    pub csr: String,
    pub api_address: String,
    pub cluster_address: String,
    /// The host's JACO version. Empty for older builds that did not send it.
    pub version: String,
}

/// The response to an admitted host.
#[derive(Clone)]
pub struct Admission {
    pub cluster_id: String,
    pub member: u64,
    /// The host's PEM certificate, followed by the CA's.
    pub chain: String,
    pub state_key: Vec<u8>,
}

/// A request for a join token.
#[derive(Clone, Debug)]
pub struct JoinTokenRequest {
    pub node: Option<NodeName>,
    pub sans: Vec<String>,
    pub ttl: Duration,
}

/// A newly issued join token.
#[derive(Clone, Debug)]
pub struct IssuedJoinToken {
    pub token: Secret,
    /// The `host:port` of this node's API.
    pub peer: String,
    pub expires_at: Timestamp,
}
