//! Replicas with their own volumes keep the original data, and never share one by accident.

use jaco_core::cluster::Command;
use jaco_core::cluster::deployment::{Phase, ReplicaState};
use jaco_core::cluster::node::NodeCondition;
use jaco_core::scheduler::barrier::BARRIER_TIMEOUT;
use jaco_core::volumes::view::volume_copies::after_loss;
use jaco_testkit::builders::{Cluster, capacity, seen};
use proptest::prelude::*;

use crate::support::binds::run;
use crate::support::shop::{self, converge, lose, nodes, observe, only, replicas, running};

const COMPOSE: &str = "services: {db: {image: db, volumes: ['db:/data']}}\nvolumes: {db: {}}";

const PER_NODE: &str = "services: [{name: db, volumes: per-node}]";

fn delete() -> Command {
    Command::Delete {
        deployment: "shop".into(),
    }
}

fn deploy(replicas: u32) -> Command {
    let settings = format!("services: [{{name: db, replicas: {replicas}, volumes: per-node}}]");

    shop::command(&settings, COMPOSE)
}

fn change() -> impl Strategy<Value = Vec<Command>> {
    prop_oneof![
        (0..=3_u32).prop_map(|count| vec![shop::scale("db", count)]),
        (1..=3_u32).prop_map(|count| vec![delete(), deploy(count)]),
        Just(vec![shop::restart("db")]),
        Just(vec![shop::recreate("db")]),
    ]
}

/// Returns a cluster whose only replica has its data on `home`, and may run anywhere.
fn started_on(home: &str) -> Cluster {
    let keys =
        format!("image: db, deploy: {{placement: {{constraints: [node.hostname == {home}]}}}}");
    let mut cluster = running(PER_NODE, &COMPOSE.replace("image: db", &keys));

    run(&mut cluster, shop::command(PER_NODE, COMPOSE));
    cluster
}

/// Plans once, and lets all nodes but `slow` start and stop their containers.
fn advance_without(cluster: &mut Cluster, slow: &str) {
    cluster.schedule();

    for replica in replicas(cluster, "db") {
        let state = match replica.phase {
            _ if replica.node.as_str() == slow => continue,
            Phase::Stopping => ReplicaState::Stopped,
            _ => ReplicaState::Running,
        };
        observe(cluster, &replica, state);
    }
    cluster.now = cluster.now + BARRIER_TIMEOUT;
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn last_replica_has_the_original_data(
        changes in prop::collection::vec(change(), 1..8),
        order in prop::sample::select(vec!["stop-first", "start-first"]),
    ) {
        let keys = format!("image: db, deploy: {{update_config: {{order: {order}}}}}");
        let mut cluster = running(PER_NODE, &COMPOSE.replace("image: db", &keys));
        let home = only(&cluster, "db").node;

        for command in changes.concat() {
            drop(cluster.apply(command));
            converge(&mut cluster, |_| {});
        }
        run(&mut cluster, shop::scale("db", 1));
        prop_assert_eq!(only(&cluster, "db").node, home);
    }

    #[test]
    fn original_data_survives_changes_that_overtake_each_other(
        changes in prop::collection::vec((change(), 0..5_usize, 1..=4_u8), 1..8),
        home in 1..=3_u8,
    ) {
        let mut cluster = started_on(&format!("n{home}"));
        run(&mut cluster, deploy(3));

        for (commands, rounds, slow) in changes {
            for command in commands {
                drop(cluster.apply(command));
                for _ in 0..rounds {
                    advance_without(&mut cluster, &format!("n{slow}"));
                }
            }
        }
        run(&mut cluster, shop::scale("db", 1));
        prop_assert_eq!(only(&cluster, "db").node.to_string(), format!("n{home}"));
    }
}

#[test]
fn scale_down_keeps_an_original_that_is_down() {
    for is_lost in [false, true] {
        let mut cluster = running(PER_NODE, COMPOSE);
        let original = only(&cluster, "db");
        run(&mut cluster, shop::scale("db", 3));

        if is_lost {
            lose(&mut cluster, &original.node);
        } else {
            observe(&mut cluster, &original, ReplicaState::Degraded);
        }
        run(&mut cluster, shop::scale("db", 1));

        let node = original.node.clone();
        let condition = NodeCondition::Reachable;
        run(&mut cluster, Command::NodeCondition { node, condition });
        assert_eq!(only(&cluster, "db").node, original.node);
    }
}

