use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::addresses::Pool;
use super::backup::schedule::BackupStep;
use super::certs::{AccountKey, CertStep, ImportedCertificate};
use super::failed_run::LastLine;
use super::incidents::{NotifiedState, ReceiverKind, Topic};
use super::key_records::KeyStep;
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
use crate::v3::access::rights::{Author, Rights};
use crate::v3::id::{
    ClusterId, DeploymentName, Domain, Identity, NodeName, ReceiverName, ReplicaId, ServiceName,
};
use crate::v3::images::registries::RegistryName;
use crate::v3::manifest::Bundle;
use crate::v3::manifest::spec::{DeploymentSpec, FileKind, Resources};
use crate::v3::time::Timestamp;
use crate::v3::trace::TraceParent;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Proposal {
    pub at: Timestamp,
    pub identity: Identity,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub author: Option<Author>,
    pub command: Command,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Entry {
    pub index: u64,
    pub proposal: Proposal,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Command {
    ClusterInit(Box<ClusterInit>),
    Lead {
        node: NodeName,
        term: u64,
        ipam_pool: Pool,
        mesh_pool: MeshPool,
        audit_retention: usize,
    },
    JoinTokenIssue {
        hash: String,
        node: Option<NodeName>,
        sans: Vec<String>,
        ttl: Duration,
    },
    NetworkCreate {
        name: String,
    },
    NetworkRemove {
        name: String,
    },
    NodeJoin {
        token_hash: String,
        node: NewNode,
    },
    NodeReport {
        node: NodeName,
        report: Box<NodeReport>,
    },
    NodeUsage {
        node: NodeName,
        used: Resources,
        interval: Duration,
        replicas: Vec<MeasuredUsage>,
        #[serde(default)]
        traffic: Traffic,
    },
    IsolationRepaired {
        node: NodeName,
        diff: Vec<String>,
    },
    NodeCondition {
        node: NodeName,
        condition: NodeCondition,
    },
    Swept {
        node: NodeName,
        index: u64,
    },
    NodeDrain {
        node: NodeName,
        drain: bool,
    },
    NodeLabel {
        node: NodeName,
        set: BTreeMap<String, String>,
        remove: BTreeSet<String>,
    },
    NodeRemove {
        node: NodeName,
        force: bool,
        #[serde(default, skip_serializing_if = "is_false")]
        is_compromised: bool,
    },
    BackupBegun,
    BackupTaken,
    Backup,
    Backups(BackupStep),
    RotateKeys {
        ca: bool,
        state_key: bool,
    },
    KeyStep(KeyStep),
    TokenIssue {
        hash: String,
        name: Identity,
        #[serde(flatten)]
        rights: Rights,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        ttl: Option<Duration>,
    },
    TokenRevoke {
        name: Identity,
        force: bool,
    },
    Apply {
        bundle: Arc<Bundle>,
        spec: Arc<DeploymentSpec>,
        privileged: bool,
    },
    ShowSecrets {
        deployment: DeploymentName,
    },
    FileSet {
        kind: FileKind,
        name: String,
        hash: String,
        size: u64,
    },
    FileRemove {
        kind: FileKind,
        name: String,
    },
    RegistryLogin {
        registry: RegistryName,
        username: String,
        password_sealed: String,
    },
    RegistryLogout {
        registry: RegistryName,
    },
    ReceiverSet {
        name: ReceiverName,
        kind: ReceiverKind,
        address_sealed: String,
    },
    ReceiverRemove {
        name: ReceiverName,
    },
    Incidents {
        begun: Vec<OpenedIncident>,
        over: BTreeSet<u64>,
    },
    Notified {
        receiver: ReceiverName,
        of: Timestamp,
        told: BTreeMap<u64, NotifiedState>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        refusal: Option<String>,
    },
    Volume {
        #[serde(flatten)]
        id: VolumeId,
        access: VolumeAccess,
    },
    VolumeHeld {
        #[serde(flatten)]
        id: VolumeId,
        is_held: bool,
    },
    Exec {
        deployment: DeploymentName,
        replica: ReplicaId,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        port: Option<u16>,
    },
    OneOff {
        deployment: DeploymentName,
        service: ServiceName,
        #[serde(flatten)]
        wanted: OneOffRequest,
        attendant: NodeName,
    },
    RunNow {
        deployment: DeploymentName,
        service: ServiceName,
    },
    OneOffEnd {
        deployment: DeploymentName,
        replica: ReplicaId,
    },
    LoginFailed {
        node: NodeName,
        address: Option<IpAddr>,
        count: u32,
    },
    Delete {
        deployment: DeploymentName,
    },
    Rollback {
        deployment: DeploymentName,
        to: Option<u64>,
    },
    Scale {
        deployment: DeploymentName,
        service: ServiceName,
        replicas: u32,
    },
    Restart {
        deployment: DeploymentName,
        service: Option<ServiceName>,
    },
    Schedule {
        after: u64,
        steps: Vec<Step>,
    },
    Published {
        node: NodeName,
        index: u64,
        #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
        in_use: BTreeSet<ReplicaId>,
    },
    Certificate {
        domain: Domain,
        after: u64,
        step: CertStep,
    },
    CertificateRenew {
        domain: Domain,
    },
    AcmeAccount {
        account: AccountKey,
        credentials_sealed: String,
    },
    AcmeAccountGone {
        account: AccountKey,
        credentials_sealed: String,
    },
    Once {
        id: String,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        trace: Option<TraceParent>,
        command: Box<Command>,
    },
    Observe {
        node: NodeName,
        observations: Vec<Observed>,
    },
    ImagePush {
        image: String,
        id: String,
    },
    ImagePrune,
    Maintenance {
        deployment: DeploymentName,
        mode: Option<super::deployment::Maintenance>,
    },
    CertificateImport(ImportedCertificate),
    CertificateRemove {
        name: Domain,
    },
    CertificateDemand {
        host: Domain,
    },
    VolumeCopies(super::volume_copies::CopyStep),
}

#[allow(clippy::trivially_copy_pass_by_ref)] // serde passes a reference
fn is_false(value: &bool) -> bool {
    !value
}

impl Command {
    pub fn plain(&self) -> &Self {
        match self {
            Self::Once { command, .. } => command.plain(),
            plain => plain,
        }
    }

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

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ClusterInit {
    pub id: ClusterId,
    pub name: String,
    pub ca_cert: String,
    pub ca_key_sealed: String,
    pub ipam_pool: Pool,
    pub mesh_pool: MeshPool,
    pub node: NewNode,
    pub token_hash: String,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct NewNode {
    pub name: NodeName,
    pub api_address: String,
    pub cluster_address: String,
    pub serial: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub key_hash: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenedIncident {
    pub topic: Topic,
    pub problem: String,
    pub advice: String,
    pub at: Timestamp,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Observed {
    pub deployment: DeploymentName,
    pub replica: ReplicaId,
    pub observation: Observation,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub last_lines: Vec<LastLine>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_crash: bool,
}
