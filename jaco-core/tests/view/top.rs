//! Tests the view behind `jaco top`.

use std::time::Duration;

use jaco_core::cluster::Command;
use jaco_core::cluster::traffic::{Responses, Traffic};
use jaco_core::cluster::usage::MeasuredUsage;
use jaco_core::health::view::top::top;
use jaco_core::id::{DeploymentName, Domain, NodeName, ReplicaId, ServiceName};
use jaco_core::manifest::spec::{Resources, RouteSpec};
use jaco_testkit::builders::{Cluster, deployment, service};

#[test]
fn rows_are_sorted_by_usage_with_unmeasured_last() {
    let mut cluster = Cluster::of(1);
    let web = service(3, "web");
    cluster.deploy(deployment("shop", [("web", web)])).unwrap();
    assert_eq!(top(&cluster.state).changing.len(), 1);
    cluster.settle();
    let used = |cpu_millis| Resources {
        cpu_millis,
        memory_bytes: 1 << 20,
    };
    let measured = |number: u64| MeasuredUsage {
        deployment: DeploymentName::new("shop"),
        replica: ReplicaId::new(format!("shop-web-{number}")),
        used: used(number * 100),
    };
    cluster.must(Command::NodeUsage {
        node: NodeName::new("n1"),
        used: used(700),
        interval: Duration::from_secs(30),
        replicas: vec![measured(1), measured(3)],
        traffic: Traffic::default(),
    });
    let top = top(&cluster.state);
    let rows = top
        .replicas
        .iter()
        .map(|row| (row.id.as_str(), row.cpu_millis));
    let expected = [
        ("shop-web-3", Some(300)),
        ("shop-web-1", Some(100)),
        ("shop-web-2", None),
    ];
    assert_eq!(rows.collect::<Vec<_>>(), expected);
    assert_eq!(top.nodes[0].cpu.used, Some(700));
    assert!(top.changing.is_empty());
}

#[test]
fn route_row_sums_recent_traffic_of_all_nodes() {
    let mut cluster = Cluster::of(2);
    let mut shop = deployment("shop", [("web", service(1, "web"))]);
    let route = |path: &str| RouteSpec {
        domain: Domain::new("shop.test"),
        path: path.to_owned(),
        service: ServiceName::new("web"),
        port: 80,
        tls: false,
        strip_path: false,
        response_timeout: None,
        rules: Default::default(),
    };
    shop.routes = vec![route("/quiet"), route("/api")];
    cluster.deploy(shop).unwrap();
    cluster.settle();
    let mut report = |node: &str, served: &[(&str, Responses)]| {
        let served = served.iter();
        cluster.must(Command::NodeUsage {
            node: NodeName::new(node),
            used: Resources::default(),
            interval: Duration::from_secs(30),
            replicas: Vec::new(),
            traffic: Traffic {
                span: Duration::from_secs(30),
                routes: served.map(|(name, it)| ((*name).to_owned(), *it)).collect(),
            },
        });
        top(&cluster.state).routes
    };
    let mut fast = Responses::default();
    // This bucket covers 1 to 2.5 ms.
    fast.durations[3] = 90;
    let mut slow = Responses::default();
    // This bucket covers 250 to 500 ms.
    slow.durations[10] = 10;
    slow.errors = 5;
    report("n1", &[("shop.test/api", fast), ("other.test", slow)]);
    let routes = report("n2", &[("shop.test/api", slow)]);
    let reported = routes.iter().map(|route| {
        let rates = (route.requests_per_minute, route.errors_per_minute);
        (
            route.path.as_str(),
            rates,
            route.median_micros,
            route.p95_micros,
        )
    });
    let expected = [
        ("/api", (200, 10), Some(1_833), Some(375_000)),
        ("/quiet", (0, 0), None, None),
    ];
    assert_eq!(reported.collect::<Vec<_>>(), expected);
    // Half a minute passes without requests.
    report("n1", &[]);
    assert_eq!(report("n2", &[])[0].requests_per_minute, 0);
}
