//! Checks that new members are ready and can reach the others.

use std::collections::BTreeSet;

use crate::cluster::node::NodeStatus;
use crate::health::doctor::{Finding, failures};
use crate::health::view::cluster::ClusterStatus;
use crate::network::view::check::NetworkCheck;

/// Returns a finding for each named node that cannot run containers yet.
pub fn not_ready(status: &ClusterStatus, names: &BTreeSet<&str>) -> Vec<Finding> {
    let problem = |name: &str| {
        let mut rows = status.nodes.iter();
        let row = rows.find(|row| row.hostname.as_str() == name);
        match row.map(|row| row.status) {
            Some(NodeStatus::Ready | NodeStatus::Draining | NodeStatus::DrainTimeout) => None,
            Some(NodeStatus::IsolationUnavailable) => Some("containers cannot be isolated yet"),
            Some(NodeStatus::DockerUnreachable) => Some("Docker is not responding"),
            Some(NodeStatus::Joining) => Some("the node is still joining"),
            Some(NodeStatus::Unreachable) | None => {
                Some("the cluster has no contact with the node")
            }
        }
    };
    let advice = "run `jaco doctor`, and check `journalctl --unit jaco` on the node";
    let lacking = names.iter().filter_map(|name| Some((name, problem(name)?)));
    let lacking = lacking.map(|(name, problem)| Finding::on(name, problem.to_owned(), advice));
    lacking.collect()
}

/// Returns the failed network checks that involve one of the named nodes.
pub fn unreachable_peers(checked: &NetworkCheck, names: &BTreeSet<&str>) -> Vec<Finding> {
    let is_new = |name: &str| names.contains(name);
    let rows = checked.checks.iter();
    failures(rows.filter(|row| is_new(row.node.as_str()) || is_new(&row.target)))
}
