//! The advice for a lost volume never deletes the data of another node.

use jaco_core::cluster::Command;
use jaco_core::cluster::volume_copies::CopyFinding;
use jaco_core::id::NodeName;
use jaco_core::volumes::view::volume::{VolumeList, VolumeRow};
use jaco_core::volumes::{Wanted, removal};
use jaco_testkit::builders::Cluster;

use crate::support::binds::{deploy, run};
use crate::support::copies::{VOLUME, find, notices, wanted};
use crate::support::shop::{self, nodes, only, replicas, running};

const COMPOSE: &str = "services: {db: {image: db, volumes: ['db:/data']}}\nvolumes: {db: {}}";

fn list_on(node: &NodeName) -> VolumeList {
    let row = VolumeRow {
        deployment: "shop".into(),
        volume: "db".to_owned(),
        node: node.clone(),
        engine_name: VOLUME.to_owned(),
        used_by: Vec::new(),
    };

    VolumeList {
        volumes: vec![row],
        ..VolumeList::default()
    }
}

#[test]
fn loss_is_accepted_only_without_older_data_elsewhere() {
    for is_removed in [false, true] {
        let mut cluster = running("services: [{name: db, volumes: per-node}]", COMPOSE);
        let home = only(&cluster, "db").node;
        run(&mut cluster, shop::scale("db", 2));
        let other = nodes(&cluster, &["db"])
            .into_iter()
            .find(|node| *node != home)
            .unwrap();
        run(&mut cluster, shop::scale("db", 1));

        if is_removed {
            cluster.must(Command::NodeRemove {
                node: home.clone(),
                force: true,
                is_compromised: false,
            });
        } else {
            find(&mut cluster, &home, &CopyFinding::VolumeMissing);
        }

        let list = list_on(&other);
        let refusal = removal::plan(&cluster.state, &list, &wanted("db")).unwrap_err();
        let adopt = format!("`jaco volume adopt shop/db --node {other}`");
        assert!(refusal.message.contains(&adopt), "{refusal}");

        let named = Wanted {
            node: Some(other),
            ..wanted("db")
        };
        let id = removal::plan(&cluster.state, &list, &named)
            .unwrap()
            .row
            .id();
        run(&mut cluster, Command::VolumeHeld { id, is_held: false });
        assert!(replicas(&cluster, "db").is_empty());

        let last = removal::plan(&cluster.state, &VolumeList::default(), &wanted("db")).unwrap();
        assert_eq!((last.row.node, last.is_gone), (home, is_removed));
    }
}

#[test]
fn removal_means_the_replica_whose_volume_is_missing() {
    let mut cluster = running(
        "services: [{name: db, replicas: 2, volumes: per-node}]",
        COMPOSE,
    );
    let [first, second] = Vec::from_iter(nodes(&cluster, &["db"])).try_into().unwrap();
    find(&mut cluster, &first, &CopyFinding::PerNodeVolumeMissing);

    let removal = removal::plan(&cluster.state, &list_on(&second), &wanted("db")).unwrap();
    assert_eq!(removal.row.node, first);
}

#[test]
fn lost_bind_is_named_by_its_path() {
    let mut cluster = Cluster::of(3);
    deploy(&mut cluster, &["a: {image: a, volumes: ['./config:/c']}"]).unwrap();
    let home = only(&cluster, "a").node;

    let removal = Command::NodeRemove {
        node: home,
        force: true,
        is_compromised: false,
    };
    run(&mut cluster, removal);
    let advice = notices(&cluster);
    assert!(
        advice.contains("`jaco volume adopt shop/./config`"),
        "{advice}"
    );
}
