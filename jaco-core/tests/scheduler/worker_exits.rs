//! Tests the update of a service without clients whose new version exits with code 0.

use jaco_core::cluster::deployment::ReplicaState;
use jaco_core::deployments::inheritance;
use jaco_testkit::builders::Cluster;

use crate::support::shop::{apply, observe, only, replicas};
use crate::support::updates::{deployed, run, run_nodes};
use crate::support::{JACO, Project};

fn compose(keys: &str) -> String {
    format!("services: {{worker: {{image: 'app:TAG', {keys}}}}}")
}

fn exit(cluster: &mut Cluster) {
    let replica = only(cluster, "worker");

    observe(cluster, &replica, ReplicaState::Completed);
}

/// Deploys version 2, which exits as soon as it runs, and returns the image that remains.
fn update_and_exit(cluster: &mut Cluster, compose: &str) -> String {
    apply(cluster, "", &compose.replace("TAG", "2")).unwrap();
    let is_new = |cluster: &Cluster| {
        let replicas = replicas(cluster, "worker");
        matches!(&replicas[..], [replica] if replica.revision == 2 && replica.is_serving())
    };
    let has_started = (0..30).any(|_| {
        cluster.schedule();
        run_nodes(cluster);
        is_new(cluster)
    });
    assert!(has_started);

    exit(cluster);
    run(cluster);
    cluster.state.deployments["shop"].spec().services["worker"]
        .container
        .image
        .clone()
}

#[test]
fn worker_that_now_exits_is_rolled_back() {
    for (keys, image) in [
        ("", "app:1"),
        ("restart: on-failure", "app:1"),
        ("restart: 'no'", "app:2"),
    ] {
        let mut cluster = deployed("", &compose(keys));

        assert_eq!(
            update_and_exit(&mut cluster, &compose(keys)),
            image,
            "{keys}"
        );
    }
}

#[test]
fn seed_that_had_completed_may_complete_again() {
    let mut cluster = deployed("", &compose(""));
    exit(&mut cluster);

    assert_eq!(update_and_exit(&mut cluster, &compose("")), "app:2");
}

#[test]
fn service_keeps_the_default_with_which_it_runs() {
    let server = "ports: ['81:81']";

    for (before, after, keeps_restarting) in [
        (server, "", true),
        (server, "restart: on-failure", false),
        ("restart: always", "", false),
    ] {
        let cluster = deployed("", &compose(before));
        let resolved = Project::default().resolve(JACO, &compose(after));
        let (mut bundle, mut spec) = (resolved.bundle.unwrap(), resolved.spec.unwrap());

        inheritance::arrange(&cluster.state, &mut bundle, &mut spec).unwrap();
        let condition = spec.services["worker"].restart.condition;
        assert_eq!(condition.is_always(), keeps_restarting, "{before} {after}");
    }
}
