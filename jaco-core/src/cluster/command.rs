//! Commands: the only way to change the state. Plain data that includes time and random values.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::addresses::Pool;
use super::backup::schedule::BackupStep;
use super::certs::{AccountKey, CertStep};
use super::failed_run::LastLine;
use super::incidents::{ReceiverKind, Told, Topic};
use super::keys::KeyStep;
use super::mesh_pool::MeshPool;
use super::node::{NodeCondition, NodeReport};
use super::one_off::OneOffRequest;
pub use super::outcome::{Applied, Outcome};
use super::replica::Observation;
pub use super::replica::Skip;
pub use super::step::{Load, Step};
use super::traffic::Traffic;
use super::usage::MeasuredUsage;
use super::volumes::{VolumeAccess, VolumeId};
use crate::access::{Author, Rights};
use crate::id::{
    ClusterId, DeploymentName, Domain, Identity, NodeName, ReceiverName, ReplicaId, ServiceName,
};
use crate::images::registries::RegistryName;
use crate::manifest::Bundle;
use crate::manifest::spec::{DeploymentSpec, FileKind, Resources};
use crate::time::Timestamp;
use crate::trace::TraceParent;

/// What the leader appends to the log.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Proposal {
    /// The leader's clock.
    pub at: Timestamp,
    /// On whose behalf, as audit events name it: for a token, the name that the token has in the
    /// state.
    pub identity: Identity,
    /// Who proposed it; absent in entries of versions that did not record it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub author: Option<Author>,
    /// The change.
    pub command: Command,
}

/// A proposal with its place in the log.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Entry {
    /// Index in the log.
    pub index: u64,
    /// What was proposed.
    pub proposal: Proposal,
}

