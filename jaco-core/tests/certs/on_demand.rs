//! Certificates on demand: which hosts get one, the limit, failures and renewals.

use std::assert_matches;

use jaco_core::access::{Rights, Role};
use jaco_core::cluster::Command;
use jaco_core::cluster::certs::Environment;
use jaco_core::deployments::rules::check_revision;
use jaco_core::health::doctor;
use jaco_core::id::{DeploymentName, Domain, NodeName};
use jaco_core::ingress::approval::{DemandStep, approves, step};
use jaco_core::ingress::certs::{CertAction, Probed};
use jaco_core::ingress::table;
use jaco_core::ingress::view::cert;
use jaco_core::manifest::spec::DeploymentSpec;
use jaco_testkit::builders::Cluster;
use proptest::prelude::*;

use super::support::{DAY, MINUTE, failed, issue, planned, settings, shop, spec};
use crate::support::Project;

fn sites(limit: u32) -> DeploymentSpec {
    let jaco = format!(
        "deployment: sites\nroutes:\n\
         - {{domain: '*', path: /api, service: web, port: 80}}\n\
         - {{domain: '*', service: web, port: 80,\n   \
         on_demand: {{ask: 'http://web:81/known?v=1', limit: {limit}}}}}\n\
         - {{domain: '*.plain.test', service: web, port: 80, tls: off}}"
    );
    Project::default().spec(&jaco, "services: {web: {image: w}}")
}

/// Returns a cluster whose shop has its certificate, and whose catch-all route has none yet.
fn hosting(limit: u32) -> Cluster {
    let mut cluster = shop();
    cluster.deploy(sites(limit)).unwrap();
    for _ in 0..10 {
        cluster.schedule();
        cluster.obey();
        cluster.now.0 += 1_000;
    }
    issue(&mut cluster, &settings());
    cluster
}

fn demand(cluster: &mut Cluster, host: &str) -> bool {
    let host = Domain::new(host);
    cluster.apply(Command::CertificateDemand { host }).is_ok()
}

fn next(cluster: &Cluster, host: &str) -> DemandStep {
    step(&cluster.state, &NodeName::new("n1"), &Domain::new(host))
}

fn fail(cluster: &mut Cluster, host: &str) {
    let domain = Domain::new(host);
    cluster.must(Command::Certificate {
        after: cluster.state.certs[&domain].steps,
        domain,
        step: failed(Environment::Prod, None),
    });
}

/// Returns the environment and the preflight flag of the order that is planned for `host`.
fn order(cluster: &Cluster, host: &str) -> Option<(Environment, bool)> {
    let mut actions = planned(cluster, &settings()).into_iter();
    actions.find_map(|action| match action {
        CertAction::Order {
            domain,
            environment,
            preflight,
            ..
        } if domain.as_str() == host => Some((environment, preflight)),
        _ => None,
    })
}

#[test]
fn approved_host_is_issued_without_staging_and_served() {
    let mut cluster = hosting(5);
    let DemandStep::Ask(question) = next(&cluster, "a.test") else {
        panic!("the service is not asked");
    };
    assert_eq!(question.target, "/known?v=1&domain=a.test");
    assert_eq!(question.replicas[0].port(), 81);
    assert!(demand(&mut cluster, "a.test"));
    assert_eq!(next(&cluster, "a.test"), DemandStep::Wait);
    assert_eq!(order(&cluster, "a.test"), Some((Environment::Prod, true)));
    // An apply in between keeps the record.
    cluster.deploy(sites(6)).unwrap();
    issue(&mut cluster, &settings());
    assert_eq!(next(&cluster, "a.test"), DemandStep::Finish);
    let table = table(&cluster.state, &NodeName::new("n2"));
    let served: Vec<&str> = table.certificates.keys().map(Domain::as_str).collect();
    assert_eq!(served, ["a.test", "shop.test"]);
    assert!(table.find("a.test", "/api").unwrap().tls);
    assert_eq!(
        cert::list(&cluster.state).certs[0].details["on_demand"],
        "*"
    );

    let name = Domain::new("a.test");
    cluster.must(Command::CertificateRemove { name });
    assert_matches!(next(&cluster, "a.test"), DemandStep::Ask(_));
}

