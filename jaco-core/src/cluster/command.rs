//! The changes that can be proposed.
//!
//! Authorization and `decide` each match all variants, so a new command does not compile until it
//! has a right and an effect. Commands are never stored: only members of one cluster exchange them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::addresses::Pool;
use super::certs::{AccountKey, CertStep, ImportedCertificate};
use super::commit_log::CommitReport;
use super::console_logins::{ConsoleSession, LoginProof};
use super::dns_zones::{DnsAction, DnsReport};
use super::exposure::ApiExposure;
use super::failed_run::LastLine;
use super::forge::ForgeEvent;
use super::image_updates::TagCommand;
use super::incidents::{NotifiedState, ReceiverKind, Topic};
use super::key_records::KeyStep;
use super::mesh_pool::MeshPool;
use super::node::{NodeCondition, NodeReport};
use super::node_findings::NodeFinding;
use super::one_off::OneOffRequest;
pub use super::outcome::{Applied, Outcome};
use super::page_check::PageFailures;
use super::previews::PreviewOpening;
use super::registry_logins::RegistryName;
use super::replica::Observation;
pub use super::replica::Skip;
use super::rights::{Author, Rights, Role};
use super::shown_state::ShownState;
use super::sources::{GitSource, SourceAction, SourceApply, SourceFailure};
use super::state::ClusterState;
pub use super::step::{Load, Step};
use super::traffic::Traffic;
use super::update_action::UpdateAction;
use super::usage::MeasuredUsage;
use super::variables::VariablesBasis;
use super::volume_copies::CopyStep;
use super::volumes::{VolumeAccess, VolumeId};
use super::way_back::RollbackOrder;
use crate::id::{
    ClusterId, DeploymentName, Domain, Identity, NodeName, ReceiverName, ReplicaId, ServiceName,
};
use crate::manifest::Bundle;
use crate::manifest::spec::{DeploymentSpec, FileKind, Resources};
use crate::time::Timestamp;
use crate::trace::TraceParent;

/// A command as the leader decides it.
#[derive(Clone, Debug, PartialEq)]
pub struct Proposal {
    /// The time on the leader's clock.
    pub at: Timestamp,
    pub author: Author,
    pub command: Command,
}

