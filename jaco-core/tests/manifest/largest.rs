//! Projects at the limits of `docs/reference/limits.md` can be planned, deployed and logged.

use jaco_core::cluster::{Command, Proposal};
use jaco_core::forecast::{Scenario, predict};
use jaco_core::log::{LogFollower, decide_batch};
use jaco_core::manifest::bounds::{MAX_MANIFEST, MAX_PORTS, MAX_ROUTES, MAX_SERVICES};
use jaco_core::manifest::parse;
use jaco_testkit::builders::Cluster;

use crate::support::{JACO, Project, lines};

fn numbered(pattern: &str, count: usize) -> String {
    let numbers = 0..count;
    numbers
        .map(|n| pattern.replace('#', &n.to_string()))
        .collect()
}

fn services(count: usize, keys: &str) -> String {
    let service = format!("  s#: {{image: a, scale: 0, {keys}}}\n");

    format!("services:\n{}", numbered(&service, count))
}

/// Deploys a project, and returns the bytes of its entries in the log.
fn logged_bytes(project: &Project, settings: &str, compose: &str) -> usize {
    let resolved = project.resolve(&format!("{JACO}{settings}"), compose);
    assert_eq!(lines(&resolved.report), "");
    let bundle = resolved.bundle.unwrap();
    let spec = parse(&bundle).unwrap();
    let apply = Command::apply(bundle, spec.clone());

    let Cluster { state, now, .. } = Cluster::of(1);
    let scenario = Scenario {
        change: Some(apply.clone()),
        loss: None,
    };
    predict(&state, &scenario, now).unwrap();

    let (mut outcomes, entries) = decide_batch(&state, &[Proposal::trusted(&state, now, apply)]);
    outcomes.remove(0).unwrap();
    let bytes = serde_json::to_vec(&entries).unwrap().len();

    let mut follower = LogFollower::new(state.into());
    for entry in entries {
        follower.apply(entry).unwrap();
    }
    assert!(**follower.state().deployments["shop"].spec() == spec);
    bytes
}

#[test]
fn limit_of_services_is_reached() {
    let compose = services(MAX_SERVICES, "environment: [A=#, B=2, C=3, D=4]");

    logged_bytes(&Project::default(), "", &compose);
}

#[test]
fn limits_of_routes_and_ports_are_reached() {
    let route = "- {domain: d#.test, service: s0, port: 80, tls: off}\n";
    let routes = format!("routes:\n{}", numbered(route, MAX_ROUTES));
    let range = format!("10001-{}", 10_000 + MAX_PORTS);

    let compose = services(1, &format!("ports: ['{range}:{range}']"));
    logged_bytes(&Project::default(), &routes, &compose);
}

#[test]
fn env_file_of_the_largest_size_can_be_shared() {
    let mut text = numbered(&format!("NAME_#={}\n", "v".repeat(1_000)), 1_100);
    text.truncate(MAX_MANIFEST);
    let project = Project::default().file("app.env", &text);

    logged_bytes(&project, "", &services(10, "env_file: app.env"));
}

#[test]
fn log_does_not_repeat_a_shared_env_file() {
    let hash = |number: u16| jaco_core::hash::sha256_hex(&number.to_le_bytes());

    for variables in [200, 1_000] {
        let text: String = (0..variables)
            .map(|n| format!("NAME_{n}={}\n", hash(n)))
            .collect();
        let project = Project::default().file("app.env", &text);

        let bytes = logged_bytes(&project, "", &services(55, "env_file: app.env"));
        assert!(bytes < 5 * text.len(), "{bytes} for {}", text.len());
    }
}
