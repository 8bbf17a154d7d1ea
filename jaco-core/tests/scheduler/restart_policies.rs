//! Containers are restarted as often as their compose file asks for.

use std::assert_matches;
use std::time::Duration;

use jaco_core::cluster::Outcome;
use jaco_core::cluster::deployment::ReplicaState;
use jaco_core::error::ErrorCode;
use jaco_core::node::containers::gates::gates;
use jaco_core::status::overview::{Status, status};
use jaco_testkit::builders::Cluster;

use crate::support::shop::{apply, observe, only, replicas, restart, running};
use crate::support::updates::{WaitOutcome, outcome};

const AWAITS_JOB: &str =
    "  web: {image: w, depends_on: {job: {condition: service_completed_successfully}}}\n";

fn service(keys: &str) -> String {
    format!("services:\n  app: {{image: a, {keys}}}\n")
}

fn job(keys: &str) -> String {
    format!("services:\n  job: {{image: j, {keys}}}\n{AWAITS_JOB}")
}

/// Fails every container of a service for ten minutes, and returns their number.
fn fail(cluster: &mut Cluster, service: &str) -> usize {
    let mut runs = 0;
    for _ in 0..600 {
        cluster.schedule();
        for replica in replicas(cluster, service) {
            if replica.state() == ReplicaState::Pending {
                observe(cluster, &replica, ReplicaState::Failed);
                runs += 1;
            }
        }
        cluster.now = cluster.now + Duration::from_secs(1);
    }
    runs
}

fn failing(compose: &str, service: &str) -> (Cluster, usize) {
    let mut cluster = Cluster::of(3);
    apply(&mut cluster, "", compose).unwrap();
    let runs = fail(&mut cluster, service);
    (cluster, runs)
}

fn shop_status(cluster: &Cluster) -> Status {
    status(&cluster.state, None, None).unwrap()
}

#[test]
fn restarts_continue_with_a_growing_delay() {
    for keys in [
        "",
        "restart: always",
        "restart: unless-stopped",
        "restart: on-failure",
        "restart: 'on-failure:0'",
    ] {
        let (mut cluster, runs) = failing(&service(keys), "app");
        assert!((15..25).contains(&runs), "{keys}: {runs}");
        assert_eq!(fail(&mut cluster, "app"), 10, "{keys}");

        let WaitOutcome::Stuck(reason) = outcome(&cluster) else {
            panic!("a client would wait forever");
        };
        assert!(reason.contains("restarts, which continue"), "{reason}");
    }
}

#[test]
fn limits_are_exact_and_end_in_restart_exhausted() {
    for (compose, name, expected) in [
        (service("restart: 'no'"), "app", 1),
        (service("restart: on-failure:3"), "app", 4),
        (
            service("deploy: {restart_policy: {max_attempts: 1}}"),
            "app",
            2,
        ),
        (
            service("deploy: {restart_policy: {max_attempts: 5}}"),
            "app",
            6,
        ),
        (job(""), "job", 1),
        (job("restart: 'no'"), "job", 1),
        (job("restart: on-failure"), "job", 4),
        (job("restart: on-failure:5"), "job", 6),
    ] {
        let (cluster, runs) = failing(&compose, name);
        assert_eq!(runs, expected, "{compose}");

        let code = shop_status(&cluster).replicas[0].code;
        assert_eq!(code, Some(ErrorCode::RestartExhausted), "{compose}");
    }
}

#[test]
fn restart_waits_for_the_configured_delay() {
    let compose = service("deploy: {restart_policy: {delay: 250s}}");
    assert_eq!(failing(&compose, "app").1, 3);
}

#[test]
fn same_files_retry_what_gave_up() {
    for (compose, name) in [(service("restart: on-failure:2"), "app"), (job(""), "job")] {
        let (mut cluster, runs) = failing(&compose, name);

        let outcome = apply(&mut cluster, "", &compose).unwrap();
        assert_matches!(outcome, Outcome::Revision { changed: true, .. });
        assert_eq!(fail(&mut cluster, name), runs, "{compose}");
    }
}

#[test]
fn restart_runs_a_named_job_again() {
    let mut cluster = running("", &job(""));
    assert!(only(&cluster, "job").has_completed());

    cluster.must(restart("job"));

    assert_eq!(only(&cluster, "job").state(), ReplicaState::Pending);
}

#[test]
fn restart_does_not_wait_for_dependencies() {
    let compose = service("depends_on: {db: {condition: service_healthy}}") + "  db: {image: d}\n";
    let mut cluster = running("", &compose);
    let is_blocked = |cluster: &Cluster| {
        let gates = gates(&cluster.state.deployments["shop"], &only(cluster, "app"));
        gates.iter().any(|gate| !gate.satisfied)
    };

    for service in ["db", "app"] {
        let replica = only(&cluster, service);
        observe(&mut cluster, &replica, ReplicaState::Failed);
    }
    assert!(is_blocked(&cluster));

    cluster.schedule();
    assert!(!is_blocked(&cluster));
}
