//! Routes that answer mostly with server errors, in `jaco status`, `jaco doctor` and notifications.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use jaco_core::cluster::Command;
use jaco_core::cluster::deployment::Maintenance;
use jaco_core::cluster::incidents::ReceiverKind;
use jaco_core::cluster::traffic::{Responses, Traffic};
use jaco_core::health::doctor::diagnose;
use jaco_core::health::notify::{Watch, due};
use jaco_core::manifest::spec::Resources;
use jaco_core::ports::consensus::ConsensusStatus;
use jaco_core::status::overview::report;
use jaco_core::status::waiting::RevisionWait;
use jaco_testkit::builders::Cluster;
use serde_json::Value;

use crate::support::Project;
use crate::support::updates::{WaitOutcome, details, outcome};

const INTERVAL: Duration = Duration::from_secs(30);

fn shop() -> Cluster {
    let jaco =
        "deployment: shop\nroutes: [{domain: shop.test, service: web, port: 80, tls: off}]\n";
    let spec = Project::default().spec(jaco, "services: {web: {image: w}}\n");

    let mut cluster = Cluster::of(1);
    cluster.deploy(spec).unwrap();
    cluster.settle();
    cluster
}

fn consensus() -> ConsensusStatus {
    ConsensusStatus {
        leader: Some(1),
        voters: [1].into(),
        ..ConsensusStatus::default()
    }
}

/// Reports the traffic of the next interval.
fn serve(cluster: &mut Cluster, requests: u64, errors: u64) {
    let mut responses = Responses {
        errors,
        ..Responses::default()
    };
    responses.durations[0] = requests;

    cluster.now = cluster.now + INTERVAL;
    cluster.must(Command::NodeUsage {
        node: "n1".into(),
        used: Resources::default(),
        interval: INTERVAL,
        replicas: Vec::new(),
        traffic: Traffic {
            span: INTERVAL,
            routes: BTreeMap::from([("shop.test".to_owned(), responses)]),
        },
    });
}

fn is_reported(cluster: &Cluster) -> bool {
    let findings = diagnose(&cluster.state, &consensus(), None).findings;

    findings
        .iter()
        .any(|finding| finding.problem.starts_with("route shop.test: "))
}

#[test]
fn route_is_reported_when_most_requests_fail() {
    let mut cluster = shop();

    for (requests, errors, expected) in [(2, 2, false), (100, 50, false), (52, 44, true)] {
        serve(&mut cluster, requests, errors);
        assert_eq!(is_reported(&cluster), expected, "{errors} of {requests}");
    }

    let reason = "route shop.test: 44 of the last 52 requests failed with 5xx";
    assert_eq!(details(&cluster), reason);
    assert_eq!(outcome(&cluster), WaitOutcome::Steady);

    cluster.must(Command::Maintenance {
        deployment: "shop".into(),
        mode: Some(Maintenance::default()),
    });
    assert!(!is_reported(&cluster));
}

#[test]
fn incident_lasts_until_the_route_answers_again() {
    let mut cluster = shop();
    cluster.must(Command::ReceiverSet {
        name: "ops".into(),
        kind: ReceiverKind::Webhook,
        address_sealed: "sealed".to_owned(),
    });
    let mut watch = Watch::default();

    let mut notified = |requests, errors| {
        let mut incidents = Vec::new();
        for _ in 0..3 {
            serve(&mut cluster, requests, errors);
            if let Some(command) = watch.check(&cluster.state, &consensus(), cluster.now) {
                cluster.must(command);
            }
            for delivery in due(&cluster.state, &BTreeSet::new(), cluster.now) {
                let body: Value = serde_json::from_str(&delivery.body).unwrap();
                let incident = &body["incidents"][0];
                incidents.push(format!(
                    "{} {} {}",
                    incident["kind"], incident["subject"], incident["state"]
                ));
                cluster.must(delivery.outcome(Ok(())));
            }
        }
        incidents
    };

    assert_eq!(notified(20, 20), [r#""route_failing" "shop.test" "begun""#]);
    assert!(notified(0, 0).is_empty());
    assert_eq!(notified(20, 0), [r#""route_failing" "shop.test" "over""#]);
}

#[test]
fn errors_hold_a_wait_unless_they_precede_the_change() {
    let mut cluster = shop();
    serve(&mut cluster, 20, 20);
    let seen = report(&cluster.state, &consensus(), None, None).unwrap();
    assert_eq!(RevisionWait::new(1).check(&seen, Duration::ZERO), None);

    cluster.must(crate::support::shop::restart("web"));
    cluster.settle();
    assert!(!is_reported(&cluster));

    serve(&mut cluster, 20, 20);
    assert!(is_reported(&cluster));
}
