//! A container is checked even if it is paused more often than its health check's interval.

use jaco_core::node::containers::paused_checks::PausedChecks;
use jaco_core::ports::container_runtime::{ContainerStatus, HealthStatus, ObservedContainer};
use jaco_core::time::Timestamp;

use crate::support::Project;

fn container(health: HealthStatus) -> ObservedContainer {
    ObservedContainer {
        id: "c1".to_owned(),
        replica: "shop-db-1".into(),
        spec_hash: String::new(),
        generation: 0,
        status: ContainerStatus::Running,
        health: Some(health),
        started_at: Some(Timestamp(0)),
        finished_at: None,
        exit_code: 0,
        oom_killed: false,
        error: String::new(),
    }
}

#[test]
fn node_checks_in_the_place_of_docker() {
    use HealthStatus::{Healthy, Unchecked, Unhealthy};

    let compose = "services: {db: {image: d, \
        healthcheck: {test: ok, interval: 15s, retries: 2, start_period: 40s}}}";
    let spec = Project::default().spec("deployment: shop", compose);
    let (service, paused) = (&spec.services["db"], container(Unchecked));

    let mut checks = PausedChecks::default();
    let mut results = [false, false, true, false, false].into_iter();
    let mut seen = Vec::new();
    for seconds in (0..80).step_by(5) {
        let now = Timestamp(seconds * 1_000);
        if checks.begin(service, &paused, now) {
            checks.finish(service, &paused, results.next(), now);
            seen.push(checks.health(service, &paused).unwrap());
        }
    }
    assert_eq!(seen, [Unchecked, Unchecked, Healthy, Healthy, Unhealthy]);

    let checked = container(Healthy);
    checks.retain(std::slice::from_ref(&checked));
    assert_eq!(checks.health(service, &checked), Some(Healthy));
}