/// One change of the replicated state.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Command {
    /// First entry of a cluster.
    ClusterInit(Box<ClusterInit>),
    /// A new leader presents itself, once per term.
    Lead {
        node: NodeName,
        term: u64,
        ipam_pool: Pool,
        mesh_pool: MeshPool,
        audit_retention: usize,
    },
    /// Makes a single-use join token.
    JoinTokenIssue {
        hash: String,
        node: Option<NodeName>,
        sans: Vec<String>,
        ttl: Duration,
    },
    /// Makes a network that deployments may join.
    NetworkCreate { name: String },
    /// Removes one that no deployment uses.
    NetworkRemove { name: String },
    /// Admits a node whose certificate was just signed.
    NodeJoin { token_hash: String, node: NewNode },
    /// A node's report about itself.
    NodeReport {
        node: NodeName,
        report: Box<NodeReport>,
    },
    /// What a node and its replicas used lately.
    NodeUsage {
        node: NodeName,
        used: Resources,
        /// How often the node says so.
        interval: Duration,
        replicas: Vec<MeasuredUsage>,
        /// What its ingress served since it last said so.
        #[serde(default)]
        traffic: Traffic,
    },
    /// Somebody changed a node's packet filter, and the node repaired it.
    IsolationRepaired { node: NodeName, diff: Vec<String> },
    /// The leader's view of a node has changed.
    NodeCondition {
        node: NodeName,
        condition: NodeCondition,
    },
    /// At `index` a node had removed everything that it should not run.
    Swept { node: NodeName, index: u64 },
    /// Starts or cancels the drain of a node.
    NodeDrain { node: NodeName, drain: bool },
    /// Gives a node labels, or takes them back.
    NodeLabel {
        node: NodeName,
        set: BTreeMap<String, String>,
        remove: BTreeSet<String>,
    },
    /// Takes a node out of the membership.
    NodeRemove {
        node: NodeName,
        force: bool,
        /// Strangers may have all that it could read.
        #[serde(default, skip_serializing_if = "is_false")]
        is_compromised: bool,
    },
    /// Lets a caller copy the whole state.
    BackupBegun,
    /// Notes that the copy was taken to its end.
    BackupTaken,
    /// Both at once: what versions wrote that knew neither.
    Backup,
    /// Changes the schedule of backups, or says what came of it.
    Backups(BackupStep),
    /// Wants keys of the cluster replaced.
    RotateKeys { ca: bool, state_key: bool },
    /// Replaces keys of the cluster, step by step.
    KeyStep(KeyStep),
    /// Makes an operator token.
    TokenIssue {
        hash: String,
        name: Identity,
        #[serde(flatten)]
        rights: Rights,
        /// How long it can be used; for ever when absent.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        ttl: Option<Duration>,
    },
    /// Revokes the active token of this name.
    TokenRevoke { name: Identity, force: bool },
    /// Makes a revision current. `privileged` says that the caller may run privileged services; it
    /// counts in entries without an author only.
    Apply {
        bundle: Arc<Bundle>,
        spec: Arc<DeploymentSpec>,
        privileged: bool,
    },
    /// Records that somebody was shown the secrets of a deployment.
    ShowSecrets { deployment: DeploymentName },
    /// Sets a secret or config of the cluster, whose bytes a majority of the members has.
    FileSet {
        kind: FileKind,
        name: String,
        hash: String,
        size: u64,
    },
    /// Removes one that no deployment uses.
    FileRemove { kind: FileKind, name: String },
    /// Sets the credential that images of a registry are pulled with.
    RegistryLogin {
        registry: RegistryName,
        username: String,
        /// Sealed with the state key; hex.
        password_sealed: String,
    },
    /// Removes it.
    RegistryLogout { registry: RegistryName },
    /// Sets who is told of incidents, and where.
    ReceiverSet {
        name: ReceiverName,
        kind: ReceiverKind,
        /// Sealed with the state key; hex.
        address_sealed: String,
    },
    /// Removes one.
    ReceiverRemove { name: ReceiverName },
    /// What has begun and what is over, as the leader sees it.
    Incidents {
        begun: Vec<Begun>,
        /// By number.
        over: BTreeSet<u64>,
    },
    /// What a receiver was told of which incidents, or why it did not take it.
    Notified {
        receiver: ReceiverName,
        /// When the address was set that the message went to.
        of: Timestamp,
        told: BTreeMap<u64, Told>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        refusal: Option<String>,
    },
    /// Lets a caller copy, fill or remove a whole volume.
    Volume {
        #[serde(flatten)]
        id: VolumeId,
        access: VolumeAccess,
    },
    /// Says whether a node has a volume, after it was filled or removed.
    VolumeHeld {
        #[serde(flatten)]
        id: VolumeId,
        is_held: bool,
    },
    /// Lets a caller run commands in a container, or connect to one of its ports.
    Exec {
        deployment: DeploymentName,
        replica: ReplicaId,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        port: Option<u16>,
    },
    /// Starts a one-off container of a service, to which a caller is attached through a node.
    OneOff {
        deployment: DeploymentName,
        service: ServiceName,
        #[serde(flatten)]
        wanted: OneOffRequest,
        attendant: NodeName,
    },
    /// Begins a run of a service that has a schedule now.
    RunNow {
        deployment: DeploymentName,
        service: ServiceName,
    },
    /// Nobody is attached to it any more.
    OneOffEnd {
        deployment: DeploymentName,
        replica: ReplicaId,
    },
    /// Records failed logins on a node, and where they came from.
    LoginFailed {
        node: NodeName,
        /// Absent for many addresses together.
        address: Option<IpAddr>,
        count: u32,
    },
    /// Stops everything of a deployment and forgets it.
    Delete { deployment: DeploymentName },
    /// Makes an older revision current again, as a new one; the previous one when `to` is absent.
    Rollback {
        deployment: DeploymentName,
        to: Option<u64>,
    },
    /// Changes a replica count, as a new revision.
    Scale {
        deployment: DeploymentName,
        service: ServiceName,
        replicas: u32,
    },
    /// Replaces the replicas of one service, or of all, one after the other.
    Restart {
        deployment: DeploymentName,
        service: Option<ServiceName>,
    },
    /// The scheduler's decisions based on the state at index `after`, in one entry. Those whose
    /// basis has changed since are void.
    Schedule { after: u64, steps: Vec<Step> },
    /// A node serves the routes and names of the state at `index`.
    Published {
        node: NodeName,
        index: u64,
        /// The draining replicas that clients still use through this node.
        #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
        in_use: BTreeSet<ReplicaId>,
    },
    /// What was done for a domain's certificate, decided when `after` steps had been taken.
    Certificate {
        domain: Domain,
        after: u64,
        step: CertStep,
    },
    /// An operator wants a domain's certificate ordered now.
    CertificateRenew { domain: Domain },
    /// A certificate authority made an account.
    AcmeAccount {
        account: AccountKey,
        credentials_sealed: String,
    },
    /// A certificate authority does not know these credentials any more.
    AcmeAccountGone {
        account: AccountKey,
        credentials_sealed: String,
    },
    /// Executes `command` once, however often it is sent with the same id. A caller that does not
    /// know whether its write happened can repeat it.
    Once {
        id: String,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        trace: Option<TraceParent>,
        command: Box<Command>,
    },
    /// What a node saw of its replicas.
    Observe {
        node: NodeName,
        observations: Vec<Observed>,
    },
    /// Records that a caller is about to load an image on nodes.
    ImagePush { image: String, id: String },
    /// Records that a caller is about to remove unused images.
    ImagePrune,
}

#[allow(clippy::trivially_copy_pass_by_ref)] // as serde calls it
fn is_false(value: &bool) -> bool {
    !value
}

impl Command {
    /// The change itself, without the id that it came with.
    pub fn plain(&self) -> &Self {
        match self {
            Self::Once { command, .. } => command.plain(),
            plain => plain,
        }
    }

    /// Returns true for an audit record that earlier versions cannot decode. It is left out of the
    /// log while a member runs such a version.
    pub fn is_optional_record(&self) -> bool {
        matches!(self, Self::ImagePush { .. } | Self::ImagePrune)
    }

    /// Whether this only lets the caller do something, and records it.
    pub(crate) fn only_admits(&self) -> bool {
        matches!(
            self,
            Self::Backup
                | Self::BackupBegun
                | Self::BackupTaken
                | Self::ShowSecrets { .. }
                | Self::Volume { .. }
                | Self::Exec { .. }
                | Self::ImagePush { .. }
                | Self::ImagePrune
        )
    }

    /// Whether plans made before this are void: a plan depends on all replicas and all nodes.
    pub(crate) fn moves_ground(&self) -> bool {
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

/// What `cluster init` brings.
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

/// A node as it enters.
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

/// An incident as it begins.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Begun {
    pub topic: Topic,
    pub problem: String,
    pub advice: String,
    /// When the leader first saw it.
    pub at: Timestamp,
}

/// One observation of one replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Observed {
    pub deployment: DeploymentName,
    pub replica: ReplicaId,
    pub observation: Observation,
    /// The end of its container's log, if that has just failed or is removed before it served.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub last_lines: Vec<LastLine>,
}
