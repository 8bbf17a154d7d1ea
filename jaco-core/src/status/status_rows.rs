//! The documents of `jaco status` and `jaco get`.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::replica::ReplicaRow;
use super::verdict::model::Verdict;
use crate::cluster::rollout::RolloutStatus;
use crate::id::{DeploymentKind, DeploymentName, NodeName, ReplicaId, ServiceName};
use crate::images::Digest;
use crate::ingress::view::cert::CertRow;
use crate::ingress::view::route::RouteRow;
use crate::network::view::floating::FloatingRow;
use crate::time::Timestamp;

/// The output of `jaco status`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StatusReport {
    /// True if the node reaches no majority, so that everything here may be out of date.
    #[serde(default)]
    pub stale: bool,
    /// The verdict on each deployment, in the order of their rows.
    #[serde(default)]
    pub verdicts: Vec<Verdict>,
    /// The members that do not respond to the leader.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unreachable_nodes: Vec<NodeName>,
    /// In the status of one deployment, the lasting host name of each service with data.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub hostnames: BTreeMap<ServiceName, String>,
    /// The lasting host name of each replica with data.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub replica_hostnames: BTreeMap<ReplicaId, String>,
    /// In the status of one deployment, its services and volumes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parts: Option<DeployedParts>,
    /// The problems of managed DNS records, in the words of `jaco doctor`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub dns_problems: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub floating_addresses: Vec<FloatingRow>,
    #[serde(flatten)]
    pub status: Status,
}

/// The services and volumes of a deployment's current revision.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DeployedParts {
    pub services: BTreeSet<ServiceName>,
    /// The keys of volumes, and the paths of binds that are data.
    pub volumes: BTreeSet<String>,
    /// The digest of each service whose image is pinned.
    pub digests: BTreeMap<ServiceName, Digest>,
    /// The jobs that run only on a schedule or on request.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub jobs: BTreeSet<ServiceName>,
}

impl StatusReport {
    /// Drops the deployments that lists for people omit.
    pub fn retain_listed(&mut self) {
        self.status.deployments.retain(DeploymentRow::is_listed);
        self.verdicts
            .retain(|verdict| verdict.deployment.kind() != DeploymentKind::Api);
    }
}

/// The tables of `jaco status`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Status {
    pub deployments: Vec<DeploymentRow>,
    pub replicas: Vec<ReplicaRow>,
    pub routes: Vec<RouteRow>,
    pub certs: Vec<CertRow>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub schedules: Vec<ScheduledJobRow>,
    /// The volumes that have backups or a standby copy.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub volumes: Vec<crate::volumes::view::volume_copies::CopyRow>,
}

/// A scheduled service in the output of `jaco status`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ScheduledJobRow {
    pub deployment: DeploymentName,
    pub service: ServiceName,
    pub cron: String,
    pub timezone: String,
    /// The time at which the next run is due.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_run_at: Option<Timestamp>,
}

/// The output of `jaco ls`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DeploymentList {
    pub deployments: Vec<DeploymentRow>,
}

/// The output of `jaco get replicas`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReplicaList {
    pub replicas: Vec<ReplicaRow>,
}

/// The output of `jaco get routes`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RouteList {
    pub routes: Vec<RouteRow>,
}

/// A deployment in the output of `jaco status`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DeploymentRow {
    pub name: DeploymentName,
    pub applied_revision: u64,
    /// The newest kept revision before the applied one. `jaco rollback` skips it if it failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous_revision: Option<u64>,
    pub status: DeploymentStatus,
    /// The reason why each unconverged service is not in its desired state, and the errors of each
    /// failing route under `route <domain><path>`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub status_details: BTreeMap<String, String>,
    /// The latest rollout of each service that had one.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub rollouts: BTreeMap<ServiceName, RolloutStatus>,
}

impl DeploymentRow {
    /// Returns true if lists for people have this row. They omit that of the exposed API.
    pub fn is_listed(&self) -> bool {
        self.name.kind() != DeploymentKind::Api
    }
}

/// The status of a deployment. See `docs/reference/states.md`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum DeploymentStatus {
    Pending,
    Progressing,
    Active,
    RollingBack,
    Deleting,
}
