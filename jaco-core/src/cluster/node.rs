//! Members of the cluster: their addresses, capacity and condition.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::key_records::HeldKeys;
use super::rows::rows;
use super::traffic::Traffic;
use super::usage::{Dimension, NodeUsage, share};
use crate::error::ErrorCode;
use crate::id::{MemberId, MeshKey, NodeName, ReplicaId};
use crate::manifest::host_access::Allowed;
use crate::manifest::spec::Resources;
use crate::time::Timestamp;

/// A member of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Node {
    /// The hostname, which is unique in the cluster.
    pub name: NodeName,
    /// The node's raft id.
    pub member: MemberId,
    /// The `host:port` of the node's API.
    pub api_address: String,
    /// The `host:port` of the node's raft listener.
    pub cluster_address: String,
    /// The node's /32 on the mesh, used as the source address for traffic to remote replicas.
    pub mesh_address: Ipv4Addr,
    /// The serial number of the node's certificate, in lower-case hex.
    pub serial: String,
    /// The hex SHA-256 of the node's public key, which identifies it to peers. For a node that
    /// joined with an older version, this is empty until its next report.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub key_hash: String,
    /// The node's latest report about itself, or `None` before the first.
    pub report: Option<NodeReport>,
    /// Labels set by an operator. They override the labels in the node's configuration.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// The node's reachability, as seen by the leader.
    pub condition: NodeCondition,
    /// The time at which the leader marked the node unreachable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unreachable_since: Option<Timestamp>,
    /// Set while the node is being drained.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub drain: Option<Drain>,
    /// The node's resource usage, or `None` before its first usage report.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub usage: Option<NodeUsage>,
    /// The traffic that its ingress served, reported together with `usage`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub traffic: Option<Traffic>,
    /// The time at which rebalancing last moved a replica to this node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub received_at: Option<Timestamp>,
    /// The log index at which the node joined or returned. Cleared once it reports that it has
    /// removed all stale containers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub returned: Option<u64>,
    /// The newest log index whose routes and DNS names the node serves.
    pub published: u64,
    /// The draining replicas that clients were using through this node as of `published`.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub in_use: BTreeSet<ReplicaId>,
    pub joined_at: Timestamp,
}

rows!(Node {
    values: [
        name,
        member,
        api_address,
        cluster_address,
        mesh_address,
        serial,
        key_hash,
        report,
        labels,
        condition,
        unreachable_since,
        drain,
        usage,
        traffic,
        received_at,
        returned,
        published,
        in_use,
        joined_at
    ],
});

/// The progress of a node drain.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Drain {
    /// The time at which the drain started or a replica last left the node.
    pub progressed_at: Timestamp,
    /// True if the drain made no progress for too long. No more replicas are stopped after that.
    pub timed_out: bool,
}

/// A node's report about itself, sent at startup and after every change.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeReport {
    /// `None` while Docker is unreachable.
    pub engine: Option<Engine>,
    /// The `node_labels` from the node's configuration.
    pub labels: BTreeMap<String, String>,
    /// The version of the daemon.
    pub version: String,
    /// `None` while the node has no mesh interface.
    pub mesh: Option<MeshEnd>,
    /// The state of the firewall rules that isolate containers.
    pub isolation: Isolation,
    /// The hex SHA-256 of the node's public key.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub key_hash: String,
    /// The cluster keys that the node has.
    #[serde(default)]
    pub keys: HeldKeys,
    /// The host access that the node allows for every workload.
    #[serde(default)]
    pub workloads: Allowed,
    /// The host's addresses, excluding container and mesh addresses.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub addresses: BTreeSet<IpAddr>,
    /// The port of the metrics endpoint, if it is enabled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub metrics_port: Option<u16>,
    /// Ingress listeners that failed to open, as a map from address to reason.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub closed: BTreeMap<String, String>,
    /// True if `http_addr` or `https_addr` is an IPv4 address.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_web_ipv4_only: bool,
    /// Problems with the host, by name. Each value has the form `<problem>; <advice>`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub host: BTreeMap<String, HostProblem>,
    /// The last upgrade, if it failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed_upgrade: Option<FailedUpgrade>,
    /// True if the node has left the cluster because it cannot write to its data directory.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_disk_full: bool,
}

/// A failed upgrade, after which the node kept its previous version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailedUpgrade {
    /// The target version of the upgrade.
    pub version: String,
    pub reason: String,
    /// The time of the failure, which distinguishes attempts with the same version.
    pub at: Timestamp,
}

/// The state of a node's isolation rules.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Isolation {
    /// The rules have not been loaded yet.
    #[default]
    Pending,
    /// The rules were loaded, read back and found to match.
    Verified,
    /// The rules failed to load or did not match when read back. No container is placed on the
    /// node.
    Unavailable { code: ErrorCode, reason: String },
}

impl NodeReport {
    fn status(&self) -> NodeStatus {
        match (&self.engine, &self.isolation) {
            (None, _) => NodeStatus::DockerUnreachable,
            (_, Isolation::Unavailable { .. }) => NodeStatus::IsolationUnavailable,
            (_, Isolation::Pending) => NodeStatus::Joining,
            (Some(_), Isolation::Verified) => NodeStatus::Ready,
        }
    }
}