#[test]
fn hosts_of_other_routes_and_invalid_names_get_no_certificate() {
    let mut cluster = hosting(5);
    for host in [
        "a.plain.test",
        "*.b.test",
        "*",
        "10.0.0.1",
        "a.test&x=1",
        "localhost",
    ] {
        assert_eq!(next(&cluster, host), DemandStep::Finish, "{host}");
        assert!(!demand(&mut cluster, host), "{host}");
    }
}

#[test]
fn only_a_success_approves_and_a_server_error_decides_nothing() {
    let answer = |status| {
        approves(&Probed::Answered {
            status,
            body: String::new(),
        })
    };
    assert_eq!(
        [204, 302, 404, 503].map(answer),
        [Some(true), Some(false), Some(false), None]
    );
    assert_eq!(approves(&Probed::Silent(String::new())), None);
}

#[test]
fn failed_first_order_blocks_the_host_and_then_frees_its_place() {
    let mut cluster = hosting(1);
    assert!(demand(&mut cluster, "a.test"));
    fail(&mut cluster, "a.test");
    assert_eq!(next(&cluster, "a.test"), DemandStep::Finish);
    assert!(!demand(&mut cluster, "b.test"));
    let report = doctor::diagnose(&cluster.state, &Default::default(), None);
    assert!(!format!("{report:?}").contains("a.test"));
    cluster.now = cluster.now + MINUTE * 16;
    assert_eq!(order(&cluster, "a.test"), None);
    issue(&mut cluster, &settings());
    assert!(demand(&mut cluster, "b.test"));
}

#[test]
fn failing_renewal_slows_down_and_ends_with_the_certificate() {
    let mut cluster = hosting(5);
    demand(&mut cluster, "a.test");
    issue(&mut cluster, &settings());
    cluster.now = cluster.now + DAY * 70;
    for _ in 0..3 {
        assert_eq!(order(&cluster, "a.test"), Some((Environment::Prod, true)));
        fail(&mut cluster, "a.test");
        cluster.now = cluster.now + MINUTE * 61;
    }
    assert_eq!(order(&cluster, "a.test"), None);
    cluster.now = cluster.now + DAY;
    assert!(order(&cluster, "a.test").is_some());
    cluster.now = cluster.now + DAY * 20;
    issue(&mut cluster, &settings());
    assert!(!cluster.state.certs.contains_key("a.test"));
}

#[test]
fn own_domains_are_ordered_before_those_of_customers() {
    let mut cluster = hosting(100);
    for number in 0..20 {
        demand(&mut cluster, &format!("a{number}.test"));
    }
    cluster.deploy(spec("shop", &["z.test"])).unwrap();
    assert!(order(&cluster, "z.test").is_some());
}

#[test]
fn limited_token_cannot_take_over_a_customers_host() {
    let mut cluster = hosting(5);
    demand(&mut cluster, "www.a.test");
    let may_route = |entries: &[DeploymentName], domain| {
        let rights = Rights {
            deployments: Some(entries.iter().map(|entry| entry.as_str().into()).collect()),
            ..Rights::of(Role::Deploy)
        };
        check_revision(&cluster.state, &spec("shop", &[domain]), &rights).is_ok()
    };

    let domains = ["www.a.test", "*.a.test", "a.test"];
    let plain = [DeploymentName::new("shop")];
    assert_eq!(domains.map(|domain| may_route(&plain, domain)), [false; 3]);

    let listed = ["shop".into(), format!("domain:{}", "a.test").into()];
    assert_eq!(
        domains.map(|domain| may_route(&listed, domain)),
        [false, false, true]
    );
}

proptest! {
    #[test]
    fn route_never_exceeds_its_limit(
        limit in 1_u32..5,
        hosts in prop::collection::vec("[a-f]\\.test", 0..12),
    ) {
        let mut cluster = hosting(limit);
        for host in &hosts {
            demand(&mut cluster, host);
        }
        let distinct: std::collections::BTreeSet<&String> = hosts.iter().collect();
        // The shop has one more.
        prop_assert_eq!(cluster.state.certs.len() - 1, distinct.len().min(limit as usize));
    }
}
