//! Views of the cluster, its nodes and its tokens.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::access::Rights;
use crate::access::console_logins::LINK_TTL;
use crate::cluster;
use crate::cluster::consensus::ConsensusStatus;
use crate::cluster::deployment::Replica;
use crate::cluster::node::{Isolation, MeshBackend, Node, NodeStatus};
use crate::cluster::state::ClusterState;
use crate::error::{Error, ErrorCode};
use crate::hash::sha256_hex;
use crate::health::doctor;
use crate::id::{ClusterId, Identity, NodeName, ReplicaId};
use crate::members::view::keys::{self, Rotation};
use crate::scheduler::drain;
use crate::time::Timestamp;

/// The output of `jaco cluster status`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClusterStatus {
    pub initialized: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<ClusterId>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader: Option<NodeName>,
    pub raft_index: u64,
    pub raft_term: u64,
    /// The hex SHA-256 of this node's state at `raft_index`, which is the same on all nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state_hash: Option<String>,
    /// The CA's PEM certificate, as accepted by `--ca-cert`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca_cert: Option<String>,
    pub nodes: Vec<MemberRow>,
    /// The time of the last backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_backup_at: Option<Timestamp>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_backup_age_seconds: Option<u64>,
    /// A warning with advice, if the last backup is too old.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup_warning: Option<String>,
    /// The key rotations in progress.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rotations: Vec<Rotation>,
}

/// A member in the output of `jaco cluster status`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MemberRow {
    pub hostname: NodeName,
    pub address: String,
    pub status: NodeStatus,
    pub suffrage: Suffrage,
}

/// The voting status of a member, which is known only on the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Suffrage {
    Voter,
    Nonvoter,
    Unknown,
}

/// The output of `jaco node list`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodeList {
    pub nodes: Vec<NodeRow>,
}

/// The state and resources of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodeRow {
    pub hostname: NodeName,
    pub address: String,
    pub status: NodeStatus,
    pub mesh: MeshState,
    pub isolation: IsolationState,
    /// The reason why isolation is unavailable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub isolation_reason: Option<String>,
    /// Either `docker <version>` or `unreachable`.
    pub engine: String,
    pub labels: BTreeMap<String, String>,
    /// The CPU usage, in thousandths of a core.
    pub cpu: Usage,
    /// The memory usage, in bytes.
    pub memory: Usage,
    /// The drain progress, while the node is being drained.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub drain: Option<DrainRow>,
    /// The JACO version that the node last reported, or `None` before its first report.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// The architecture of its engine, such as `amd64`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub arch: Option<String>,
    /// The floating addresses that it holds.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub floating_addresses: Vec<IpAddr>,
    /// True while another node is taking over one of them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub handing_over: bool,
}

impl NodeRow {
    /// Returns an error if the node's drain has timed out, so that callers can stop waiting.
    pub fn drain_failure(&self) -> Option<Error> {
        let drain = self.drain.as_ref()?;
        let names: Vec<&str> = drain.remaining.iter().map(|id| id.as_str()).collect();
        let message = format!("draining \"{}\" timed out", self.hostname);
        let error = Error::new(ErrorCode::DrainTimeout, message).with("replicas", names.join(", "));
        (self.status == NodeStatus::DrainTimeout).then_some(error)
    }
}

/// The replicas that are still on a draining node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DrainRow {
    /// Replicas that still have to move or, for a global service, stop.
    pub remaining: Vec<ReplicaId>,
    /// Replicas that are pinned to the node by their data.
    pub staying: Vec<ReplicaId>,
}

/// The state of a node's mesh interface.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum MeshState {
    Kernel,
    Userspace,
    Down,
}

/// The state of a node's container isolation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum IsolationState {
    Pending,
    Verified,
    Unavailable,
}

/// The reserved, total and recently used amount of a resource.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Usage {
    pub reserved: u64,
    pub capacity: u64,
    /// The average usage, or `None` if the node has no recent report.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub used: Option<u64>,
}

/// The output of `jaco token list`. Contains no secrets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TokenList {
    pub tokens: Vec<TokenRow>,
}

/// An operator token in the output of `jaco token list`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TokenRow {
    pub name: Identity,
    #[serde(flatten)]
    pub rights: Rights,
    pub issued_at: Timestamp,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revoked_at: Option<Timestamp>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<Timestamp>,
    /// The domains that its routes are limited to.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub domains: Vec<String>,
}

/// The identity and rights of the caller.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OwnRights {
    pub name: Identity,
    #[serde(flatten)]
    pub rights: Rights,
    /// The version of the daemon that has answered, or empty before 0.4.
    #[serde(default)]
    pub daemon_version: String,
}

/// Returns the status of the cluster as seen by this member.
pub fn status(state: &ClusterState, raft: &ConsensusStatus) -> ClusterStatus {
    let suffrage = |member| match raft.is_leader() {
        false => Suffrage::Unknown,
        true if raft.voters.contains(&member) => Suffrage::Voter,
        true => Suffrage::Nonvoter,
    };
    let leader = raft.leader.and_then(|id| state.member(id));
    let backup_age = |at| state.clock.since(at).as_secs();
    let old_backup = doctor::backup(state).map(|it| it.finding);
    ClusterStatus {
        initialized: state.cluster.is_some(),
        cluster_id: state.cluster.as_ref().map(|cluster| cluster.id.clone()),
        name: state.cluster.as_ref().map(|cluster| cluster.name.clone()),
        leader: leader.map(|node| node.name.clone()),
        raft_index: state.index,
        raft_term: raft.term,
        state_hash: state.cluster.is_some().then(|| hash(state)),
        ca_cert: state.cluster.as_ref().map(|it| it.ca_cert.clone()),
        last_backup_at: state.backed_up_at,
        last_backup_age_seconds: state.backed_up_at.map(backup_age),
        backup_warning: old_backup.map(|it| format!("{}: {}", it.problem, it.advice)),
        rotations: keys::rotations(state),
        nodes: state
            .nodes
            .values()
            .map(|node| MemberRow {
                hostname: node.name.clone(),
                address: node.api_address.clone(),
                status: node.status(),
                suffrage: suffrage(node.member),
            })
            .collect(),
    }
}

