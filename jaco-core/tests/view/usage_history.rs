//! Tests the usage of single deployments in the console's plots.

use std::time::Duration;

use jaco_core::access::Rights;
use jaco_core::health::view::top::top;
use jaco_core::health::view::usage_history::{SAMPLE_INTERVAL, StoredUsage, UsageHistory};
use jaco_testkit::builders::{Cluster, deployment, service};
use serde_json::{Value, json};

/// Returns the deployments that a token for `shop` sees in the samples of one step.
fn seen_by_shop(samples: impl IntoIterator<Item = StoredUsage>) -> Value {
    let rights = Rights {
        deployments: Some(["shop".into()].into()),
        ..Rights::default()
    };
    let mut history = UsageHistory::new(Duration::from_secs(3_600), SAMPLE_INTERVAL);
    for sample in samples {
        history.add(sample, &rights);
    }

    json!(history.samples[0].deployments)
}

#[test]
fn token_sees_the_peak_of_its_own_replicas() {
    let mut cluster = Cluster::of(1);
    for name in ["shop", "shop-web"] {
        cluster
            .deploy(deployment(name, [("app", service(2, "web"))]))
            .unwrap();
    }
    cluster.settle();

    let samples = [(300, 10), (100, 20)].map(|(cpu, memory)| {
        let mut top = top(&cluster.state);
        for replica in &mut top.replicas {
            replica.cpu_millis = Some(cpu);
            replica.memory_bytes = Some(memory);
        }
        let owners = cluster
            .state
            .replicas()
            .map(|replica| (&replica.id, &replica.deployment));
        StoredUsage::of(&top, cluster.now).with_deployments(&top, owners)
    });

    let shop = json!({
        "cpu_millis": 600, "memory_bytes": 40, "requests_per_minute": 0, "errors_per_minute": 0,
    });
    assert_eq!(seen_by_shop(samples), json!({"shop": shop}));
}

#[test]
fn sample_of_an_older_version_has_only_traffic() {
    let traffic = json!({"shop": [60, 2], "blog": [5, 0]});
    let stored = json!({"at": "2026-03-01T00:00:00.000Z", "nodes": {}, "traffic": traffic});

    assert_eq!(
        seen_by_shop([serde_json::from_str(&stored.to_string()).unwrap()]),
        json!({"shop": {"requests_per_minute": 60, "errors_per_minute": 2}})
    );
}
