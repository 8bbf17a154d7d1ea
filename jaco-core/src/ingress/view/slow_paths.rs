//! The slow requests of all nodes, grouped by path (`jaco top --slow`).

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::route;
use crate::cluster::state::ClusterState;
use crate::id::{DeploymentName, Domain, NodeName, ServiceName};
use crate::ingress::slow_requests::SlowRequest;
use crate::time::Timestamp;

/// Maximum age of a request that is counted.
const WINDOW: Duration = Duration::from_secs(3_600);
/// Maximum number of paths in the output.
const MAX_PATHS: usize = 50;
/// Minimum length of a part of a path that counts as a UUID or a hash.
const MIN_HEX_LENGTH: usize = 16;

/// The output of `jaco top --slow`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SlowPaths {
    /// The paths, by descending total time.
    pub paths: Vec<SlowPath>,
    /// The nodes that did not respond, each with the reason.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub silent: BTreeMap<NodeName, String>,
}

/// The slow requests of the last hour that have the same route, method and path.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SlowPath {
    pub domain: Domain,
    pub method: String,
    /// The path, with `*` for numbers and IDs.
    pub path: String,
    pub deployment: DeploymentName,
    pub service: ServiceName,
    pub requests: usize,
    /// The number of responses with status 500 or above.
    pub errors: usize,
    pub median_millis: u64,
    pub max_millis: u64,
    pub total_millis: u64,
    pub last_at: Timestamp,
}

/// Groups requests by path. Omits those of routes that are not in `state`, which the caller may not
/// be allowed to see.
pub fn slow_paths(state: &ClusterState, requests: &[SlowRequest], now: Timestamp) -> Vec<SlowPath> {
    let routes = state.deployments.values().flat_map(|it| route::rows(it));
    let routes: BTreeMap<_, _> = routes
        .map(|row| (format!("{}{}", row.domain, row.path), row))
        .collect();
    let mut groups: BTreeMap<_, Vec<&SlowRequest>> = BTreeMap::new();
    for request in requests.iter().filter(|it| now.since(it.at) <= WINDOW) {
        let key = (&request.route, &request.method, pattern(&request.path));
        groups.entry(key).or_default().push(request);
    }
    let mut paths = Vec::new();
    for ((route, method, path), mut group) in groups {
        let Some(route) = routes.get(route) else {
            continue;
        };
        group.sort_by_key(|request| request.millis);
        let millis = group.iter().map(|request| request.millis);
        paths.push(SlowPath {
            domain: route.domain.clone(),
            method: method.clone(),
            path: if path.is_empty() {
                route.path.clone()
            } else {
                path
            },
            deployment: route.deployment.clone(),
            service: route.service.clone(),
            requests: group.len(),
            errors: group.iter().filter(|it| it.status >= 500).count(),
            median_millis: group[group.len() / 2].millis,
            max_millis: group[group.len() - 1].millis,
            total_millis: millis.fold(0, u64::saturating_add),
            last_at: group.iter().map(|it| it.at).max().unwrap_or(now),
        });
    }
    paths.sort_by_key(|path| Reverse(path.total_millis));
    paths.truncate(MAX_PATHS);
    paths
}

/// Replaces numbers, UUIDs and hashes in a path with `*`.
fn pattern(path: &str) -> String {
    let is_id = |part: &str| {
        let is_number = !part.is_empty() && part.bytes().all(|it| it.is_ascii_digit());
        let is_hex = part.bytes().all(|it| it.is_ascii_hexdigit() || it == b'-');
        is_number || is_hex && part.len() >= MIN_HEX_LENGTH
    };
    let parts = path.split('/').map(|it| if is_id(it) { "*" } else { it });
    parts.collect::<Vec<_>>().join("/")
}
