use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

use serde::{Deserialize, Serialize};

use super::key_records::HeldKeys;
use super::traffic::Traffic;
use super::usage::NodeUsage;
use crate::v3::error::ErrorCode;
use crate::v3::id::{MemberId, MeshKey, NodeName, ReplicaId};
use crate::v3::manifest::host_access::Allowed;
use crate::v3::manifest::spec::Resources;
use crate::v3::time::Timestamp;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Node {
    pub name: NodeName,
    pub member: MemberId,
    pub api_address: String,
    pub cluster_address: String,
    pub mesh_address: Ipv4Addr,
    pub serial: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub key_hash: String,
    pub report: Option<NodeReport>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    pub condition: NodeCondition,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unreachable_since: Option<Timestamp>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub drain: Option<Drain>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub usage: Option<NodeUsage>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub traffic: Option<Traffic>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub received_at: Option<Timestamp>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub returned: Option<u64>,
    pub published: u64,
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub in_use: BTreeSet<ReplicaId>,
    pub joined_at: Timestamp,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Drain {
    pub progressed_at: Timestamp,
    pub timed_out: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeReport {
    pub engine: Option<Engine>,
    pub labels: BTreeMap<String, String>,
    pub version: String,
    pub mesh: Option<MeshEnd>,
    pub isolation: Isolation,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub key_hash: String,
    #[serde(default)]
    pub keys: HeldKeys,
    #[serde(default)]
    pub workloads: Allowed,
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub addresses: BTreeSet<IpAddr>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub metrics_port: Option<u16>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub closed: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub host: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed_upgrade: Option<FailedUpgrade>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailedUpgrade {
    pub version: String,
    pub reason: String,
    pub at: Timestamp,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Isolation {
    #[default]
    Pending,
    Verified,
    Unavailable {
        code: ErrorCode,
        reason: String,
    },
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

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MeshEnd {
    pub public_key: MeshKey,
    pub port: u16,
    pub backend: MeshBackend,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MeshBackend {
    Kernel,
    Userspace,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Engine {
    pub version: String,
    pub api_version: String,
    pub arch: String,
    pub capacity: Resources,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NodeCondition {
    #[default]
    Reachable,
    Unreachable,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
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

    pub fn is_live(&self) -> bool {
        self.condition == NodeCondition::Reachable && self.report.is_some()
    }

    pub fn label(&self, key: &str) -> Option<&str> {
        let configured = || self.configured_labels()?.get(key);
        self.labels.get(key).or_else(configured).map(String::as_str)
    }

    pub fn configured_labels(&self) -> Option<&BTreeMap<String, String>> {
        self.report.as_ref().map(|report| &report.labels)
    }

    pub fn isolation(&self) -> &Isolation {
        self.report
            .as_ref()
            .map_or(&Isolation::Pending, |report| &report.isolation)
    }

    pub fn engine(&self) -> Option<&Engine> {
        self.report.as_ref()?.engine.as_ref()
    }

    pub fn host(&self) -> &str {
        self.api_address
            .rsplit_once(':')
            .map_or(self.api_address.as_str(), |(host, _)| host)
    }

    pub fn ports(&self) -> BTreeSet<u16> {
        let port = |address: &String| address.rsplit_once(':')?.1.parse().ok();
        let own = [&self.api_address, &self.cluster_address];
        let metrics = self.report.as_ref().and_then(|report| report.metrics_port);
        own.into_iter().filter_map(port).chain(metrics).collect()
    }

    pub fn addresses(&self) -> impl Iterator<Item = IpAddr> {
        let reported = self.report.iter().flat_map(|report| &report.addresses);
        let host = self.host().trim_matches(['[', ']']).parse().ok();
        reported.copied().chain(host)
    }
}
