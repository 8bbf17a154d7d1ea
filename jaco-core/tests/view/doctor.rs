//! The findings of `jaco doctor` for a state.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use jaco_core::cluster::node::{HostProblem, MeshBackend, Node, NodeCondition};
use jaco_core::cluster::{ClusterState, Command};
use jaco_core::health::doctor::diagnose;
use jaco_core::id::NodeName;
use jaco_core::ports::consensus::ConsensusStatus;
use jaco_testkit::builders::Cluster;

/// Returns the findings when the members with ids up to `voters` vote.
fn found(state: &ClusterState, voters: u64) -> Vec<String> {
    let consensus = ConsensusStatus {
        voters: (1..=voters).collect(),
        leader: Some(1),
        ..ConsensusStatus::default()
    };
    let findings = diagnose(state, &consensus, None).findings.into_iter();
    let line = findings.map(|it| {
        assert!(!it.advice.is_empty(), "{} has no advice", it.problem);
        let node = it.node.map(|node| format!("{node}: ")).unwrap_or_default();
        format!("{node}{}", it.problem)
    });
    line.collect()
}

fn change(cluster: &mut Cluster, node: &str, change: impl FnOnce(&mut Node)) {
    let node = cluster.state.nodes.get_mut(&NodeName::new(node)).unwrap();
    change(Arc::make_mut(node));
}

/// Returns a healthy cluster with kernel WireGuard.
fn healthy(nodes: usize) -> Cluster {
    let mut cluster = Cluster::of(nodes);
    for number in 1..=nodes {
        change(&mut cluster, &format!("n{number}"), |node| {
            let mesh = node.report.as_mut().unwrap().mesh.as_mut();
            mesh.unwrap().backend = MeshBackend::Kernel;
        });
    }
    cluster
}

#[test]
fn healthy_cluster_has_no_findings() {
    for nodes in [1, 3] {
        assert!(found(&healthy(nodes).state, nodes as u64).is_empty());
    }
}

#[test]
fn backup_is_due_after_a_week() {
    let mut cluster = healthy(1);
    let day = Duration::from_secs(86_400);
    cluster.state.clock = cluster.state.clock + day * 6;
    assert!(
        found(&cluster.state, 1).is_empty(),
        "a new cluster has a week for its first backup"
    );
    cluster.state.clock = cluster.state.clock + day;
    assert_eq!(found(&cluster.state, 1), ["there is no backup"]);
    cluster.must(Command::BackupBegun);
    assert!(!found(&cluster.state, 1).is_empty(), "it may have failed");
    cluster.must(Command::BackupTaken);
    assert!(found(&cluster.state, 1).is_empty());
    cluster.state.clock = cluster.state.clock + day * 7;
    assert!(found(&cluster.state, 1)[0].starts_with("last backup: "));
}

#[test]
fn missing_leader_is_reported() {
    let findings = diagnose(&healthy(3).state, &ConsensusStatus::default(), None).findings;
    assert!(findings[0].problem.contains("no leader"), "{findings:?}");
}

#[test]
fn lack_of_spare_voter_is_reported() {
    let mut cluster = healthy(3);
    change(&mut cluster, "n3", |node| {
        node.condition = NodeCondition::Unreachable;
    });
    let lost = [
        "n3: node is unreachable",
        "losing one more node would make the cluster read-only",
    ];
    assert_eq!(found(&cluster.state, 3), lost);
    let two = found(&healthy(2).state, 1);
    assert_eq!(two, ["losing n1 would make the cluster read-only"]);
}

#[test]
fn node_problems_are_reported_with_advice() {
    let mut cluster = healthy(3);
    change(&mut cluster, "n2", |node| {
        let report = node.report.as_mut().unwrap();
        "0.9.0".clone_into(&mut report.version);
        report.closed = BTreeMap::from([("0.0.0.0:80".to_owned(), "in use".to_owned())]);
        report.host = BTreeMap::from([(
            "data_disk".to_owned(),
            HostProblem::new("it is full", "free it"),
        )]);
    });
    let expected = [
        "n2: the ingress cannot listen on 0.0.0.0:80: in use",
        "n2: it is full",
        concat!(
            "nodes run different versions: ",
            env!("CARGO_PKG_VERSION"),
            ", 0.9.0"
        ),
    ];
    assert_eq!(found(&cluster.state, 3), expected);
    change(&mut cluster, "n2", |node| {
        node.report.as_mut().unwrap().engine = None;
    });
    assert!(found(&cluster.state, 3).contains(&"n2: Docker is not responding".to_owned()));
}

#[test]
fn missing_wireguard_module_is_reported_once() {
    let expected = "the kernel has no WireGuard module on n1, n2, n3, so the mesh uses more CPU";

    assert_eq!(found(&Cluster::of(3).state, 3), [expected]);
}
