//! Plans the order in which the nodes of a cluster are upgraded. See `docs/operations/upgrades.md`.

use std::collections::BTreeSet;

use super::{InspectedHost, not_ready, unreachable_finding};
use crate::cluster::node::NodeStatus;
use crate::health::doctor::Finding;
use crate::health::view::cluster::{ClusterStatus, MemberRow};
use crate::release::{Release, Version};

/// The upgrade of one host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Upgrade {
    /// The index of the host in the list of probes.
    pub host: usize,
    pub installed: Version,
    /// The URL of the release to install.
    pub url: String,
}

/// Returns the upgrades that bring every node to this release, in order. The leader is last, so
/// that leadership changes only once. Nodes that already run the release are skipped.
///
/// # Errors
///
/// Returns all problems that block the upgrade.
pub fn upgrades(visits: &[InspectedHost], release: &Release) -> Result<Vec<Upgrade>, Vec<Finding>> {
    let mut found: Vec<Finding> = visits.iter().filter_map(unreachable_finding).collect();
    let mut order = Vec::new();
    let statuses = visits
        .iter()
        .filter_map(|visit| visit.facts()?.status.as_ref());
    let known = statuses.max_by_key(|status| (status.leader.is_some(), status.raft_index));
    let cluster = known.and_then(|status| status.cluster_id.as_ref());
    for (host, visit) in visits.iter().enumerate() {
        let Some(facts) = visit.facts() else { continue };
        let mut refuse = |problem: &str, advice: &str| {
            found.push(Finding::on(&visit.target, problem.to_owned(), advice));
        };
        if visit.cluster().is_none() {
            refuse("the host is not a member of a cluster", "omit it");
            continue;
        }
        if visit.cluster() != cluster {
            refuse(
                "the host is a member of another cluster",
                "upgrade that cluster separately",
            );
            continue;
        }
        let release = release.for_machine(&facts.machine);
        let reported = facts.jaco.as_deref().unwrap_or_default();
        let installed = reported.strip_prefix("jaco ").unwrap_or(reported).parse();
        let installed = installed.and_then(|version| release.follows(version).map(|()| version));
        match installed {
            Ok(installed) if installed == release.version => {}
            Ok(installed) => order.push(Upgrade {
                host,
                installed,
                url: release.url_of(&release.file()),
            }),
            Err(error) => refuse(&error.message, "choose another release"),
        }
    }
    if let Some(status) = known {
        found.extend(upgrade_blockers(status, visits));
        let is_leader = |upgrade: &Upgrade| {
            let hostname = visits[upgrade.host].facts().map(|facts| &*facts.hostname);
            hostname == status.leader.as_ref().map(|leader| leader.as_str())
        };
        order.sort_by_key(is_leader);
    }
    if found.is_empty() {
        Ok(order)
    } else {
        Err(found)
    }
}

/// Returns the problems that make it unsafe to restart the cluster's nodes one at a time.
fn upgrade_blockers(status: &ClusterStatus, visits: &[InspectedHost]) -> Vec<Finding> {
    let hostnames = visits.iter().filter_map(|visit| visit.facts());
    let hostnames: BTreeSet<&str> = hostnames.map(|facts| &*facts.hostname).collect();
    let names: BTreeSet<&str> = status
        .nodes
        .iter()
        .map(|row| row.hostname.as_str())
        .collect();
    // Ignore joining nodes: the caller waits for a daemon that was just restarted.
    let is_back = |row: &&MemberRow| row.status != NodeStatus::Joining;
    let settled = status.nodes.iter().filter(is_back);
    let mut found = not_ready(status, &settled.map(|row| row.hostname.as_str()).collect());
    // The hostname of an unreachable host is unknown, so it would be reported as missing.
    if visits.iter().all(|visit| visit.facts().is_some()) {
        let left_out = names.difference(&hostnames).map(|name| {
            let problem = "the node is not among the hosts".to_owned();
            Finding::on(
                name,
                problem,
                "list every node: they must all run the same version",
            )
        });
        found.extend(left_out);
    }
    if status.leader.is_none() {
        found.push(Finding::new("there is no leader", "run `jaco doctor`"));
    }
    found
}