/// A change to the replicated state.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Command {
    /// Creates the cluster. This is always the first entry.
    ClusterInit(Box<ClusterInit>),
    /// Announces a new leader, once per term.
    Lead {
        node: NodeName,
        term: u64,
        ipam_pool: Pool,
        mesh_pool: MeshPool,
        audit_retention: usize,
    },
    /// Issues a single-use join token.
    JoinTokenIssue {
        hash: String,
        node: Option<NodeName>,
        sans: Vec<String>,
        ttl: Duration,
    },
    /// Creates a shared network that deployments can join.
    NetworkCreate { name: String },
    /// Removes an unused shared network.
    NetworkRemove { name: String },
    /// Admits a node whose certificate was just signed.
    NodeJoin { token_hash: String, node: NewNode },
    /// Stores a node's report about itself.
    NodeReport {
        node: NodeName,
        report: Box<NodeReport>,
    },
    /// Stores the recent resource usage of a node and its replicas.
    NodeUsage {
        node: NodeName,
        used: Resources,
        /// The node's reporting interval.
        interval: Duration,
        replicas: Vec<MeasuredUsage>,
        /// The traffic that its ingress served since the last report.
        #[serde(default)]
        traffic: Traffic,
    },
    /// Records that a node repaired its firewall rules after an external change.
    IsolationRepaired { node: NodeName, diff: Vec<String> },
    /// Records a change in a node's reachability, as seen by the leader.
    NodeCondition {
        node: NodeName,
        condition: NodeCondition,
    },
    /// Records that a node had removed all stale containers as of `index`.
    Swept { node: NodeName, index: u64 },
    /// Starts or cancels the drain of a node.
    NodeDrain { node: NodeName, drain: bool },
    /// Sets and removes labels of a node.
    NodeLabel {
        node: NodeName,
        set: BTreeMap<String, String>,
        remove: BTreeSet<String>,
    },
    /// Removes a node from the cluster.
    NodeRemove {
        node: NodeName,
        force: bool,
        /// True if everything that the node could read may have leaked.
        is_compromised: bool,
    },
    /// Authorizes a caller to copy the entire state.
    BackupBegun,
    /// Records that a backup was downloaded completely.
    BackupTaken,

    /// Requests rotation of the cluster's keys.
    RotateKeys { ca: bool, state_key: bool },
    /// Performs one step of a key rotation.
    KeyStep(KeyStep),
    /// Issues an operator token.
    TokenIssue {
        hash: String,
        name: Identity,
        #[serde(flatten)]
        rights: Rights,
        /// The token's lifetime, or `None` if it never expires.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        ttl: Option<Duration>,
    },
    /// Revokes the active token with this name.
    TokenRevoke { name: Identity, force: bool },
    /// Creates a revision and sets it as current.
    Apply {
        bundle: Arc<Bundle>,
        spec: Arc<DeploymentSpec>,
        origin: ApplyOrigin,
    },
    /// Records that a caller viewed the secrets of a deployment.
    ShowSecrets { deployment: DeploymentName },
    /// Sets a cluster secret or config. A majority of the members must already have its blob.
    FileSet {
        kind: FileKind,
        name: String,
        hash: String,
        size: u64,
    },
    /// Removes an unused cluster secret or config.
    FileRemove { kind: FileKind, name: String },
    /// Sets the credentials for pulling images from a registry.
    RegistryLogin {
        registry: RegistryName,
        username: String,
        /// Encrypted with the state key and hex-encoded.
        password_sealed: String,
    },
    /// Removes the credentials for a registry.
    RegistryLogout { registry: RegistryName },
    /// Adds or updates a receiver of incident notifications.
    ReceiverSet {
        name: ReceiverName,
        kind: ReceiverKind,
        /// Encrypted with the state key and hex-encoded.
        address_sealed: String,
    },
    /// Removes a receiver of incident notifications.
    ReceiverRemove { name: ReceiverName },
    /// Records the incidents that the leader has opened and resolved.
    Incidents {
        /// The newly opened incidents.
        begun: Vec<OpenedIncident>,
        /// The numbers of the resolved incidents.
        over: BTreeSet<u64>,
    },
    /// Records which incidents a receiver was notified of, or why delivery failed.
    Notified {
        receiver: ReceiverName,
        /// The receiver's `updated_at` when the message was sent.
        of: Timestamp,
        /// The state that the message reported for each incident, by number.
        told: BTreeMap<u64, NotifiedState>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        refusal: Option<String>,
    },
    /// Authorizes a caller to back up, restore or remove a volume.
    Volume {
        #[serde(flatten)]
        id: VolumeId,
        access: VolumeAccess,
    },
    /// Records whether a node holds a volume, after a restore or removal.
    VolumeHeld {
        #[serde(flatten)]
        id: VolumeId,
        is_held: bool,
    },
    /// Authorizes a caller to run commands in a container or connect to one of its ports.
    Exec {
        deployment: DeploymentName,
        replica: ReplicaId,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        port: Option<u16>,
    },
    /// Starts a one-off container of a service. The caller is attached through `attendant`, if any.
    OneOff {
        deployment: DeploymentName,
        service: ServiceName,
        #[serde(flatten)]
        wanted: OneOffRequest,
        attendant: Option<NodeName>,
    },
    /// Starts a run of a scheduled service immediately.
    RunNow {
        deployment: DeploymentName,
        service: ServiceName,
    },
    /// Ends a one-off container whose caller has detached.
    OneOffEnd {
        deployment: DeploymentName,
        replica: ReplicaId,
    },
    /// Stops a detached or scheduled run.
    CancelRun(DeploymentName, ReplicaId),
    /// Reserves the releases of a deployment for the caller, with a message for the others.
    Lock(DeploymentName, String),
    /// Ends that. Another identity needs `force`.
    Unlock {
        deployment: DeploymentName,
        force: bool,
    },
    /// Records failed logins on a node and their source address.
    LoginFailed {
        node: NodeName,
        /// `None` for the shared counter of untracked addresses.
        address: Option<IpAddr>,
        count: u32,
    },
    /// Stops all replicas of a deployment and removes it.
    Delete { deployment: DeploymentName },
    /// Returns to an earlier release, to earlier data, or to both.
    GoBack(Box<RollbackOrder>),
    /// Creates a revision with a different replica count.
    Scale {
        deployment: DeploymentName,
        service: ServiceName,
        replicas: u32,
    },
    /// Starts a rolling restart of one service, or of all services.
    Restart {
        deployment: DeploymentName,
        service: Option<ServiceName>,
        /// True to create new containers, which lack the files outside their mounts.
        recreate: bool,
    },
    /// Applies the scheduler's plan for the state at index `after`. Steps whose basis has changed
    /// since then are ignored.
    Schedule { after: u64, steps: Vec<Step> },
    /// Records that a node serves the routes and DNS names of the state at `index`.
    Published {
        node: NodeName,
        index: u64,
        /// The draining replicas that clients still use through this node.
        #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
        in_use: BTreeSet<ReplicaId>,
    },
    /// Applies a step of a domain's certificate that was planned at step count `after`.
    Certificate {
        domain: Domain,
        after: u64,
        step: CertStep,
    },
    /// Requests immediate renewal of a domain's certificate.
    CertificateRenew { domain: Domain },
    /// Stores a newly registered ACME account.
    AcmeAccount {
        account: AccountKey,
        credentials_sealed: String,
    },
    /// Removes an ACME account that the CA no longer recognizes.
    AcmeAccountGone {
        account: AccountKey,
        credentials_sealed: String,
    },
    /// Executes `command` only once per id, so that a caller can retry a write whose outcome is
    /// unknown.
    Once {
        id: String,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        trace: Option<TraceParent>,
        /// The state without which the command is refused.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        shown: Option<ShownState>,
        command: Box<Command>,
    },
    /// Stores a node's observations of its replicas.
    Observe {
        node: NodeName,
        observations: Vec<Observed>,
    },
    /// Records that a caller is about to load an image on nodes.
    ImagePush { image: String, id: String },
    /// Records that a caller is about to remove unused images.
    ImagePrune,
    /// Starts the maintenance of a deployment's routes, or ends it if `mode` is `None`.
    Maintenance {
        deployment: DeploymentName,
        mode: Option<super::deployment::Maintenance>,
    },
    /// Stores a certificate that an operator supplied.
    CertificateImport(ImportedCertificate),
    /// Removes the imported certificate that has this name, or else the one on demand.
    CertificateRemove { name: Domain },
    /// Requests a certificate for a host that the service of `on_demand` has approved.
    CertificateDemand { host: Domain },
    /// Changes the backups, standby copies or transfers of volumes.
    VolumeCopies(CopyStep),
    /// Continues a lost volume with the data that a node has.
    AdoptVolume(VolumeId),
    /// Drops the recorded nodes of a path of the host, or of an external volume.
    ForgetHostData(DeploymentName, String),
    /// Promotes or aborts an update.
    SteerUpdate(DeploymentName, UpdateAction),
    /// Records which canaries of a revision get more errors than their old version, and which have
    /// had none of its requests yet.
    DoubtCanaries {
        deployment: DeploymentName,
        revision: u64,
        doubted: BTreeSet<ServiceName>,
        untried: BTreeSet<ServiceName>,
    },
    /// Records the result of the check of front pages that began at the log index `basis`.
    CheckedPages {
        deployment: DeploymentName,
        basis: u64,
        failures: PageFailures,
    },
    /// Records the checks of watched tags, or rolls out their new images.
    FollowTags(DeploymentName, TagCommand),
    /// Scales several services in this order, or none of them.
    ScaleTogether(DeploymentName, Vec<(ServiceName, u32)>),

    /// Replaces the variables of a deployment by a blob, unless they have changed since `basis`.
    SetVariables {
        basis: VariablesBasis,
        hash: String,
        size: u64,
    },
    /// Deletes the previews that are due, and drops the records of closed ones.
    ExpirePreviews,
    /// Adds a git source, or replaces its settings.
    AddSource {
        deployment: DeploymentName,
        source: Box<GitSource>,
        /// The hash and the size of the blob with the key or password.
        credential: Option<(String, u64)>,
    },
    /// Syncs, pauses, resumes or removes a git source.
    SteerSource(DeploymentName, SourceAction),
    /// Changes the link of a git source to its forge.
    Forge(DeploymentName, ForgeEvent),
    /// Records the progress of a poll.
    ReportCommit(DeploymentName, CommitReport),
    /// Records a poll that led to no apply: the commit that needs none, or the failure.
    SourcePolled {
        deployment: DeploymentName,
        step: u64,
        outcome: Result<String, SourceFailure>,
    },
    /// Accepts the warnings of the commit with this ID.
    ApproveCommit(DeploymentName, String),
    /// Subscribes a receiver to successful deploys.
    SubscribeToDeploys(ReceiverName),
    /// Records the releases that a receiver was notified of.
    DeploysNotified(ReceiverName, Vec<(DeploymentName, u64)>),
    /// Serves the API on a domain, or stops doing so.
    Expose(Option<ApiExposure>),
    /// Issues a link to the shared console.
    IssueLink {
        hash: String,
        person: Option<String>,
        role: Role,
    },
    /// Opens a session of the shared console.
    LogIn {
        proof: LoginProof,
        cookie_hash: String,
        session: ConsoleSession,
    },
    /// Ends a session of the shared console.
    LogOut { cookie_hash: String },
    /// Adds a refused call to the audit log.
    RecordRefusal(RefusedCall),
    /// Turns the history of usage on or off.
    KeepHistory(bool),
    /// Changes which zones and names have managed records.
    SteerDns(DnsAction),
    /// Records the state of a managed zone, or where the domains point.
    ReportDns(DnsReport),
    /// Records a fact that a member reports about itself.
    ReportOfNode(NodeName, NodeFinding),
    /// Makes the store read-only, or writable.
    LimitStore { is_read_only: bool },
    /// Takes the deployments of a saved state, and the ID of its cluster unless this is a drill.
    Import {
        saved: Box<ClusterState>,
        id: Option<ClusterId>,
    },
}

