//! The containers that a change to a deployment replaces.

use std::collections::BTreeSet;

use jaco_core::access::Caller;
use jaco_core::cluster::Command;
use jaco_core::cluster::deployment::ReplicaState;
use jaco_core::ports::control_plane::DeployOptions;
use jaco_testkit::manifests::Sample;

use crate::support::{Shop, pass_a_minute};

const JACO: &str = "deployment: shop\nservices: [{name: a, replicas: 2}]\n";
const COMPOSE: &str = "services:
  a:
    image: web:1
    env_file: [a.env]
  b:
    image: web:1
";
const REFORMATTED: &str = r#"# a comment
services:
  b: {image: 'web:1'}
  a:
    env_file: a.env
    image: "web:1"
"#;

/// Waits until `count` replicas run. Returns the container IDs of the services `a` and `b`.
async fn settled(shop: &Shop, count: usize) -> [BTreeSet<String>; 2] {
    pass_a_minute().await;
    shop.wait_until(async || {
        let state = shop.machine.state();
        let states = Vec::from_iter(state.replicas().map(|replica| replica.observed.state));
        states == vec![ReplicaState::Running; count] && shop.containers().await.len() == count
    })
    .await;

    ["shop-a-", "shop-b-"].map(|prefix| {
        let mut containers = shop.machine.runtime.processes();
        containers.retain(|_, request| request.name.as_str().starts_with(prefix));
        containers.into_keys().collect()
    })
}

#[tokio::test(start_paused = true)]
async fn regression_only_meaningful_changes_replace_containers() {
    let (shop, daemon) = Shop::running().await;
    let api = daemon.control_plane();
    let root = Caller::local(api.node(), 0, "root".to_owned());
    let apply = async |compose: &str, variables: &str| {
        let project = Sample::new("pair", compose)
            .with("jaco.yaml", JACO)
            .with("a.env", variables);
        let bundle = project.resolve().bundle.unwrap();
        api.deploy(&root, bundle, DeployOptions::default())
            .await
            .unwrap()
    };
    apply(COMPOSE, "GREETING=hello\n").await;
    let before = settled(&shop, 3).await;

    // Changing only comments or the order of keys replaces nothing.
    let applied = apply(REFORMATTED, "GREETING=hello\n").await;
    assert!(!applied.changed, "{applied:?}");
    assert_eq!(settled(&shop, 3).await, before);

    // Changing the env file replaces the containers that read it.
    let applied = apply(REFORMATTED, "GREETING=goodbye\n").await;
    assert_eq!(applied.changes[0].keys, ["environment"]);
    let after = settled(&shop, 3).await;
    assert_eq!(after[0].difference(&before[0]).count(), 2);
    assert_eq!(after[1], before[1]);

    // A changed replica count replaces nothing.
    let scale = Command::Scale {
        deployment: "shop".into(),
        service: "a".into(),
        replicas: 3,
    };
    api.write(&root, scale).await.unwrap();
    let scaled = settled(&shop, 4).await;
    assert!(scaled[0].is_superset(&after[0]));
    assert_eq!(scaled[1], after[1]);

    let delete = Command::Delete {
        deployment: "shop".into(),
    };
    api.write(&root, delete).await.unwrap();
    shop.wait_until(async || {
        shop.containers().await.is_empty() && shop.machine.bridges.bridges().is_empty()
    })
    .await;
}