/// A node's WireGuard endpoint in the mesh.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MeshEnd {
    /// The WireGuard public key. The private key never leaves the node.
    pub public_key: MeshKey,
    /// The UDP port on which the node listens.
    pub port: u16,
    /// The WireGuard implementation in use.
    pub backend: MeshBackend,
}

/// A WireGuard implementation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MeshBackend {
    Kernel,
    Userspace,
}

/// The version and capacity of a node's Docker engine.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Engine {
    /// The engine version, such as `20.10.24`.
    pub version: String,
    /// The negotiated API version, such as `1.41`.
    pub api_version: String,
    /// The architecture as named in images, such as `amd64` or `arm64`.
    pub arch: String,
    /// The host's total CPU and memory.
    pub capacity: Resources,
}

/// The reachability of a node, as seen by the leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NodeCondition {
    /// The node responds to the leader.
    #[default]
    Reachable,
    /// The node has not responded for `node_unreachable_after`, or its host is gone.
    Unreachable,
}

/// The status of a node as shown to users. See `docs/reference/states.md`.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum NodeStatus {
    Joining,
    Ready,
    Draining,
    DrainTimeout,
    Unreachable,
    DockerUnreachable,
    IsolationUnavailable,
}

impl Node {
    /// Returns the status to show to users. The most severe condition takes precedence.
    pub fn status(&self) -> NodeStatus {
        match (&self.condition, &self.report) {
            (NodeCondition::Unreachable, _) => NodeStatus::Unreachable,
            (NodeCondition::Reachable, None) => NodeStatus::Joining,
            (NodeCondition::Reachable, Some(report)) => match (report.status(), self.drain) {
                (NodeStatus::Ready, _) if self.returned.is_some() => NodeStatus::Joining,
                (NodeStatus::Ready, Some(Drain { timed_out, .. })) if timed_out => {
                    NodeStatus::DrainTimeout
                }
                (NodeStatus::Ready, Some(_)) => NodeStatus::Draining,
                (status, _) => status,
            },
        }
    }

    /// Returns true if the node has reported that it stays out of the cluster until it has space.
    pub(crate) fn is_disk_full(&self) -> bool {
        let report = self.report.as_ref();
        report.is_some_and(|report| report.is_disk_full)
    }

    /// Returns true if only a drain keeps the node from being ready.
    pub(crate) fn is_draining(&self) -> bool {
        matches!(
            self.status(),
            NodeStatus::Draining | NodeStatus::DrainTimeout
        )
    }

    /// Returns true if the node is reachable and has sent a report.
    pub fn is_live(&self) -> bool {
        self.condition == NodeCondition::Reachable && self.report.is_some()
    }

    /// Returns the configured labels, overridden by those that an operator set.
    pub fn labels(&self) -> BTreeMap<String, String> {
        let mut labels = self.configured_labels().cloned().unwrap_or_default();
        labels.extend(self.labels.clone());
        labels
    }

    /// Returns the value of one label.
    pub fn label(&self, key: &str) -> Option<&str> {
        let configured = || self.configured_labels()?.get(key);
        self.labels.get(key).or_else(configured).map(String::as_str)
    }

    /// Returns the labels from the node's configuration, or `None` before its first report.
    pub fn configured_labels(&self) -> Option<&BTreeMap<String, String>> {
        self.report.as_ref().map(|report| &report.labels)
    }

    /// Returns the last reported state of the node's isolation rules.
    pub fn isolation(&self) -> &Isolation {
        self.report
            .as_ref()
            .map_or(&Isolation::Pending, |report| &report.isolation)
    }

    /// Returns the node's engine, if Docker is reachable.
    pub fn engine(&self) -> Option<&Engine> {
        self.report.as_ref()?.engine.as_ref()
    }

    /// Returns the average usage of the scarcer resource, in thousandths of its capacity. Returns
    /// `None` without an engine or a recent report.
    pub fn pressure(&self, now: Timestamp) -> Option<(u64, Dimension)> {
        let usage = self.usage.filter(|usage| usage.counts(now))?;
        Some(share(usage.average, self.engine()?.capacity))
    }

    /// Returns the host part of the API address.
    pub fn host(&self) -> &str {
        self.api_address
            .rsplit_once(':')
            .map_or(self.api_address.as_str(), |(host, _)| host)
    }

    /// Returns the TCP ports of the node's API, raft and metrics listeners.
    pub fn ports(&self) -> BTreeSet<u16> {
        let port = |address: &String| address.rsplit_once(':')?.1.parse().ok();
        let own = [&self.api_address, &self.cluster_address];
        let metrics = self.report.as_ref().and_then(|report| report.metrics_port);
        own.into_iter().filter_map(port).chain(metrics).collect()
    }

    /// Returns the host's addresses that are known without a DNS lookup.
    pub fn addresses(&self) -> impl Iterator<Item = IpAddr> {
        let reported = self.report.iter().flat_map(|report| &report.addresses);
        let host = self.host().trim_matches(['[', ']']).parse().ok();
        reported.copied().chain(host)
    }
}

/// A problem of a node's host or daemon.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostProblem {
    pub problem: String,
    pub advice: String,
}

impl HostProblem {
    /// Creates a problem with its advice.
    pub fn new(problem: impl Into<String>, advice: impl Into<String>) -> Self {
        Self {
            problem: problem.into(),
            advice: advice.into(),
        }
    }
}
