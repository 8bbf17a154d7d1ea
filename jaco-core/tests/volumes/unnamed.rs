//! A volume without a name is data like any other, also if only the image declares it.

use jaco_core::cluster::Command;
use jaco_core::cluster::deployment::ReplicaState;
use jaco_core::cluster::volume_copies::{CopyEvent, CopyFinding};
use jaco_core::id::NodeName;
use jaco_core::status::verdict::{ConditionKind, verdict};
use jaco_core::volumes::tasks::{CopyWork, due};
use jaco_core::volumes::transfers::plan_move;
use jaco_testkit::builders::{Cluster, seen};

use crate::support::binds::{deploy, run};
use crate::support::copies::{complete, report, wanted};
use crate::support::shop::{converge, nodes, only};

const DATABASE: &str = "db: {image: db}";
const KEY: &str = "db:/var/lib/db";

/// Returns a cluster whose node has reported the volume of the image, and that node.
fn with_image_volume() -> (Cluster, NodeName) {
    let mut cluster = Cluster::of(3);
    deploy(&mut cluster, &[DATABASE]).unwrap();

    let replica = only(&cluster, "db");
    let mut observed = seen(&replica, ReplicaState::Running);
    observed
        .observation
        .volumes
        .insert("/var/lib/db".to_owned());
    observed.observation.container_id = Some("with-volume".to_owned());
    cluster.must(Command::Observe {
        node: replica.node.clone(),
        observations: vec![observed],
    });
    (cluster, replica.node)
}

fn docker_name(cluster: &Cluster) -> String {
    cluster.state.deployments["shop"].spec().volumes[KEY]
        .engine_name
        .clone()
}

#[test]
fn volume_of_an_image_gets_a_standby_copy_and_moves() {
    let (mut cluster, node) = with_image_volume();
    let work = due(&cluster.state, &node, cluster.now).remove(0).work;
    assert!(matches!(work, CopyWork::Replicate { .. }), "{work:?}");

    cluster.must(Command::VolumeCopies(
        plan_move(&cluster.state, &wanted(KEY)).unwrap(),
    ));
    complete(&mut cluster);
    converge(&mut cluster, |_| {});
    assert_ne!(only(&cluster, "db").node, node);
}

#[test]
fn same_files_are_unchanged_after_a_volume_is_reported() {
    let (mut cluster, _) = with_image_volume();

    deploy(&mut cluster, &[DATABASE]).unwrap();
    assert_eq!(cluster.state.deployments["shop"].current, 1);
}

#[test]
fn volume_outlives_its_service_and_its_deployment() {
    let (mut cluster, node) = with_image_volume();
    let name = docker_name(&cluster);

    for version in 0..15 {
        deploy(&mut cluster, &[&format!("web: {{image: 'web:{version}'}}")]).unwrap();
    }
    run(
        &mut cluster,
        Command::Delete {
            deployment: "shop".into(),
        },
    );
    run(
        &mut cluster,
        Command::NodeDrain {
            node: node.clone(),
            drain: true,
        },
    );

    deploy(&mut cluster, &[DATABASE]).unwrap();
    assert_eq!(docker_name(&cluster), name);
    assert!(nodes(&cluster, &["db"]).iter().all(|other| *other == node));
}

#[test]
fn missing_volume_is_a_loss_in_the_verdict() {
    let (mut cluster, node) = with_image_volume();
    let event = CopyEvent::Found {
        volume: docker_name(&cluster),
        finding: CopyFinding::VolumeMissing,
    };

    report(&mut cluster, &node, event).unwrap();
    converge(&mut cluster, |_| {});

    assert!(nodes(&cluster, &["db"]).is_empty());
    let verdict = verdict(&cluster.state, &cluster.state.deployments["shop"]);
    let message = &verdict
        .condition(ConditionKind::VolumeLost)
        .unwrap()
        .message;
    assert!(
        message.contains("shop/db:/var/lib/db is missing"),
        "{message}"
    );
}

#[test]
fn reported_name_lasts_through_later_deploys() {
    let (mut cluster, node) = with_image_volume();
    let event = CopyEvent::Found {
        volume: docker_name(&cluster),
        finding: CopyFinding::Located("jaco_shop_db_1".to_owned()),
    };

    report(&mut cluster, &node, event).unwrap();
    deploy(&mut cluster, &["db: {image: 'db:2'}"]).unwrap();

    assert_eq!(docker_name(&cluster), "jaco_shop_db_1");
    assert!(cluster.state.holds(&"shop".into(), "jaco_shop_db_1", &node));
}
