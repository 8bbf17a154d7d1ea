//! The user-facing status of lost nodes and their replicas.

use std::collections::BTreeSet;

use jaco_core::cluster::Command;
use jaco_core::cluster::deployment::ReplicaState;
use jaco_core::cluster::node::{NodeCondition, NodeStatus};
use jaco_core::cluster::node_findings::NodeFinding;
use jaco_core::cluster::volume_copies::CopyRecord;
use jaco_core::cluster::volumes::VolumeId;
use jaco_core::health::doctor::diagnose;
use jaco_core::health::view::cluster;
use jaco_core::id::NodeName;
use jaco_core::manifest::spec::VolumeSpec;
use jaco_core::ports::consensus::ConsensusStatus;
use jaco_core::status::node_loss::explain_refusal;
use jaco_core::status::overview::{DeploymentStatus, status};
use jaco_core::status::replica::{detail, exec_target};
use jaco_testkit::builders::{Cluster, data_mount, deployment, seen, service};

use crate::support::copies::with_standby;

fn lose(cluster: &mut Cluster, node: &str) {
    cluster.must(Command::NodeCondition {
        node: node.into(),
        condition: NodeCondition::Unreachable,
    });
}

#[test]
fn stateful_replica_is_shown_waiting_for_its_node() {
    let mut cluster = Cluster::of(3);
    let mut db = service(1, "a");
    db.container.mounts.push(data_mount());
    let mut spec = deployment("shop", [("db", db), ("web", service(1, "b"))]);
    let volume = VolumeSpec::of("shop", "data");
    let engine_name = volume.engine_name.clone();
    spec.volumes.insert("data".to_owned(), volume);
    cluster.deploy(spec).unwrap();
    cluster.settle();
    let db = cluster.state.replica(&"shop-db-1".into()).unwrap().clone();
    let home = db.node.to_string();
    // Another node has an older copy.
    let other = cluster.state.nodes.keys().find(|node| **node != db.node);
    let id = VolumeId {
        deployment: "shop".into(),
        volume: engine_name,
        node: other.unwrap().clone(),
    };
    cluster.must(Command::VolumeHeld { id, is_held: true });

    lose(&mut cluster, &home);
    cluster.settle();
    let seen = status(&cluster.state, None, None).unwrap();
    let row = seen.replicas.iter().find(|row| row.id == db.id).unwrap();
    assert_eq!((row.state, row.started_at), (ReplicaState::Pending, None));
    let why = row.message.as_ref().unwrap();
    let expected = format!("waiting for {home}, which has its data");
    assert!(
        why.starts_with(&format!("node {home} has been unreachable since ")),
        "{why}"
    );
    assert!(why.ends_with(&expected), "{why}");
    let deployment = &seen.deployments[0];
    assert_eq!(deployment.status, DeploymentStatus::Pending);
    assert!(deployment.status_details["db"].ends_with(&expected));
    let web = seen
        .replicas
        .iter()
        .find(|row| row.service.as_str() == "web");
    assert_eq!(web.unwrap().state, ReplicaState::Running);

    let why = detail(&cluster.state, &db.id).unwrap();
    for row in why.placement.iter().filter(|row| !row.chosen) {
        assert_eq!(row.reason, format!("its data is on {home}"));
    }

    let node = home.as_str().into();
    let condition = NodeCondition::Reachable;
    cluster.must(Command::NodeCondition { node, condition });
    cluster.settle();
    let seen = status(&cluster.state, None, None).unwrap();
    assert_eq!(seen.deployments[0].status, DeploymentStatus::Active);
}

#[test]
fn unreachable_nodes_are_marked_without_a_leader() {
    let state = Cluster::of(3).state;
    let shown = cluster::status(&state, &ConsensusStatus::default());
    let shown = shown.without(&BTreeSet::from(["n2".into()]));
    let lost = shown.nodes.iter();
    let lost = lost.filter(|row| row.status == NodeStatus::Unreachable);
    let lost: Vec<&str> = lost.map(|row| row.hostname.as_str()).collect();
    assert_eq!(lost, ["n2"]);
}

