//! `restart: "no"` and `on-failure`: a container that ends with exit code 0 has done its work.

use std::collections::BTreeMap;
use std::time::Duration;

use jaco_core::cluster::Command;
use jaco_core::cluster::deployment::{Replica, ReplicaState};
use jaco_core::manifest::spec::RestartCondition::{self, Always, Never, OnFailure};
use jaco_core::node::containers;
use jaco_core::node::report::{self, LocalReportInputs};
use jaco_core::ports::container_runtime::{ContainerStatus, ObservedContainer};
use jaco_core::time::Timestamp;
use jaco_core::view::replica::row;
use jaco_core::view::status::{DeploymentStatus, status};
use jaco_testkit::builders::{Cluster, deployment, seen, service};

/// When the node began to watch its engine.
const WATCHED_SINCE: Timestamp = Timestamp(1_000);

fn deployed(condition: RestartCondition) -> Cluster {
    let mut cluster = Cluster::of(2);
    let mut setup = service(1, "a");
    setup.restart.condition = condition;
    let spec = deployment("d", [("setup", setup)]);
    cluster.deploy(spec).unwrap();
    cluster.schedule();
    cluster
}

fn only(cluster: &Cluster) -> Replica {
    Replica::clone(cluster.state.replicas().next().unwrap())
}

/// The node reports that the container ended with this exit code at that time.
fn ended(cluster: &mut Cluster, exit_code: i64, at: Timestamp) {
    let replica = only(cluster);
    let container = ObservedContainer {
        id: format!("{}/{}", replica.id, replica.generation),
        replica: replica.id.clone(),
        spec_hash: replica.spec_hash.to_string(),
        generation: replica.generation,
        status: ContainerStatus::Exited,
        health: None,
        started_at: Some(at),
        finished_at: Some(at),
        exit_code,
        oom_killed: false,
        error: String::new(),
    };
    let local = LocalReportInputs {
        containers: BTreeMap::from([(replica.id.clone(), container)]),
        watched_since: Some(WATCHED_SINCE),
        ..LocalReportInputs::default()
    };
    let desired = containers::desired(&cluster.state, &replica.node);
    let observations = report::changes(&desired, &local, cluster.now);
    let node = replica.node;
    cluster.must(Command::Observe { node, observations });
}

/// How often the container was started again before it was given up or done.
fn restarts(cluster: &mut Cluster, exit_code: i64) -> u64 {
    for _ in 0..10 {
        ended(cluster, exit_code, WATCHED_SINCE);
        cluster.now = cluster.now + Duration::from_secs(60);
        while cluster.schedule() {}
    }
    only(cluster).generation
}

#[test]
fn what_ends_well_is_done_and_only_failures_are_tried_again() {
    for (condition, done, failed) in [
        (Always, false, true),
        (OnFailure, true, true),
        (Never, true, false),
    ] {
        let mut cluster = deployed(condition);
        let first = only(&cluster).generation;
        let again = restarts(&mut cluster, 0) > first;
        assert_eq!(!again, done, "{condition:?}");
        assert_eq!(only(&cluster).state() == ReplicaState::Completed, done);
        let told = status(&cluster.state, None, None).unwrap();
        let is_active = told.deployments[0].status == DeploymentStatus::Active;
        assert_eq!(is_active, done, "{condition:?}");
        let mut cluster = deployed(condition);
        assert_eq!(restarts(&mut cluster, 1) > first, failed, "{condition:?}");
        // Another node would try it again too.
        let is_given_up = only(&cluster).state() == ReplicaState::Failed;
        assert!(is_given_up || condition != Never);
    }
}

#[test]
fn a_service_that_always_ends_well_is_told_what_to_write() {
    let mut cluster = deployed(Always);
    ended(&mut cluster, 0, WATCHED_SINCE);
    let deployment = &cluster.state.deployments["d"];
    let told = row(&cluster.state, deployment, &only(&cluster)).message;
    assert!(told.unwrap().contains("restart: on-failure"));
}

#[test]
fn a_server_that_a_reboot_stopped_runs_again() {
    let mut cluster = deployed(OnFailure);
    let replica = only(&cluster);
    let (node, observations) = (
        replica.node.clone(),
        vec![seen(&replica, ReplicaState::Running)],
    );
    cluster.must(Command::Observe { node, observations });
    ended(&mut cluster, 0, Timestamp(999));
    assert_eq!(only(&cluster).state(), ReplicaState::Failed);
    cluster.now = cluster.now + Duration::from_secs(60);
    while cluster.schedule() {}
    assert_eq!(only(&cluster).generation, replica.generation + 1);
}
