//! Rollouts that hold at a share of the clients.

use jaco_core::cluster::update_action::UpdateAction;
use jaco_core::discovery::zones;
use jaco_core::ingress::table;
use jaco_core::ingress::versions::is_shared;
use jaco_testkit::builders::Cluster;

use crate::support::shop;
use crate::support::updates::{act, deployed, run, serving, update};

const COMPOSE: &str = "services: {web: {image: 'app:TAG', scale: 2, ports: ['9000:80']}}";
const MANUAL: &str = "
routes: [{domain: shop.test, service: web, port: 80}]
services: [{name: web, rollout: {canary: 10}}]
";

fn holding(settings: &str) -> Cluster {
    let mut cluster = deployed(settings, COMPOSE);
    update(&mut cluster, settings, COMPOSE, 2);

    assert_eq!(serving(&cluster, "web"), ["app:1", "app:1", "app:2"]);
    cluster
}

#[test]
fn canary_holds_until_it_is_promoted_or_aborted() {
    for (action, image) in [
        (UpdateAction::Promote, "app:2"),
        (UpdateAction::Abort, "app:1"),
    ] {
        let mut cluster = holding(MANUAL);
        assert!(cluster.apply(shop::restart("web")).is_err());
        assert!(cluster.apply(shop::scale("web", 0)).is_err());

        act(&mut cluster, action).unwrap();
        assert_eq!(serving(&cluster, "web"), [image; 2]);
        assert!(act(&mut cluster, action).is_err());
    }
}

#[test]
fn canary_with_a_time_promotes_itself() {
    let mut cluster = holding(&MANUAL.replace("10", "10, for: 35s"));

    run(&mut cluster);
    assert_eq!(serving(&cluster, "web"), ["app:2"; 2]);
}

#[test]
fn newer_apply_replaces_only_the_canary() {
    let mut cluster = holding(MANUAL);

    cluster.must(shop::scale("web", 3));
    run(&mut cluster);
    assert_eq!(
        serving(&cluster, "web"),
        ["app:1", "app:1", "app:1", "app:2"]
    );

    update(&mut cluster, MANUAL, COMPOSE, 3);
    assert_eq!(serving(&cluster, "web"), ["app:1", "app:1", "app:3"]);
    assert_eq!(shop::rollback_target(&cluster, "shop"), 1);

    update(&mut cluster, MANUAL, COMPOSE, 1);
    assert_eq!(serving(&cluster, "web"), ["app:1"; 2]);
}

#[test]
fn canary_gets_its_share_of_clients_and_nothing_else() {
    let cluster = holding(MANUAL);
    let canary = shop::replicas(&cluster, "web").pop().unwrap();
    let table = table(&cluster.state, &canary.node);
    let policy = table
        .find("shop.test", "/")
        .unwrap()
        .policy
        .as_ref()
        .unwrap();
    let versions = policy.versions.as_ref().unwrap();

    let on_canary = (0..1_000).filter(|random| {
        let first = versions.draw([].into_iter(), *random);
        let cookie = first.cookie(true).unwrap();
        let next = versions.draw([cookie.as_str()].into_iter(), random + 50);

        assert_eq!(versions.others(next), versions.others(first));
        assert_eq!(next.cookie(true), None);
        versions.others(first) == [0, 1]
    });
    assert_eq!(on_canary.count(), 100);

    assert_eq!(table.ports.values().next().unwrap().upstreams.len(), 2);
    let zones = zones(&cluster.state, &canary.node);
    let names = zones
        .addresses()
        .filter(|address| Some(*address) == canary.address());
    assert_eq!(names.count(), 1, "only its own ID resolves to it");
}

#[test]
fn response_that_a_cache_shares_gets_no_cookie() {
    for (lines, expected) in [
        ("public, Max-Age=31536000, immutable", true),
        ("s-maxage=60\nmax-age=0", true),
        ("public, max-age=0", false),
        ("max-age=60\nprivate", false),
        ("public", true),
        ("max-age=0, stale-while-revalidate=600", true),
        ("max-age=60, s-maxage=0", false),
        ("", false),
    ] {
        assert_eq!(is_shared(lines.lines()), expected, "{lines}");
    }
}
