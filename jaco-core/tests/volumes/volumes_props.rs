//! Tests that data stays on its node across applies, scaling, deletion and drains.

use std::collections::{BTreeMap, BTreeSet};

use jaco_core::cluster::Command;
use jaco_core::cluster::node::NodeCondition;
use jaco_core::cluster::queries::volume_grants::is_granted;
use jaco_core::cluster::volumes::{VolumeAccess, VolumeId};
use jaco_core::error::ErrorCode;
use jaco_core::id::{DeploymentName, NodeName, ServiceName};
use jaco_core::manifest::spec::{DeploymentSpec, ServiceSpec, VolumeSpec};
use jaco_core::scheduler::explain;
use jaco_core::volumes::places::{VolumePlace, mark_filled};
use jaco_core::volumes::transfers::without_snapshot;
use jaco_core::volumes::view::volume::{VolumeList, VolumeRow};
use jaco_core::volumes::{Wanted, destination, find, is_being_released};
use jaco_testkit::builders::{Cluster, data_mount, deployment, revert, service};
use proptest::prelude::*;

use crate::support::texts;

const VOLUME: &str = "jaco_d_data";

fn stateful(replicas: u32, hash: &str) -> ServiceSpec {
    let mut spec = service(replicas, hash);
    spec.container.mounts.push(data_mount());
    spec
}

fn with_data<const N: usize>(services: [(&'static str, ServiceSpec); N]) -> DeploymentSpec {
    let mut spec = deployment("d", services);
    let volume = VolumeSpec::of("d", "data");
    assert_eq!(volume.engine_name, VOLUME);
    spec.volumes.insert("data".to_owned(), volume);
    spec
}

fn nodes_of(cluster: &Cluster, service: &str) -> BTreeSet<String> {
    let replicas = cluster.state.replicas();
    let replicas = replicas.filter(|replica| replica.service.as_str() == service);
    replicas.map(|replica| replica.node.to_string()).collect()
}

fn id(node: &str) -> VolumeId {
    VolumeId {
        deployment: DeploymentName::new("d"),
        volume: VOLUME.to_owned(),
        node: NodeName::new(node),
    }
}

fn wanted(node: Option<&str>) -> Wanted {
    Wanted {
        deployment: DeploymentName::new("d"),
        key: "data".to_owned(),
        node: node.map(NodeName::new),
    }
}

/// An event in a three-node cluster with one stateful service.
#[derive(Clone, Debug)]
enum Event {
    Apply { replicas: u32, hash: u8 },
    Scale(u32),
    Rollback,
    Delete,
    Drain { node: u8, drain: bool },
    Reach { node: u8, is_there: bool },
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        (0..4u32, 0..3u8).prop_map(|(replicas, hash)| Event::Apply { replicas, hash }),
        (0..4u32).prop_map(Event::Scale),
        Just(Event::Rollback),
        Just(Event::Delete),
        (1..4u8, any::<bool>()).prop_map(|(node, drain)| Event::Drain { node, drain }),
        (1..4u8, any::<bool>()).prop_map(|(node, is_there)| Event::Reach { node, is_there }),
    ]
}

fn perform(cluster: &mut Cluster, event: &Event) {
    let name = || DeploymentName::new("d");
    let node = |number: u8| NodeName::new(format!("n{number}"));
    let command = match event {
        Event::Apply { replicas, hash } => {
            let spec = with_data([("db", stateful(*replicas, &hash.to_string()))]);
            cluster.deploy(spec).unwrap();
            return;
        }
        Event::Scale(replicas) => Command::Scale {
            deployment: name(),
            service: ServiceName::new("db"),
            replicas: *replicas,
        },
        Event::Rollback => revert(name(), None),
        Event::Delete => Command::Delete { deployment: name() },
        Event::Drain { node: it, drain } => Command::NodeDrain {
            node: node(*it),
            drain: *drain,
        },
        Event::Reach { node: it, is_there } => Command::NodeCondition {
            node: node(*it),
            condition: if *is_there {
                NodeCondition::Reachable
            } else {
                NodeCondition::Unreachable
            },
        },
    };
    // The command fails if there is nothing to scale, roll back or delete.
    drop(cluster.apply(command));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(256))]

    /// Checks that a replica starts on an empty volume only if every existing volume has a replica
    /// that runs there or waits for its node.
    #[test]
    fn replica_never_starts_with_an_empty_volume_elsewhere(
        events in prop::collection::vec(event(), 1..24),
    ) {
        let mut cluster = Cluster::of(3);
        let mut data = BTreeSet::new();
        for event in &events {
            perform(&mut cluster, event);
            for _ in 0..12 {
                let before = nodes_of(&cluster, "db");
                cluster.schedule();
                let after = nodes_of(&cluster, "db");
                let is_new = after.difference(&before).any(|node| !data.contains(node));
                let deployment = cluster.state.deployments.values().next();
                let wanted = deployment.map_or(0, |it| it.spec().services["db"].replicas);
                prop_assert!(
                    !is_new || data.union(&after).count() <= wanted as usize,
                    "{event:?}: from {before:?} to {after:?} with data on {data:?}"
                );
                data.extend(after);
                cluster.obey();
            }
        }
    }
}