impl ClusterStatus {
    /// Marks the nodes that this one cannot reach. Without a leader, the state does not record
    /// them.
    #[must_use]
    pub fn without(mut self, unreachable: &BTreeSet<NodeName>) -> Self {
        for row in &mut self.nodes {
            if unreachable.contains(&row.hostname) {
                row.status = NodeStatus::Unreachable;
            }
        }
        self
    }
}

/// Returns the hex SHA-256 of a state.
pub fn hash(state: &ClusterState) -> String {
    sha256_hex(&serde_json::to_vec(state).unwrap_or_default())
}

/// Returns every node with its resources.
pub fn nodes(state: &ClusterState) -> NodeList {
    let mut reserved: BTreeMap<&NodeName, (u64, u64)> = BTreeMap::new();
    for replica in state.replicas() {
        let sums = reserved.entry(&replica.node).or_default();
        sums.0 += replica.reserved.cpu_millis;
        sums.1 += replica.reserved.memory_bytes;
    }
    let rows = state.nodes.values().map(|node| {
        let capacity = node
            .engine()
            .map(|engine| engine.capacity)
            .unwrap_or_default();
        let used = node.usage.filter(|usage| usage.counts(state.clock));
        let used = used.map(|usage| usage.average);
        let (cpu, memory) = reserved.get(&node.name).copied().unwrap_or_default();
        NodeRow {
            hostname: node.name.clone(),
            address: node.api_address.clone(),
            status: node.status(),
            mesh: mesh(node),
            isolation: match node.isolation() {
                Isolation::Pending => IsolationState::Pending,
                Isolation::Verified => IsolationState::Verified,
                Isolation::Unavailable { .. } => IsolationState::Unavailable,
            },
            isolation_reason: match node.isolation() {
                Isolation::Unavailable { code, reason } => Some(format!("{code}: {reason}")),
                _ => None,
            },
            engine: node.engine().map_or_else(
                || "unreachable".to_owned(),
                |e| format!("docker {}", e.version),
            ),
            labels: node.labels(),
            cpu: Usage {
                reserved: cpu,
                capacity: capacity.cpu_millis,
                used: used.map(|used| used.cpu_millis),
            },
            memory: Usage {
                reserved: memory,
                capacity: capacity.memory_bytes,
                used: used.map(|used| used.memory_bytes),
            },
            drain: drain_row(state, node),
            version: node.report.as_ref().map(|report| report.version.clone()),
            arch: node.engine().map(|engine| engine.arch.clone()),
            floating_addresses: cluster::queries::floating::held_by(state, &node.name),
            handing_over: cluster::queries::floating::is_handing_over(state, &node.name),
        }
    });
    NodeList {
        nodes: rows.collect(),
    }
}

fn mesh(node: &Node) -> MeshState {
    let end = node.report.as_ref().and_then(|report| report.mesh.as_ref());
    match end.map(|end| end.backend) {
        Some(MeshBackend::Kernel) => MeshState::Kernel,
        Some(MeshBackend::Userspace) => MeshState::Userspace,
        None => MeshState::Down,
    }
}

fn drain_row(state: &ClusterState, node: &Node) -> Option<DrainRow> {
    node.drain?;
    let id = |replica: &Arc<Replica>| replica.id.clone();
    let remaining: Vec<ReplicaId> = drain::remaining(state, &node.name).map(id).collect();
    let here = state.replicas().filter(|replica| replica.node == node.name);
    let unfinished = here.filter(|replica| !replica.has_completed());
    let staying = unfinished.map(id).filter(|id| !remaining.contains(id));
    let staying = staying.collect();
    Some(DrainRow { remaining, staying })
}

/// Returns all operator tokens, sorted by name.
pub fn tokens(state: &ClusterState) -> TokenList {
    let mut tokens: Vec<TokenRow> = state
        .tokens
        .values()
        .map(|token| TokenRow {
            name: token.identity.clone(),
            domains: token.rights.domains().map(str::to_owned).collect(),
            rights: token.rights.clone().without_domains(),
            issued_at: token.issued_at,
            revoked_at: token.revoked_at,
            expires_at: token.expires_at,
        })
        .collect();

    tokens.extend(state.open_links().map(|link| TokenRow {
        name: link.identity.clone(),
        domains: link.rights.domains().map(str::to_owned).collect(),
        rights: link.rights.clone().without_domains(),
        issued_at: Timestamp(link.expires_at.0.saturating_sub(LINK_TTL.as_secs() * 1_000)),
        revoked_at: None,
        expires_at: Some(link.expires_at),
    }));
    tokens.sort_by(|a, b| (&a.name, a.issued_at).cmp(&(&b.name, b.issued_at)));
    TokenList { tokens }
}
