//! Replicas that can write to a copied folder share it from the start, and can still move.

use std::time::Duration;

use jaco_core::cluster::Command;
use jaco_core::cluster::deployment::{Phase, ReplicaState};
use jaco_core::cluster::node::NodeCondition;
use jaco_core::id::NodeName;
use jaco_core::status::verdict::verdict;
use jaco_testkit::builders::{Cluster, capacity};
use proptest::prelude::*;

use crate::support::JACO;
use crate::support::binds::{deploy, deploy_with, drain, run};
use crate::support::shop::{self, converge, lose, nodes, observe, replicas};

const WRITERS: &str = "a: {image: a, scale: 3, volumes: ['./config:/config']}";

/// Returns the node on which all three replicas serve.
fn common_node(cluster: &Cluster) -> NodeName {
    let serving = replicas(cluster, "a");
    assert!(serving.len() == 3 && serving.iter().all(|replica| replica.is_serving()));

    let [node] = Vec::from_iter(nodes(cluster, &["a"])).try_into().unwrap();
    node
}

#[test]
fn only_replicas_that_may_race_lose_their_spread() {
    let shared = "services: [{name: a, volumes: shared}]";
    let config = "services: [{name: a, binds: {./config: config}}]";
    let limit = "deploy: {placement: {max_replicas_per_node: 1}},";

    for (settings, keys, mount, expected, has_notice) in [
        ("", "", "./config:/c", 1, true),
        ("", "", "./access.log:/c", 1, true),
        (shared, "", "./config:/c", 1, false),
        (shared, "", "./config/users:/c", 1, false),
        ("", "", "./config/users:/c", 3, false),
        ("", "", "./config:/c:ro", 3, false),
        (config, "", "./config:/c", 3, false),
        ("", limit, "./config:/c", 3, false),
    ] {
        let mut cluster = Cluster::of(3);
        let service = format!("a: {{image: a, scale: 3, {keys} volumes: ['{mount}']}}");
        let notices = deploy_with(&mut cluster, &format!("{JACO}{settings}"), &[&service]).unwrap();

        let mentions_it = notices.iter().any(|text| text.contains("run on one node"));
        let found = (nodes(&cluster, &["a"]).len(), mentions_it);
        assert_eq!(found, (expected, has_notice), "{settings} {service}");
    }
}

#[test]
fn replicas_stay_together_through_scales_and_updates() {
    let mut cluster = Cluster::of(3);
    deploy(&mut cluster, &[&WRITERS.replace("scale: 3", "scale: 1")]).unwrap();
    let first = nodes(&cluster, &["a"]);

    for command in [shop::scale("a", 5), shop::restart("a"), shop::scale("a", 3)] {
        cluster.must(command);
        converge(&mut cluster, |cluster| {
            assert_eq!(nodes(cluster, &["a"]), first);
        });
    }
    assert!(first.contains(&common_node(&cluster)));
}

#[test]
fn replicas_leave_a_node_together_and_without_a_gap() {
    let mut cluster = Cluster::of(3);
    deploy(&mut cluster, &[WRITERS]).unwrap();
    let first = common_node(&cluster);

    cluster.must(Command::NodeDrain {
        node: first.clone(),
        drain: true,
    });
    converge(&mut cluster, |cluster| {
        let all = replicas(cluster, "a");
        assert!(all.iter().filter(|replica| replica.is_serving()).count() >= 3);
    });
    let second = common_node(&cluster);
    assert_ne!(second, first);

    drain(&mut cluster, &first, false);
    assert_eq!(common_node(&cluster), second);

    lose(&mut cluster, &second);
    converge(&mut cluster, |_| {});
    assert_ne!(common_node(&cluster), second);
}

#[test]
fn spread_replicas_meet_once_they_can_write() {
    let mut cluster = Cluster::of(3);
    deploy(&mut cluster, &[&WRITERS.replace("/config'", "/config:ro'")]).unwrap();
    assert_eq!(nodes(&cluster, &["a"]).len(), 3);

    deploy(&mut cluster, &[WRITERS]).unwrap();
    common_node(&cluster);
}

