//! `jaco top --slow` groups recent slow requests by path.

use std::time::Duration;

use jaco_core::ingress::slow_requests::{SlowRequest, SlowRequests};
use jaco_core::ingress::view::slow_paths::slow_paths;
use jaco_core::time::Timestamp;
use jaco_testkit::builders::Cluster;

use crate::support::Project;

const NOW: Timestamp = Timestamp(10_000_000);

fn request(path: &str, status: u16, millis: u64) -> SlowRequest {
    SlowRequest {
        at: NOW,
        route: "shop.example".to_owned(),
        method: "GET".to_owned(),
        path: path.to_owned(),
        status,
        millis,
    }
}

#[test]
fn recent_requests_of_visible_routes_are_grouped() {
    let mut cluster = Cluster::of(1);
    let jaco = "deployment: shop\nroutes: [{domain: shop.example, service: web, port: 80}]\n";
    let spec = Project::default().spec(jaco, "services: {web: {image: 'web:1'}}");
    cluster.deploy(spec).unwrap();
    let requests = [
        request("/v2/search", 200, 5_000),
        request("/orders/17/pdf", 200, 1_000),
        request(
            "/orders/0b9f6c1e-55aa-4c1d-9f00-1234567890ab/pdf",
            504,
            9_000,
        ),
        request("/orders/18/pdf", 200, 2_000),
        SlowRequest {
            at: NOW - Duration::from_secs(3_601),
            ..request("/old", 200, 60_000)
        },
        SlowRequest {
            route: "other.example".to_owned(),
            ..request("/private", 200, 60_000)
        },
    ];
    let paths = slow_paths(&cluster.state, &requests, NOW);
    let rows = paths.iter();
    let rows = rows.map(|it| {
        (
            &*it.path,
            it.requests,
            it.errors,
            it.median_millis,
            it.max_millis,
        )
    });
    let expected = [
        ("/orders/*/pdf", 3, 1, 2_000, 9_000),
        ("/v2/search", 1, 0, 5_000, 5_000),
    ];
    assert_eq!(rows.collect::<Vec<_>>(), expected);
}

#[test]
fn node_keeps_a_bounded_number_of_bounded_requests() {
    let mut ring = SlowRequests::default();
    for millis in 0..1_500 {
        ring.add(request(&"/é".repeat(500), 200, millis));
    }
    let kept = ring.list();
    assert_eq!((kept.len(), kept[0].millis), (1_000, 500));
    assert!(kept[0].path.len() <= 200);
}