#[test]
fn services_sharing_a_volume_run_on_the_same_node() {
    let mut cluster = Cluster::of(3);
    let services = [
        ("app", stateful(1, "a")),
        ("cron", stateful(1, "c")),
        ("web", service(3, "w")),
    ];
    cluster.deploy(with_data(services)).unwrap();
    cluster.settle();
    assert_eq!(nodes_of(&cluster, "app"), nodes_of(&cluster, "cron"));
    assert_eq!(nodes_of(&cluster, "web").len(), 3);
}

#[test]
fn recreated_deployment_finds_or_waits_for_its_data() {
    let mut cluster = Cluster::of(3);
    let spec = || with_data([("db", stateful(1, "a"))]);
    cluster.deploy(spec()).unwrap();
    cluster.settle();
    let home = nodes_of(&cluster, "db");
    let node = NodeName::new(home.first().unwrap());
    let d = DeploymentName::new("d");
    cluster.must(Command::Delete {
        deployment: d.clone(),
    });
    cluster.settle();
    assert!(cluster.state.deployments.is_empty());

    let drain = |drain| Command::NodeDrain {
        node: node.clone(),
        drain,
    };
    cluster.must(drain(true));
    cluster.deploy(spec()).unwrap();
    cluster.settle();
    assert_eq!(nodes_of(&cluster, "db"), BTreeSet::new());
    let deployment = &cluster.state.deployments[&d];
    let name = ServiceName::new("db");
    let service = &deployment.spec().services[&name];
    let why = explain::pending(&cluster.state, deployment, &name, service).unwrap();
    let reported = format!("its data is on {node}");
    assert!(why.message.contains(&reported), "{}", why.message);

    cluster.must(drain(false));
    cluster.settle();
    assert_eq!(nodes_of(&cluster, "db"), home);
}

#[test]
fn volume_in_use_can_be_exported_but_not_modified() {
    let mut cluster = Cluster::of(1);
    cluster
        .deploy(with_data([("db", stateful(1, "a"))]))
        .unwrap();
    cluster.settle();
    let take = |access| Command::Volume {
        id: id("n1"),
        access,
    };
    for access in [VolumeAccess::Restore, VolumeAccess::Remove] {
        let refused = cluster.apply(take(access)).unwrap_err();
        assert_eq!(refused.code, ErrorCode::ValidationFailed);
        assert_eq!(refused.details["used_by"], "d-db-1");
        assert!(!is_granted(&cluster.state, &id("n1"), access));
    }
    assert!(!is_being_released(&cluster.state, &id("n1")));
    cluster.must(take(VolumeAccess::Backup));
    assert!(is_granted(&cluster.state, &id("n1"), VolumeAccess::Backup));
    assert!(!is_granted(&cluster.state, &id("n2"), VolumeAccess::Backup));
    cluster.now = cluster.now + std::time::Duration::from_secs(60);
    cluster.must(Command::NodeDrain {
        node: NodeName::new("n1"),
        drain: false,
    });
    assert!(!is_granted(&cluster.state, &id("n1"), VolumeAccess::Backup));
}

#[test]
fn volume_access_waits_for_its_last_container_to_stop() {
    let mut cluster = Cluster::of(1);
    let spec = with_data([("db", stateful(1, "a"))]);
    cluster.deploy(spec).unwrap();
    cluster.settle();
    cluster.must(Command::Scale {
        deployment: DeploymentName::new("d"),
        service: ServiceName::new("db"),
        replicas: 0,
    });
    assert!(is_being_released(&cluster.state, &id("n1")));
    cluster.settle();
    assert!(!is_being_released(&cluster.state, &id("n1")));
}

#[test]
fn service_is_placed_with_preexisting_data() {
    let mut cluster = Cluster::of(3);
    let (node, key, volume) = destination(&cluster.state, &wanted(None)).unwrap();
    assert_eq!(
        (key.as_str(), volume.engine_name.as_str()),
        ("data", VOLUME)
    );
    let other = if node.as_str() == "n3" { "n2" } else { "n3" };
    let (id, is_held) = (id(other), true);
    cluster.must(Command::VolumeHeld { id, is_held });
    let (node, ..) = destination(&cluster.state, &wanted(None)).unwrap();
    assert_eq!(
        node.as_str(),
        other,
        "the replica must run on the node with the data"
    );
    cluster
        .deploy(with_data([("db", stateful(1, "a"))]))
        .unwrap();
    cluster.settle();
    assert_eq!(nodes_of(&cluster, "db"), BTreeSet::from([other.to_owned()]));

    // The volume is lost with its node.
    cluster.must(Command::NodeRemove {
        node: NodeName::new(other),
        force: true,
        is_compromised: false,
    });
    cluster.settle();
    assert!(cluster.state.loss(&"d".into(), VOLUME).is_some());
    assert!(nodes_of(&cluster, "db").is_empty());
}