#[test]
fn single_replica_gets_the_original_data_after_a_stop_or_a_delete() {
    for end in [delete(), shop::scale("db", 0)] {
        for (home, is_lost) in ["n1", "n2", "n3"]
            .into_iter()
            .flat_map(|node| [(node, false), (node, true)])
        {
            let mut cluster = started_on(home);
            run(&mut cluster, shop::scale("db", 3));

            if is_lost {
                lose(&mut cluster, &home.into());
            }
            run(&mut cluster, end.clone());
            assert_eq!(replicas(&cluster, "db"), []);

            let node = home.into();
            let condition = NodeCondition::Reachable;
            run(&mut cluster, Command::NodeCondition { node, condition });
            cluster.report(home, capacity());
            run(&mut cluster, deploy(1));
            assert_eq!(
                only(&cluster, "db").node.as_str(),
                home,
                "{end:?}, {is_lost}"
            );
        }
    }
}

#[test]
fn replica_with_an_unnamed_volume_can_outlive_a_delete() {
    let compose = "services: {db: {image: db, volumes: [/a]}, web: {image: web, depends_on: [db]}}";
    let mut cluster = running("", compose);
    let old = only(&cluster, "db");

    let mut observed = seen(&old, ReplicaState::Running);
    observed.observation.volumes = ["/a".to_owned()].into();
    cluster.must(Command::Observe {
        node: old.node.clone(),
        observations: vec![observed],
    });

    cluster.must(delete());
    cluster.schedule();
    assert!(only(&cluster, "db").is_serving());

    run(&mut cluster, shop::command("", compose));
    assert_eq!(only(&cluster, "db").id, old.id);
}

#[test]
fn replica_of_a_removed_node_never_joins_a_sibling() {
    let mut cluster = running(
        "services: [{name: db, replicas: 3, volumes: per-node}]",
        COMPOSE,
    );
    for node in nodes(&cluster, &["db"]) {
        assert_eq!(
            after_loss(&cluster.state, &node, cluster.now),
            ["volume shop/db has no standby copy and no backup"]
        );
    }

    let removal = Command::NodeRemove {
        node: "n3".into(),
        force: true,
        is_compromised: false,
    };
    run(&mut cluster, removal);

    cluster.join("n3");
    converge(&mut cluster, |_| {});
    assert_eq!(replicas(&cluster, "db").len(), 2);

    cluster.report("n3", capacity());
    converge(&mut cluster, |_| {});
    assert_eq!(nodes(&cluster, &["db"]).len(), 3);
}

#[test]
fn constraint_chooses_the_replica_that_stays() {
    for node in ["n1", "n2", "n3"] {
        let mut cluster = running(
            "services: [{name: db, replicas: 3, volumes: per-node}]",
            COMPOSE,
        );
        let keys =
            format!("image: db, deploy: {{placement: {{constraints: [node.hostname == {node}]}}}}");

        run(
            &mut cluster,
            shop::command("", &COMPOSE.replace("image: db", &keys)),
        );
        assert_eq!(only(&cluster, "db").node.as_str(), node);
    }
}

#[test]
fn return_from_a_global_service_keeps_the_first_volume() {
    for home in ["n1", "n2", "n3"] {
        let mut cluster = started_on(home);
        run(
            &mut cluster,
            shop::command("services: [{name: db, placement: global}]", COMPOSE),
        );
        assert_eq!(replicas(&cluster, "db").len(), 3);

        run(&mut cluster, shop::command(PER_NODE, COMPOSE));
        assert_eq!(only(&cluster, "db").node.as_str(), home);
    }
}

#[test]
fn replicas_share_a_volume_that_is_a_folder_of_the_host() {
    let bound = COMPOSE.replace(
        "db: {}",
        "db: {driver_opts: {type: none, o: bind, device: /srv/x}}",
    );
    let cluster = running(
        "services: [{name: db, replicas: 3}]",
        &bound.replace("image: db", "image: app"),
    );

    assert_eq!(replicas(&cluster, "db").len(), 3);
    assert_eq!(nodes(&cluster, &["db"]).len(), 1);
}

#[test]
fn single_replica_waits_for_a_node_that_has_lost_its_label() {
    let label = |node: &str, value: &str| Command::NodeLabel {
        node: node.into(),
        set: [("disk".to_owned(), value.to_owned())].into(),
        remove: [].into(),
    };
    let keys = "image: db, deploy: {placement: {constraints: [node.labels.disk == ssd]}}";

    for settings in ["", PER_NODE] {
        let mut cluster = Cluster::of(2);
        cluster.must(label("n1", "ssd"));
        run(
            &mut cluster,
            shop::command(settings, &COMPOSE.replace("image: db", keys)),
        );
        run(&mut cluster, shop::scale("db", 0));
        cluster.must(shop::scale("db", 1));

        cluster.must(label("n1", "slow"));
        run(&mut cluster, label("n2", "ssd"));
        assert!(replicas(&cluster, "db").is_empty());
    }
}
