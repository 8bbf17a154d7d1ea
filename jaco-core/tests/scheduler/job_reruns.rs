//! Tests an unchanged job after the replacement of a service that it depends on.

use jaco_core::cluster::deployment::ReplicaState;
use jaco_testkit::builders::Cluster;

use crate::support::shop::{lose, observe, only, replicas, scale};
use crate::support::updates::{run, update};

const COMPOSE: &str = "
services:
  broker: {image: 'broker:TAG', BROKER}
  db: {image: d, volumes: ['data:/data']}
  topics: {image: t, deploy: {mode: replicated-job}, depends_on: [DEPENDENCIES]}
volumes: {data: {}, queue: {}}
";

fn compose(broker: &str, dependencies: &str) -> String {
    COMPOSE
        .replace("BROKER", broker)
        .replace("DEPENDENCIES", dependencies)
}

/// Returns true if the completed job runs again after an event.
fn runs_after(compose: &str, event: impl FnOnce(&mut Cluster)) -> bool {
    let mut cluster = Cluster::of(3);
    update(&mut cluster, "", compose, 1);

    let first = only(&cluster, "topics");
    observe(&mut cluster, &first, ReplicaState::Completed);
    run(&mut cluster);

    event(&mut cluster);
    run(&mut cluster);
    replicas(&cluster, "topics")
        .iter()
        .any(|job| job.state() == ReplicaState::Running)
}

/// Returns true if the job runs again after an update of the broker.
fn runs_again(broker: &str, dependencies: &str) -> bool {
    let compose = compose(broker, dependencies);

    runs_after(&compose, |cluster| update(cluster, "", &compose, 2))
}

fn lose_a_broker(cluster: &mut Cluster) {
    let job = only(cluster, "topics");
    let mut brokers = replicas(cluster, "broker").into_iter();

    let node = brokers
        .rfind(|broker| broker.node != job.node)
        .unwrap()
        .node;
    lose(cluster, &node);
}

#[test]
fn job_runs_again_once_no_container_has_its_work() {
    let single = compose("", "broker");

    assert!(!runs_after(&single, |_| {}));
    assert!(runs_after(&single, lose_a_broker));
    assert!(runs_after(&single, |cluster| {
        cluster.must(scale("broker", 0));
        run(cluster);
        cluster.must(scale("broker", 1));
    }));
    assert!(!runs_after(&compose("scale: 2", "broker"), lose_a_broker));
}

#[test]
fn service_that_has_exited_counts_as_a_job() {
    let compose = compose("", "broker").replace("deploy: {mode: replicated-job}", "restart: 'no'");

    assert!(runs_after(&compose, |cluster| update(
        cluster, "", &compose, 2
    )));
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