#[test]
fn other_writers_join_the_replicas() {
    let mut cluster = Cluster::of(3);
    let worker = "b: {image: b, scale: 2, volumes: ['./config:/config']}";
    let cron = "c: {image: c, volumes: ['./config:/config']}";

    deploy(&mut cluster, &[WRITERS, worker, cron]).unwrap();
    assert_eq!(nodes(&cluster, &["a", "b", "c"]).len(), 1);
}

#[test]
fn replicas_that_fail_on_their_node_are_relocated_once() {
    for is_broken_everywhere in [false, true] {
        let mut cluster = Cluster::of(3);
        deploy(&mut cluster, &[WRITERS]).unwrap();
        let first = common_node(&cluster);

        for _ in 0..600 {
            cluster.schedule();
            cluster.obey();
            for replica in replicas(&cluster, "a") {
                if replica.phase == Phase::Active && (is_broken_everywhere || replica.node == first)
                {
                    observe(&mut cluster, &replica, ReplicaState::Failed);
                }
            }
            cluster.now = cluster.now + Duration::from_secs(1);
        }

        let newest = replicas(&cluster, "a")
            .iter()
            .map(|replica| replica.number)
            .max();
        assert!(newest <= Some(6), "{newest:?}");
        if !is_broken_everywhere {
            assert_ne!(common_node(&cluster), first);
        }
    }
}

#[test]
fn replicas_choose_a_node_with_room_for_all() {
    let memory = capacity().memory_bytes / 4;
    let reserves = format!("deploy: {{resources: {{reservations: {{memory: {memory}}}}}}}");
    let writers = WRITERS.replace("image: a", &format!("image: a, {reserves}"));

    for free in ["n1", "n2", "n3"] {
        let others = ["n1", "n2", "n3"].into_iter().filter(|node| *node != free);
        let hosts = Vec::from_iter(others).join(", ");
        let jaco = format!(
            "{JACO}services: [{{name: b, replicas: 2, placement: hosts, hosts: [{hosts}]}}]"
        );
        let large = format!(
            "b: {{image: b, deploy: {{resources: {{reservations: {{memory: {}}}}}}}}}",
            memory * 2
        );

        let mut cluster = Cluster::of(3);
        deploy_with(&mut cluster, &jaco, &[&large]).unwrap();
        deploy_with(&mut cluster, &jaco, &[&writers, &large]).unwrap();
        assert_eq!(common_node(&cluster).as_str(), free);

        run(&mut cluster, shop::scale("a", 5));
        let conditions = verdict(&cluster.state, &cluster.state.deployments["shop"]).conditions;
        let message = &conditions[0].message;
        assert!(message.contains("`:ro` lets them spread"), "{message}");
    }
}

fn disturbance() -> impl Strategy<Value = Command> {
    let node = || (1..=3).prop_map(|number| NodeName::new(format!("n{number}")));
    let condition = prop_oneof![
        Just(NodeCondition::Reachable),
        Just(NodeCondition::Unreachable)
    ];

    prop_oneof![
        (0..6_u32).prop_map(|count| shop::scale("a", count)),
        Just(shop::restart("a")),
        (node(), any::<bool>()).prop_map(|(node, drain)| Command::NodeDrain { node, drain }),
        (node(), condition)
            .prop_map(|(node, condition)| Command::NodeCondition { node, condition }),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn replicas_settle_on_one_node_after_any_disturbances(
        steps in prop::collection::vec((disturbance(), 0..6), 1..12),
    ) {
        let mut cluster = Cluster::of(3);
        deploy(&mut cluster, &[WRITERS]).unwrap();

        for (command, seconds) in steps {
            drop(cluster.apply(command));
            for _ in 0..seconds {
                cluster.schedule();
                cluster.obey();
                cluster.now = cluster.now + Duration::from_secs(1);
            }
        }

        for node in ["n1", "n2", "n3"].map(NodeName::new) {
            let condition = NodeCondition::Reachable;
            drop(cluster.apply(Command::NodeCondition { node: node.clone(), condition }));
            drop(cluster.apply(Command::NodeDrain { node, drain: false }));
        }
        run(&mut cluster, shop::scale("a", 3));
        common_node(&cluster);

        let settled = replicas(&cluster, "a");
        converge(&mut cluster, |_| {});
        prop_assert!(settled.iter().all(|replica| cluster.state.replica(&replica.id).is_ok()));
    }
}