#[test]
fn advice_for_a_lost_node_restores_before_it_removes() {
    let mut cluster = Cluster::of(3);
    let mut db = service(1, "a");
    db.container.mounts.push(data_mount());
    let mut spec = deployment("shop", [("db", db), ("web", service(3, "b"))]);
    let volume = VolumeSpec::of("shop", "data");
    spec.volumes.insert("data".to_owned(), volume.clone());
    cluster.deploy(spec).unwrap();
    cluster.settle();

    let backup = serde_json::json!({
        "id": "1", "at": cluster.now, "bytes": 1, "added_bytes": 1, "origin": "",
        "is_replaced": false,
    });
    let record = CopyRecord {
        backup: Some(serde_json::from_value(backup).unwrap()),
        ..CopyRecord::default()
    };
    let records = [(volume.engine_name, record)].into();
    cluster
        .state
        .volume_copies
        .records
        .insert("shop".into(), records);

    let db = cluster.state.replica(&"shop-db-1".into()).unwrap().clone();
    lose(&mut cluster, db.node.as_str());

    let findings = diagnose(&cluster.state, &ConsensusStatus::default(), None).findings;
    let finding = findings
        .iter()
        .find(|finding| finding.node.is_some())
        .unwrap();
    assert_eq!(
        finding.problem,
        "node is unreachable; services down: shop/db"
    );
    let restore = finding.advice.find("`jaco backup restore shop/data`");
    assert!(
        restore.is_some() && restore < finding.advice.find("--force"),
        "{}",
        finding.advice
    );

    let why = detail(&cluster.state, &db.id).unwrap().row.details;
    let removal = Command::NodeRemove {
        node: db.node.clone(),
        force: false,
        is_compromised: false,
    };
    let refusal = cluster.apply(removal).unwrap_err();
    let refusal = explain_refusal(&cluster.state, &db.node, refusal);
    for details in [why, refusal.details] {
        assert_eq!(details["services_down"], "shop/db");
        assert_eq!(details["advice"], finding.advice);
    }
}

#[test]
fn exec_enters_a_starting_replica_unless_its_node_is_lost() {
    let mut cluster = Cluster::of(2);
    cluster
        .deploy(deployment("shop", [("web", service(1, "a"))]))
        .unwrap();
    cluster.schedule();
    assert!(exec_target(&cluster.state, "shop/web").is_err());

    let web = cluster.state.replica(&"shop-web-1".into()).unwrap().clone();
    cluster.must(Command::Observe {
        node: web.node.clone(),
        observations: vec![seen(&web, ReplicaState::Starting)],
    });
    assert_eq!(exec_target(&cluster.state, "shop/web").unwrap().id, web.id);

    lose(&mut cluster, web.node.as_str());
    assert!(exec_target(&cluster.state, "shop/web").is_err());
}

#[test]
fn full_disk_is_the_reason_until_the_next_report() {
    let mut cluster = Cluster::of(3);
    let node = NodeName::new("n3");
    let report = Box::new(cluster.state.nodes[&node].report.clone().unwrap());
    let finding = |cluster: &Cluster| {
        let findings = diagnose(&cluster.state, &ConsensusStatus::default(), None).findings;
        let mut findings = findings.into_iter();
        findings.find(|finding| finding.node.is_some()).unwrap()
    };

    cluster.must(Command::ReportOfNode(node.clone(), NodeFinding::DiskFull));
    lose(&mut cluster, "n3");
    let full = finding(&cluster);
    assert!(full.problem.contains("its disk is full"), "{full:?}");
    assert!(!full.advice.contains("--force"), "{full:?}");

    cluster.must(Command::NodeReport { node, report });
    assert_eq!(finding(&cluster).problem, "node is unreachable");
}

#[test]
fn full_disk_under_a_database_is_no_reason_to_recover() {
    let (mut cluster, node, _) = with_standby();

    cluster.must(Command::ReportOfNode(node.clone(), NodeFinding::DiskFull));
    lose(&mut cluster, node.as_str());

    let findings = diagnose(&cluster.state, &ConsensusStatus::default(), None).findings;
    let advice = Vec::from_iter(findings.into_iter().map(|finding| finding.advice)).join("\n");
    assert!(advice.contains("free space"), "{advice}");
    assert!(!advice.contains("--force"), "{advice}");
}
