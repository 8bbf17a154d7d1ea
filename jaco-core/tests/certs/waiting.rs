//! A route without its first certificate answers 503, so no command reports it as a success.

use std::assert_matches;
use std::time::Duration;

use jaco_core::cluster::certs::{CertStep, Environment, Stage};
use jaco_core::ingress::view::cert::{self, RenewalOutcome};
use jaco_core::status::overview::StatusReport;
use jaco_core::status::verdict::{Headline, verdict};
use jaco_core::status::waiting::{RevisionOutcome, RevisionWait};
use jaco_testkit::builders::Cluster;

use super::support::{certificate, domain, issue, settings, shop, step};

fn outcome(cluster: &Cluster) -> Option<RevisionOutcome> {
    let report = StatusReport {
        verdicts: vec![verdict(&cluster.state, &cluster.state.deployments["shop"])],
        ..StatusReport::default()
    };
    let mut wait = RevisionWait::new(1);

    wait.check(&report, Duration::ZERO);
    wait.check(&report, Duration::from_secs(60))
}

#[test]
fn deploy_waits_for_the_first_certificate() {
    let mut cluster = shop();
    cluster.settle();
    assert_eq!(outcome(&cluster), None);

    let before = cert::one(&cluster.state, &domain()).unwrap();
    issue(&mut cluster, &settings());

    assert_eq!(outcome(&cluster), Some(RevisionOutcome::Complete));
    let issued = cert::one(&cluster.state, &domain()).unwrap();
    assert_eq!(issued.renewal_since(&before), RenewalOutcome::Issued);
    assert_eq!(issued.renewal_since(&issued), RenewalOutcome::Pending);
}

#[test]
fn domain_that_keeps_failing_its_preflight_is_down() {
    let mut cluster = shop();
    cluster.settle();

    for _ in 0..3 {
        assert_eq!(outcome(&cluster), None);
        let before = cert::one(&cluster.state, &domain()).unwrap();
        let failed = CertStep::Failed {
            stage: Stage::Preflight,
            environment: Environment::Prod,
            reason: "it does not resolve".to_owned(),
            rate_limited: false,
            retry_at: None,
        };
        let steps = certificate(&cluster).steps;
        step(&mut cluster, steps, failed);

        let after = cert::one(&cluster.state, &domain()).unwrap();
        assert_matches!(after.renewal_since(&before), RenewalOutcome::Failed(_));
    }

    assert_matches!(outcome(&cluster), Some(RevisionOutcome::Blocked(_)));
    let deployment = cluster.state.deployments.values().next().unwrap();
    assert_eq!(verdict(&cluster.state, deployment).headline, Headline::Down);
}
