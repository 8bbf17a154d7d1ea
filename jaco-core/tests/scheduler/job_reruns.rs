//! Tests an unchanged job after the replacement of a service that it depends on.

use jaco_core::cluster::deployment::ReplicaState;
use jaco_testkit::builders::Cluster;

use crate::support::shop::{observe, only};
use crate::support::updates::{run, update};

const COMPOSE: &str = "
services:
  broker: {image: 'broker:TAG', BROKER}
  db: {image: d, volumes: ['data:/data']}
  topics: {image: t, deploy: {mode: replicated-job}, depends_on: [DEPENDENCIES]}
volumes: {data: {}, queue: {}}
";

/// Returns true if the job runs again after an update of the broker.
fn runs_again(broker: &str, dependencies: &str) -> bool {
    let compose = COMPOSE
        .replace("BROKER", broker)
        .replace("DEPENDENCIES", dependencies);
    let mut cluster = Cluster::of(3);
    update(&mut cluster, "", &compose, 1);

    let first = only(&cluster, "topics");
    observe(&mut cluster, &first, ReplicaState::Completed);
    run(&mut cluster);

    update(&mut cluster, "", &compose, 2);
    assert_eq!(only(&cluster, "broker").revision, 2);
    only(&cluster, "topics").state() == ReplicaState::Running
}

#[test]
fn job_runs_again_if_its_work_was_in_the_container() {
    assert!(runs_again("tmpfs: /queue", "broker"));
}

#[test]
fn job_that_can_reach_data_is_not_repeated() {
    assert!(!runs_again("volumes: ['queue:/queue']", "broker"));
    assert!(!runs_again("depends_on: [db]", "broker"));
    assert!(!runs_again("", "broker, db"));
    assert!(!runs_again("", "db"));
}
