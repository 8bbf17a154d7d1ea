//! The order of `jaco stop` and `jaco start`, and the counts that services return to.

use std::collections::BTreeMap;
use std::sync::Arc;

use jaco_core::cluster::Command;
use jaco_core::cluster::command::ApplyOrigin;
use jaco_core::deployments::view::changes::changes;
use jaco_core::deployments::view::deployment::detail;
use jaco_core::deployments::view::history::history;
use jaco_core::deployments::view::stopping::{declared_replicas, services_to_start, start_order};
use jaco_core::node::containers::gates::gates;
use jaco_core::status::overview::status;
use jaco_testkit::builders::Cluster;
use serde_json::json;

use crate::support::{Project, shop};

fn apply(cluster: &mut Cluster) {
    let compose = "services:\n  app: {image: a, depends_on: [db]}\n  db: {image: d}\n";
    let resolved = Project::default().resolve("deployment: shop\n", compose);

    cluster.must(Command::Apply {
        bundle: Arc::new(resolved.bundle.unwrap()),
        spec: Arc::new(resolved.spec.unwrap()),
        origin: ApplyOrigin::Files,
    });
}

#[test]
fn dependencies_start_first() {
    let mut cluster = Cluster::of(1);
    apply(&mut cluster);

    let shop = detail(&cluster.state, &"shop".into(), false, &BTreeMap::new()).unwrap();
    let order: Vec<&str> = start_order(&shop)
        .iter()
        .map(|row| row.service.as_str())
        .collect();
    assert_eq!(order, ["db", "app"]);
}

#[test]
fn start_of_a_service_starts_what_it_needs() {
    let mut cluster = Cluster::of(1);
    apply(&mut cluster);
    cluster.must(shop::scale("app", 0));
    cluster.must(shop::scale("db", 0));

    let shop = detail(&cluster.state, &"shop".into(), false, &BTreeMap::new()).unwrap();
    let status = status(&cluster.state, None, None).unwrap();
    for (only, expected) in [("app", &["db", "app"][..]), ("db", &["db"])] {
        let started = services_to_start(&shop, &status, Some(&only.into()));
        assert_eq!(
            Vec::from_iter(started.iter().map(|name| name.as_str())),
            expected
        );
    }
}

#[test]
fn start_returns_to_the_count_before_the_stop() {
    let mut cluster = Cluster::of(1);
    apply(&mut cluster);
    for (service, replicas) in [("app", 3), ("app", 0), ("db", 0)] {
        cluster.must(Command::Scale {
            deployment: "shop".into(),
            service: service.into(),
            replicas,
        });
    }
    let stopped = |cluster: &Cluster| history(&cluster.state, &"shop".into()).unwrap().stopped;
    assert_eq!(stopped(&cluster)["app"], 3);

    apply(&mut cluster);
    assert_eq!(stopped(&cluster).get("app"), None);
}

#[test]
fn jaco_yaml_overrides_the_count_of_the_compose_file() {
    let jaco = json!({"services": [{"name": "a", "replicas": 0}]});
    let compose = json!({"services": {"a": {"scale": 2}, "b": {"deploy": {"replicas": "4"}}}});

    let counts = ["a", "b", "c"].map(|name| declared_replicas(&jaco, &compose, &name.into()));
    assert_eq!(counts, [0, 4, 1]);
}

fn release(version: u32) -> String {
    format!("services:\n  app: {{image: 'a:{version}', depends_on: [db]}}\n  db: {{image: d}}\n")
}

#[test]
fn rollback_skips_stops_and_starts() {
    let mut cluster = shop::running("", &release(1));
    shop::apply(&mut cluster, "", &release(2)).unwrap();
    shop::converge(&mut cluster, |_| {});

    // These are more revisions than the history keeps.
    for _ in 0..3 {
        for (service, replicas) in [("app", 0), ("db", 0), ("db", 1), ("app", 1)] {
            cluster.must(shop::scale(service, replicas));
            shop::converge(&mut cluster, |_| {});
        }
    }

    assert_eq!(shop::rollback_target(&cluster, "shop"), 1);
}

#[test]
fn stopped_dependency_does_not_block_a_replacement() {
    let mut cluster = shop::running("", &release(1));
    cluster.must(shop::scale("db", 0));
    shop::converge(&mut cluster, |_| {});

    let gates = gates(
        &cluster.state.deployments["shop"],
        &shop::only(&cluster, "app"),
    );
    assert!(gates[0].satisfied);

    let status = status(&cluster.state, None, None).unwrap();
    assert_eq!(status.deployments[0].status_details["db"], "stopped");
}

#[test]
fn status_names_a_global_service_without_a_node() {
    let compose = "services: {app: {image: a, deploy: {mode: global, \
                   placement: {constraints: [node.labels.gpu == yes]}}}}";
    let cluster = shop::running("", compose);

    let status = status(&cluster.state, None, None).unwrap();
    assert!(status.deployments[0].status_details["app"].starts_with("no node is eligible"));
}

#[test]
fn global_service_stops_and_returns_to_every_node() {
    let compose = "services: {app: {image: a, deploy: {mode: global}}}";
    let mut cluster = shop::running("", compose);
    let declared = Arc::clone(cluster.state.deployments["shop"].spec());

    for start in [shop::scale("app", 1), shop::command("", compose)] {
        cluster.must(shop::scale("app", 0));
        shop::converge(&mut cluster, |_| {});
        assert!(shop::replicas(&cluster, "app").is_empty());
        assert!(cluster.apply(shop::scale("app", 2)).is_err());

        let stopped = cluster.state.deployments["shop"].spec();
        assert_eq!(changes(Some(&*declared), stopped)[0].keys, ["replicas"]);

        cluster.must(start);
        shop::converge(&mut cluster, |_| {});
        assert_eq!(shop::nodes(&cluster, &["app"]).len(), 3);
        assert_eq!(cluster.state.deployments["shop"].spec(), &declared);
    }
}

#[test]
fn drain_keeps_the_last_global_replica_that_has_clients() {
    for (ports, left) in [("['8080:80']", 1), ("[]", 0)] {
        let compose =
            format!("services: {{app: {{image: a, ports: {ports}, deploy: {{mode: global}}}}}}");
        let mut cluster = shop::running("", &compose);

        for node in shop::nodes(&cluster, &["app"]) {
            cluster.must(Command::NodeDrain { node, drain: true });
            shop::converge(&mut cluster, |_| {});
        }

        assert_eq!(shop::replicas(&cluster, "app").len(), left, "{ports}");
    }
}
