//! In which order the nodes of a cluster get another version (spec 11, Self-upgrade).

use std::collections::BTreeSet;

use super::{Visit, silent, unready};
use crate::cluster::node::NodeStatus;
use crate::release::{Release, Version};
use crate::view::cluster::{ClusterStatus, MemberRow};
use crate::view::doctor::Finding;

/// A host that gets another version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Upgrade {
    /// Its place among the visits.
    pub host: usize,
    pub installed: Version,
    /// What it is to install.
    pub url: String,
}

/// The upgrades that give every node this release, one after the other. The leader is last, so that
/// the cluster changes it only once. Nodes that have the release already are left out.
///
/// # Errors
/// Everything that is in the way.
pub fn upgrades(visits: &[Visit], release: &Release) -> Result<Vec<Upgrade>, Vec<Finding>> {
    let mut found: Vec<Finding> = visits.iter().filter_map(silent).collect();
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
            refuse("the host is no member of a cluster", "leave it out");
            continue;
        }
        if visit.cluster() != cluster {
            refuse(
                "the host is a member of another cluster",
                "upgrade that one apart",
            );
            continue;
        }
        let release = release.for_machine(&facts.machine);
        let told = facts.jaco.as_deref().unwrap_or_default();
        let installed = told.strip_prefix("jaco ").unwrap_or(told).parse();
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
        found.extend(unfit(status, visits));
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

/// What a cluster lacks that is to lose one node after the other for a moment.
fn unfit(status: &ClusterStatus, visits: &[Visit]) -> Vec<Finding> {
    let hostnames = visits.iter().filter_map(|visit| visit.facts());
    let hostnames: BTreeSet<&str> = hostnames.map(|facts| &*facts.hostname).collect();
    let names: BTreeSet<&str> = status
        .nodes
        .iter()
        .map(|row| row.hostname.as_str())
        .collect();
    // A daemon that was just restarted is back in a moment, which the caller waits for.
    let is_back = |row: &&MemberRow| row.status != NodeStatus::Joining;
    let settled = status.nodes.iter().filter(is_back);
    let mut found = unready(status, &settled.map(|row| row.hostname.as_str()).collect());
    // A host that nobody could log in to has no name yet.
    if visits.iter().all(|visit| visit.facts().is_some()) {
        let left_out = names.difference(&hostnames).map(|name| {
            let problem = "the node is not among the hosts".to_owned();
            Finding::on(name, problem, "name every node: all get the same version")
        });
        found.extend(left_out);
    }
    if status.leader.is_none() {
        found.push(Finding {
            node: None,
            problem: "there is no leader".to_owned(),
            advice: "run `jaco doctor`".to_owned(),
        });
    }
    found
}
