//! A stop or a closed address is not in effect on a node that is only cut off.

use std::time::Duration;

use jaco_core::cluster::Command;
use jaco_core::cluster::node::NodeCondition;
use jaco_core::status::verdict::{ConditionKind, verdict};
use jaco_testkit::builders::Cluster;

use crate::support::shop;

const COMPOSE: &str = "services: {web: {image: w, ports: ['81:81']}, worker: {image: w}}";
const ROUTE: &str = "routes: [{domain: shop.test, service: web, port: 80, tls: off}]";

fn is_unreached(cluster: &Cluster) -> bool {
    let verdict = verdict(&cluster.state, &cluster.state.deployments["shop"]);

    verdict.condition(ConditionKind::NodeUnreached).is_some()
}

fn later(cluster: &mut Cluster, seconds: u64) {
    cluster.now = cluster.now + Duration::from_secs(seconds);
}

#[test]
fn only_a_withdrawal_needs_every_node() {
    for (old, new, expected) in [
        ("tls: off", "tls: off, allow: [192.0.2.1]", true),
        (ROUTE, "", true),
        ("'81:81'", "", true),
        (", worker: {image: w}", "", true),
        ("image: w", "image: other", false),
        ("'81:81'", "'81:81', '82:82'", false),
    ] {
        let mut cluster = shop::running(ROUTE, COMPOSE);
        later(&mut cluster, 60);
        shop::lose(&mut cluster, &"n3".into());
        assert!(!is_unreached(&cluster));

        later(&mut cluster, 60);
        let (route, compose) = (ROUTE.replace(old, new), COMPOSE.replace(old, new));
        shop::apply(&mut cluster, &route, &compose).unwrap();
        assert_eq!(is_unreached(&cluster), expected, "{old} to {new}");
    }
}

#[test]
fn stop_is_unconfirmed_if_a_node_was_already_silent() {
    for (seconds, expected) in [(5, true), (60, false)] {
        let mut cluster = shop::running(ROUTE, COMPOSE);
        cluster.must(shop::scale("worker", 0));

        later(&mut cluster, seconds);
        shop::lose(&mut cluster, &"n3".into());
        assert_eq!(is_unreached(&cluster), expected);

        cluster.must(Command::NodeCondition {
            node: "n3".into(),
            condition: NodeCondition::Reachable,
        });
        assert!(!is_unreached(&cluster));
    }
}

#[test]
fn later_revision_does_not_hide_a_missed_withdrawal() {
    let mut cluster = shop::running(ROUTE, COMPOSE);
    shop::lose(&mut cluster, &"n3".into());

    for (service, replicas, expected) in
        [("worker", 0, true), ("web", 2, true), ("worker", 1, false)]
    {
        later(&mut cluster, 60);
        cluster.must(shop::scale(service, replicas));
        assert_eq!(is_unreached(&cluster), expected, "{service}={replicas}");
    }
}

#[test]
fn new_password_needs_every_node() {
    let mut cluster = Cluster::of(3);
    shop::set_secret(&mut cluster, "ada:one");
    let route = ROUTE.replace("tls: off", "tls: off, basic_auth: key");
    shop::apply(&mut cluster, &route, COMPOSE).unwrap();
    later(&mut cluster, 60);
    shop::lose(&mut cluster, &"n3".into());
    assert!(!is_unreached(&cluster));

    shop::set_secret(&mut cluster, "ada:two");
    assert!(is_unreached(&cluster));
}

#[test]
fn node_cannot_serve_a_deployment_newer_than_its_loss() {
    let mut cluster = Cluster::of(3);
    shop::lose(&mut cluster, &"n3".into());
    later(&mut cluster, 60);

    shop::apply(&mut cluster, ROUTE, COMPOSE).unwrap();
    cluster.must(shop::scale("worker", 0));
    assert!(!is_unreached(&cluster));
}