/// The source of an apply's files.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ApplyOrigin {
    /// A client has sent them.
    Files,
    /// A client has sent them, and the update waits for no snapshot.
    UnsavedFiles,
    Preview(PreviewOpening),
    Source(SourceApply),
}

/// An API call that exceeded the rights of a valid token.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RefusedCall {
    pub(crate) token: Identity,
    /// The name of the call, such as `Deploy/Apply`.
    pub(crate) call: String,
    pub(crate) node: NodeName,
    pub(crate) address: IpAddr,
}

impl Command {
    /// Returns the apply of a client's files.
    pub fn apply(bundle: Bundle, spec: DeploymentSpec) -> Self {
        Self::Apply {
            bundle: Arc::new(bundle),
            spec: Arc::new(spec),
            origin: ApplyOrigin::Files,
        }
    }

    /// Returns the command that carries out an order to go back.
    pub fn go_back(order: RollbackOrder) -> Self {
        Self::GoBack(Box::new(order))
    }

    /// Returns the command without its [`Command::Once`] wrapper.
    pub fn plain(&self) -> &Self {
        match self {
            Self::Once { command, .. } => command.plain(),
            plain => plain,
        }
    }

    /// Returns true if the command only authorizes and audits an action of the caller.
    pub(crate) fn only_grants_access(&self) -> bool {
        matches!(
            self,
            Self::BackupBegun
                | Self::BackupTaken
                | Self::ShowSecrets { .. }
                | Self::Volume { .. }
                | Self::Exec { .. }
                | Self::ImagePush { .. }
                | Self::ImagePrune
        )
    }

