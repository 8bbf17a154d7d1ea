//! Tests `restart: "no"` and `on-failure`, under which exit code 0 completes a replica.

use std::collections::BTreeMap;
use std::time::Duration;

use jaco_core::cluster::Command;
use jaco_core::cluster::deployment::{Replica, ReplicaState};
use jaco_core::manifest::spec::RestartCondition;
use jaco_core::manifest::spec::RestartCondition::{Always, Never, OnFailure};
use jaco_core::node::containers;
use jaco_core::node::containers::report::{self, LocalReportInputs};
use jaco_core::ports::container_runtime::{ContainerStatus, ObservedContainer};
use jaco_core::status::overview::{DeploymentStatus, status};
use jaco_core::time::Timestamp;
use jaco_testkit::builders::{Cluster, deployment, seen, service};

/// The time at which the node started watching Docker.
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

/// Reports that the container exited with `exit_code` at time `at`.
fn ended(cluster: &mut Cluster, exit_code: i64, at: Timestamp) {
    ended_on_host(cluster, exit_code, at, Timestamp(0));
}

/// The same for a host that started at `booted_at`.
fn ended_on_host(cluster: &mut Cluster, exit_code: i64, at: Timestamp, booted_at: Timestamp) {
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
    let observations = report::changes_since_boot(&desired, &local, booted_at, cluster.now);
    let node = replica.node;
    cluster.must(Command::Observe { node, observations });
}

/// Returns the number of restarts until the replica completes or JACO gives up on it.
fn restarts(cluster: &mut Cluster, exit_code: i64) -> u64 {
    for _ in 0..10 {
        ended(cluster, exit_code, WATCHED_SINCE);
        cluster.now = cluster.now + Duration::from_secs(60);
        while cluster.schedule() {}
    }
    only(cluster).generation
}

#[test]
fn only_non_zero_exits_are_restarted() {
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
        let reported = status(&cluster.state, None, None).unwrap();
        let is_active = reported.deployments[0].status == DeploymentStatus::Active;
        assert_eq!(is_active, done, "{condition:?}");
        let mut cluster = deployed(condition);
        assert_eq!(restarts(&mut cluster, 1) > first, failed, "{condition:?}");
        // Relocating the replica would amount to a restart.
        let is_given_up = only(&cluster).state() == ReplicaState::Failed;
        assert!(is_given_up || condition != Never);
    }
}

#[test]
fn service_stopped_by_a_reboot_is_restarted() {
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

#[test]
fn reboot_is_not_a_crash_and_hides_none() {
    let (before_boot, booted_at) = (Timestamp(100), Timestamp(500));
    let outcome = |cluster: &Cluster| {
        let replica = only(cluster);
        (
            replica.crashes.len(),
            replica.observed.cause.unwrap().message,
        )
    };

    // The second report must not revise the first.
    let mut rebooted = deployed(Always);
    for _ in 0..2 {
        ended_on_host(&mut rebooted, 143, before_boot, booted_at);
        let message = "the container stopped because its host restarted";
        assert_eq!(outcome(&rebooted), (0, message.to_owned()));
    }

    let mut crashed = deployed(Never);
    ended(&mut crashed, 3, before_boot);
    ended_on_host(&mut crashed, 3, before_boot, booted_at);
    let message = "the container exited with code 3";
    assert_eq!(outcome(&crashed), (1, message.to_owned()));
}
