//! The status of a failing deployment includes the reason of the first replica that failed.

use std::assert_matches;
use std::collections::BTreeMap;

use jaco_core::cluster::Command;
use jaco_core::cluster::deployment::{Cause, Phase, ReplicaState};
use jaco_core::error::ErrorCode;
use jaco_core::id::{DeploymentName, NodeName};
use jaco_core::status::overview::{Status, status};
use jaco_testkit::builders::{Cluster, deployment, seen, service};

use crate::support::updates::{WaitOutcome, outcome};

/// Advances time while every container fails to start.
fn fail(cluster: &mut Cluster) {
    let nodes: Vec<NodeName> = cluster.state.nodes.keys().cloned().collect();
    for _ in 0..100 {
        cluster.schedule();
        cluster.obey();
        for node in &nodes {
            let here = cluster
                .state
                .replicas()
                .filter(|replica| replica.node == *node && replica.phase != Phase::Stopping);
            let broken = here.map(|replica| {
                let mut observed = seen(replica, ReplicaState::Failed);
                observed.observation.cause = Some(Cause {
                    code: None,
                    message: format!("{} is broken", replica.spec_hash),
                    details: BTreeMap::new(),
                    kind: None,
                });
                observed
            });
            let (node, observations) = (node.clone(), broken.collect());
            cluster.must(Command::Observe { node, observations });
        }
        cluster.now.0 += 10_000;
    }
}

#[test]
fn stale_pull_failure_does_not_end_the_wait() {
    let mut cluster = Cluster::of(1);
    let spec = deployment("d", [("web", service(1, "a"))]);
    cluster.deploy(spec).unwrap();
    cluster.schedule();
    let replica = cluster.state.replicas().next().unwrap().clone();
    let mut failed = seen(&replica, ReplicaState::Pending);
    let details = [("attempt", "3"), ("revision", "1")];
    let details = details.map(|(key, value)| (key.to_owned(), value.to_owned()));
    failed.observation.cause = Some(Cause {
        code: Some(ErrorCode::ImagePullFailed),
        message: "manifest unknown".to_owned(),
        details: BTreeMap::from(details),
        kind: None,
    });
    let (node, observations) = (replica.node.clone(), vec![failed]);
    cluster.must(Command::Observe { node, observations });
    assert_matches!(outcome(&cluster), WaitOutcome::Stuck(_));

    let services = [("web", service(1, "a")), ("worker", service(1, "b"))];
    cluster.deploy(deployment("d", services)).unwrap();
    assert_eq!(outcome(&cluster), WaitOutcome::Moving);
}

fn apply_broken(cluster: &mut Cluster, hash: &str) -> Status {
    let spec = deployment("d", [("web", service(2, hash))]);
    cluster.deploy(spec).unwrap();
    fail(cluster);
    status(&cluster.state, Some(&DeploymentName::new("d")), None).unwrap()
}

#[test]
fn regression_failed_apply_shows_first_reason() {
    let mut cluster = Cluster::of(2);
    let first = apply_broken(&mut cluster, "a");
    let why = &first.deployments[0].status_details["web"];
    assert!(
        why.starts_with("2 of 2 replicas failed: d-web-1: "),
        "{why}"
    );
    assert!(why.ends_with("a is broken"), "{why}");
    let WaitOutcome::Stuck(reason) = outcome(&cluster) else {
        panic!("{first:?}");
    };
    assert!(reason.ends_with("a is broken"), "{reason}");

    // No revision has ever been healthy, so there is no rollback.
    let second = apply_broken(&mut cluster, "b");
    assert_eq!(second.deployments[0].applied_revision, 2);
    let why = &second.deployments[0].status_details["web"];
    assert!(why.contains("b is broken; no earlier revision"), "{why}");
}