    /// Returns true if the command invalidates earlier plans, which depend on all replicas and
    /// nodes.
    pub(crate) fn invalidates_plans(&self) -> bool {
        matches!(
            self.plain(),
            Self::Schedule { .. }
                | Self::Lead { .. }
                | Self::NodeReport { .. }
                | Self::NodeCondition { .. }
                | Self::NodeDrain { .. }
                | Self::NodeLabel { .. }
                | Self::NodeRemove { .. }
        )
    }
}

/// The parameters of `jaco cluster init`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ClusterInit {
    pub id: ClusterId,
    pub name: String,
    pub ca_cert: String,
    pub ca_key_sealed: String,
    pub ipam_pool: Pool,
    pub mesh_pool: MeshPool,
    pub node: NewNode,
    /// Hash of the first operator token.
    pub token_hash: String,
}

/// A node that is joining the cluster.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct NewNode {
    pub name: NodeName,
    pub api_address: String,
    pub cluster_address: String,
    pub serial: String,
    /// Hex SHA-256 of the certificate's public key.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub key_hash: String,
}

/// A newly opened incident.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenedIncident {
    pub topic: Topic,
    pub problem: String,
    pub advice: String,
    /// The time at which the leader first saw the problem.
    pub at: Timestamp,
}

/// An observation of one replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Observed {
    pub deployment: DeploymentName,
    pub replica: ReplicaId,
    pub observation: Observation,
    /// The last log lines of a container that has just failed, or is removed before it served.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub last_lines: Vec<LastLine>,
    /// True if the container has crashed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_crash: bool,
}
