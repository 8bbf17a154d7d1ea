//! The volumes that a drain moves, returns and leaves.

use jaco_core::cluster::Command;
use jaco_core::cluster::deployment::ReplicaState;
use jaco_core::health::view::cluster::nodes;
use jaco_core::health::view::evacuation::{Evacuation, describe_staying};
use jaco_core::status::overview::{StatusReport, report};
use jaco_core::volumes::view::volume::{VolumeList, VolumeRow};
use jaco_core::volumes::view::volume_copies;
use jaco_testkit::builders::Cluster;

use crate::support::shop;

const COMPOSE: &str =
    "services: {app: {image: a, volumes: ['files:/files']}}\nvolumes: {files: {}}";

fn shop_report(cluster: &Cluster) -> StatusReport {
    report(
        &cluster.state,
        &Default::default(),
        Some(&"shop".into()),
        None,
    )
    .unwrap()
}

#[test]
fn only_a_deployment_that_worked_can_return() {
    for is_well in [true, false] {
        let mut cluster = shop::running("", COMPOSE);
        let replica = shop::only(&cluster, "app");
        if !is_well {
            shop::observe(&mut cluster, &replica, ReplicaState::Failed);
        }
        let rows = volume_copies::status(&cluster.state, None).volumes;

        let mut evacuation = Evacuation::new(replica.node.as_str());
        let row = evacuation.next_volume(&rows).unwrap();
        evacuation.record_move(row, &shop_report(&cluster));

        assert_eq!(evacuation.next_volume(&rows), None);
        assert_eq!(evacuation.to_verify().count(), usize::from(is_well));
    }
}

#[test]
fn volume_of_a_deleted_deployment_is_listed_as_unused() {
    let cluster = shop::running("", COMPOSE);
    let node = shop::only(&cluster, "app").node;
    let rows = volume_copies::status(&cluster.state, None).volumes;
    let volume = |deployment: &str| VolumeRow {
        deployment: deployment.into(),
        volume: "files".to_owned(),
        node: node.clone(),
        engine_name: format!("jaco_{deployment}_files"),
        used_by: Vec::new(),
    };
    let list = VolumeList {
        volumes: vec![volume("blog"), volume("shop")],
        ..VolumeList::default()
    };

    let unused = Evacuation::new(node.as_str()).unused(&list, &rows);

    assert_eq!(unused, [&volume("blog")]);
}

#[test]
fn unfinished_drain_names_what_stays_and_how_to_end_it() {
    let cluster = shop::running("", COMPOSE);
    let node = shop::only(&cluster, "app").node;
    let rows = volume_copies::status(&cluster.state, None).volumes;

    let mut evacuation = Evacuation::new(node.as_str());
    let row = evacuation.next_volume(&rows).unwrap();
    evacuation.record_failure(row);

    assert_eq!(
        evacuation.describe_unfinished(),
        format!(
            "{node} is still draining; it keeps shop/files; `jaco node undrain {node}` ends the \
             drain"
        )
    );
}

#[test]
fn node_with_a_database_is_not_drained() {
    let mut cluster = shop::running("", COMPOSE);
    let replica = shop::only(&cluster, "app");
    cluster.must(Command::NodeDrain {
        node: replica.node.clone(),
        drain: true,
    });

    for row in nodes(&cluster.state).nodes {
        let reason = describe_staying(&row, &shop_report(&cluster)).unwrap_or_default();
        let is_named = reason.contains(replica.id.as_str()) && reason.contains("--move-volumes");

        assert_eq!(is_named, row.hostname == replica.node, "{reason}");
    }
}
