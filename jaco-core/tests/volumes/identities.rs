//! A replica with data passes its host name on, and its address if it has siblings.

use std::collections::BTreeMap;

use jaco_core::cluster::Command;
use jaco_core::id::NodeName;
use jaco_core::network::forwarding::forwards;
use jaco_core::node::containers::workloads::Workloads;
use jaco_core::node::containers::{self, data};
use jaco_testkit::builders::Cluster;

use crate::support::shop::{self, converge, running};

const QUEUE: &str = "services: {my_queue: {image: queue, volumes: ['data:/data']}}
volumes: {data: {}}";
const TWO: &str = "services: [{name: my_queue, replicas: 2, volumes: per-node}]";

fn hostnames(cluster: &Cluster) -> BTreeMap<NodeName, Option<String>> {
    let state = &cluster.state;

    state
        .replicas()
        .map(|replica| {
            let desired = containers::desired(state, &replica.node);
            let mut request = containers::request(
                &"cluster".into(),
                &desired,
                &replica.id,
                &Workloads::default(),
            )
            .unwrap();
            data::prepare(state, &desired[&replica.id], &mut request).unwrap();
            (replica.node.clone(), request.spec.hostname)
        })
        .collect()
}

#[test]
fn host_name_stays_with_the_data() {
    let mut cluster = running(TWO, QUEUE);
    let first = hostnames(&cluster);
    assert!(
        first
            .values()
            .any(|name| name.as_deref() == Some("shop-my-queue-1"))
    );

    for command in [
        shop::restart("my_queue"),
        shop::recreate("my_queue"),
        shop::scale("my_queue", 1),
        shop::scale("my_queue", 0),
        Command::Delete {
            deployment: "shop".into(),
        },
    ] {
        for command in [command, shop::command(TWO, QUEUE)] {
            cluster.must(command);
            converge(&mut cluster, |_| {});
        }
        assert_eq!(hostnames(&cluster), first);
    }
}

#[test]
fn replica_without_data_keeps_the_name_from_docker() {
    let cluster = running("", "services: {web: {image: web}}");

    assert_eq!(Vec::from_iter(hostnames(&cluster).into_values()), [None]);
}

#[test]
fn replicas_with_their_own_data_have_one_address_each() {
    let addresses = |cluster: &Cluster| -> BTreeMap<_, _> {
        cluster
            .state
            .replicas()
            .map(|replica| (replica.node.clone(), replica.address()))
            .collect()
    };
    let mut cluster = running(TWO, QUEUE);
    let before = addresses(&cluster);

    cluster.must(shop::recreate("my_queue"));
    converge(&mut cluster, |cluster| {
        assert!(
            before
                .keys()
                .all(|node| forwards(&cluster.state, node).is_empty())
        );
    });

    assert!(cluster.state.replicas().all(|replica| replica.number > 2));
    assert_eq!(addresses(&cluster), before);
}

#[test]
fn restart_keeps_the_replicas() {
    let mut cluster = running(TWO, QUEUE);
    cluster.must(shop::restart("my_queue"));
    converge(&mut cluster, |_| {});

    let replicas = cluster
        .state
        .replicas()
        .filter(|replica| replica.is_serving())
        .map(|replica| (replica.number, replica.generation));
    assert_eq!(Vec::from_iter(replicas), [(1, 2), (2, 2)]);
    assert!(!cluster.state.deployments["shop"].rollouts["my_queue"].is_moving());
}
