//! Resource usage of nodes and replicas, traffic of routes, and changes in progress (`jaco top`).

use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::cluster::{NodeRow, nodes};
use crate::cluster::deployment::ReplicaState;
use crate::cluster::node::Node;
use crate::cluster::state::ClusterState;
use crate::cluster::traffic::{Responses, Traffic};
use crate::id::{DeploymentName, Domain, NodeName, ReplicaId, ServiceName};
use crate::ingress::view::route::RouteRow;
use crate::status::overview::{DeploymentRow, DeploymentStatus, status};
use crate::status::verdict::{Headline, verdict};

/// The output of `jaco top`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Top {
    pub nodes: Vec<NodeRow>,
    /// The replicas, by descending CPU usage.
    pub replicas: Vec<ReplicaUsage>,
    /// The routes, by descending request rate.
    #[serde(default)]
    pub routes: Vec<RouteUsage>,
    /// The deployments that have not converged.
    pub changing: Vec<DeploymentRow>,
}

/// The resource usage of a replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReplicaUsage {
    pub id: ReplicaId,
    pub host: NodeName,
    pub state: ReplicaState,
    /// The five-minute average in thousandths of a core, or `None` until its node has measured it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cpu_millis: Option<u64>,
    /// The five-minute average in bytes, or `None` until its node has measured it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub memory_bytes: Option<u64>,
}

/// The traffic of a route, summed over all nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RouteUsage {
    pub domain: Domain,
    pub path: String,
    pub deployment: DeploymentName,
    pub service: ServiceName,
    /// The request rate. Like the other figures, it comes from each node's last report.
    pub requests_per_minute: u64,
    /// The rate of responses with status 500 or above.
    pub errors_per_minute: u64,
    /// The median response time, or `None` if there were no requests.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub median_micros: Option<u64>,
    /// The 95th percentile of the response time, or `None` if there were no requests.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub p95_micros: Option<u64>,
}

/// Returns the resource usage and traffic recorded in the state.
pub fn top(state: &ClusterState) -> Top {
    let mut replicas: Vec<ReplicaUsage> = state
        .replicas()
        .map(|replica| ReplicaUsage {
            id: replica.id.clone(),
            host: replica.node.clone(),
            state: replica.state(),
            cpu_millis: replica.usage.map(|used| used.cpu_millis),
            memory_bytes: replica.usage.map(|used| used.memory_bytes),
        })
        .collect();
    replicas.sort_by(|a, b| {
        let used = |row: &ReplicaUsage| (row.cpu_millis, row.memory_bytes);
        used(b).cmp(&used(a)).then_with(|| a.id.cmp(&b.id))
    });
    // This can fail only for a named deployment or service.
    let all = status(state, None, None).unwrap_or_default();
    let mut changing = all.deployments;
    changing.retain(|row| {
        row.status != DeploymentStatus::Active
            || verdict(state, &state.deployments[&row.name]).headline == Headline::Down
    });
    Top {
        nodes: nodes(state).nodes,
        replicas,
        routes: routes(state, all.routes),
        changing,
    }
}

/// Returns the traffic on these routes, from all nodes with a recent report.
fn routes(state: &ClusterState, rows: Vec<RouteRow>) -> Vec<RouteUsage> {
    let heard = |node: &&Arc<Node>| node.usage.is_some_and(|usage| usage.counts(state.clock));
    let traffic = state.nodes.values().filter(heard);
    let traffic: Vec<&Traffic> = traffic.filter_map(|node| node.traffic.as_ref()).collect();
    let usage = |row: RouteRow| {
        let name = format!("{}{}", row.domain, row.path);
        let (mut all, mut requests, mut errors) = (Responses::default(), 0, 0);
        for node in &traffic {
            if let Some(served) = node.routes.get(&name) {
                all.add(served);
                requests += per_minute(served.count(), node.span);
                errors += per_minute(served.errors, node.span);
            }
        }
        RouteUsage {
            domain: row.domain,
            path: row.path,
            deployment: row.deployment,
            service: row.service,
            requests_per_minute: requests,
            errors_per_minute: errors,
            median_micros: all.percentile(50),
            p95_micros: all.percentile(95),
        }
    };
    let mut routes: Vec<RouteUsage> = rows.into_iter().map(usage).collect();
    routes.sort_by_key(|route| Reverse(route.requests_per_minute));
    routes
}

/// Converts a count over `span` to a rounded rate per minute.
fn per_minute(count: u64, span: Duration) -> u64 {
    let span = span.as_millis().max(1);
    let rate = (u128::from(count) * 60_000 + span / 2) / span;
    u64::try_from(rate).unwrap_or(u64::MAX)
}