#[test]
fn unowned_volumes_are_validated_and_limited() {
    let mut cluster = Cluster::of(1);
    let mut fill = |deployment: &str, volume: usize| {
        let id = VolumeId {
            deployment: DeploymentName::new(deployment),
            volume: format!("jaco_{volume}"),
            node: NodeName::new("n1"),
        };
        let access = VolumeAccess::Restore;
        let command = Command::Volume {
            id: id.clone(),
            access,
        };
        cluster.apply(command)?;
        cluster.apply(Command::VolumeHeld { id, is_held: true })
    };
    assert!(fill("No Name", 0).is_err());
    for volume in 0..1_000 {
        fill("d", volume).unwrap();
    }
    assert!(fill("e", 0).is_err());
}

#[test]
fn volume_selection_must_be_unambiguous() {
    let row = |volume: &str, node: &str| VolumeRow {
        deployment: DeploymentName::new("d"),
        volume: volume.to_owned(),
        node: NodeName::new(node),
        engine_name: VOLUME.to_owned(),
        used_by: Vec::new(),
    };
    let mut state = Cluster::of(3).state;
    let mut list = VolumeList {
        volumes: vec![row("./data", "n1"), row("logs", "n1")],
        ..VolumeList::default()
    };
    assert_eq!(
        find(&state, &list, &wanted(None)).unwrap().node.as_str(),
        "n1"
    );
    let refused = find(&state, &list, &wanted(Some("n2")))
        .unwrap_err()
        .message;
    assert_eq!(
        refused,
        "deployment \"d\" has no volume \"data\" on n2; it has: ./data, logs"
    );
    list.volumes.push(row("./data", "n2"));
    let refused = find(&state, &list, &wanted(None)).unwrap_err().message;
    assert!(
        refused.contains("n1, n2") && refused.contains("--node"),
        "{refused}"
    );
    assert_eq!(
        find(&state, &list, &wanted(Some("n2")))
            .unwrap()
            .node
            .as_str(),
        "n2"
    );

    // An unreachable node might hold newer data.
    list.volumes.pop();
    let mut cluster = Cluster::of(3);
    let (id, is_held) = (id("n3"), true);
    cluster.must(Command::VolumeHeld { id, is_held });
    state = cluster.state;
    list.silent.insert(NodeName::new("n3"), "hangs".to_owned());
    assert!(find(&state, &list, &wanted(None)).is_err());
    assert!(find(&state, &list, &wanted(Some("n1"))).is_ok());
}

#[test]
fn most_recently_used_copy_wins() {
    let mut cluster = Cluster::of(2);
    let scale = |replicas| Command::Scale {
        deployment: DeploymentName::new("d"),
        service: ServiceName::new("db"),
        replicas,
    };
    let spec = || with_data([("db", stateful(1, "a"))]);
    cluster.deploy(spec()).unwrap();
    cluster.settle();
    let old = nodes_of(&cluster, "db").pop_first().unwrap();
    let new = if old == "n1" { "n2" } else { "n1" };
    let reach = |condition| Command::NodeCondition {
        node: NodeName::new(&old),
        condition,
    };
    // The node is lost, and a backup is imported on another node.
    cluster.must(scale(0));
    cluster.settle();
    cluster.must(reach(NodeCondition::Unreachable));
    let (id, is_held) = (id(new), true);
    cluster.must(Command::VolumeHeld { id, is_held });
    cluster.must(scale(1));
    cluster.settle();
    assert_eq!(nodes_of(&cluster, "db"), BTreeSet::from([new.to_owned()]));
    cluster.must(reach(NodeCondition::Reachable));
    cluster.must(scale(0));
    cluster.settle();
    // The old copy is not used again, even while the new copy's node is unavailable.
    cluster.must(Command::NodeDrain {
        node: NodeName::new(new),
        drain: true,
    });
    cluster.must(scale(1));
    cluster.settle();
    assert_eq!(nodes_of(&cluster, "db"), BTreeSet::new());
}

#[test]
fn restore_names_a_volume_without_a_snapshot() {
    let spec = with_data([("db", stateful(1, "a"))]);

    let notices = without_snapshot(&spec, &BTreeMap::new());

    assert_eq!(
        texts(&notices),
        ["volume data has no backup, so it is not restored"]
    );
}

#[test]
fn each_import_gives_a_volume_another_place() {
    let place = |index| {
        let mut volume = VolumeSpec::of("d", "data");
        mark_filled(&mut volume, index);
        VolumePlace::of(&volume.labels, None)
    };

    assert_eq!(place(1), place(1));
    assert_ne!(place(1), place(2));
}
