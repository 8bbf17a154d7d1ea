//! A replica never starts on an empty volume in place of its own, even if the others have theirs.

use jaco_core::cluster::Command;
use jaco_core::cluster::volume_copies::CopyFinding;
use jaco_core::cluster::volumes::{VolumeAccess, VolumeId};
use jaco_core::id::NodeName;
use jaco_core::status::verdict::verdict;
use jaco_core::volumes::presence::{Presence, VolumeLedger};
use jaco_testkit::builders::Cluster;

use crate::support::binds::run;
use crate::support::copies::{VOLUME, adopt, find, volume, wait};
use crate::support::shop::{self, converge, nodes, replicas, running};

const COMPOSE: &str = "services: {db: {image: db, volumes: ['db:/data']}}\nvolumes: {db: {}}";
const SPREAD: &str = "backup: off\nservices: [{name: db, replicas: 3, volumes: per-node}]";
const GLOBAL: &str = "backup: off\nservices: [{name: db, placement: global}]";

/// Observes a node's volume, and commits the finding.
fn observe(
    cluster: &mut Cluster,
    ledger: &mut VolumeLedger,
    node: &NodeName,
    presence: Presence,
) -> Option<CopyFinding> {
    let finding = ledger.observe(&cluster.state, node, &volume(), presence);
    if let Some(finding) = &finding {
        find(cluster, node, finding);
    }

    converge(cluster, |_| {});
    finding
}

/// Returns a cluster whose volume on `n2` has vanished, with the ledger of that node.
fn after_loss(settings: &str) -> (Cluster, VolumeLedger) {
    let mut cluster = running(settings, COMPOSE);
    let mut ledger = VolumeLedger::default();

    observe(&mut cluster, &mut ledger, &"n2".into(), Presence::Labelled);
    let finding = observe(&mut cluster, &mut ledger, &"n2".into(), Presence::Absent);
    assert_eq!(finding, Some(CopyFinding::PerNodeVolumeMissing));
    (cluster, ledger)
}

fn messages(cluster: &Cluster) -> Vec<String> {
    let conditions = verdict(&cluster.state, &cluster.state.deployments["shop"]).conditions;

    conditions
        .into_iter()
        .map(|condition| condition.message)
        .collect()
}

#[test]
fn replica_waits_for_its_volume_while_the_others_run() {
    for settings in [SPREAD, GLOBAL] {
        let (mut cluster, mut ledger) = after_loss(settings);
        assert_eq!(nodes(&cluster, &["db"]), ["n1".into(), "n3".into()].into());
        assert_eq!(replicas(&cluster, "db").len(), 2);

        let messages = messages(&cluster).join("\n");
        assert!(messages.contains("shop/db is missing on n2"), "{messages}");

        let finding = observe(&mut cluster, &mut ledger, &"n2".into(), Presence::Labelled);
        assert_eq!(finding, Some(CopyFinding::VolumeReturned));
        assert_eq!(nodes(&cluster, &["db"]).len(), 3);
        assert_eq!(self::messages(&cluster), [""; 0]);
    }
}

#[test]
fn volume_of_another_node_does_not_end_the_loss() {
    let (mut cluster, _) = after_loss(SPREAD);
    let mut ledger = VolumeLedger::default();

    let finding = observe(&mut cluster, &mut ledger, &"n1".into(), Presence::Labelled);
    assert_eq!(finding, None);
    assert_eq!(replicas(&cluster, "db").len(), 2);
}

#[test]
fn operator_accepts_the_loss_without_stopping_the_others() {
    for (access, is_held) in [(VolumeAccess::Remove, false), (VolumeAccess::Restore, true)] {
        let (mut cluster, _) = after_loss(SPREAD);
        let before = replicas(&cluster, "db");
        let id = VolumeId {
            deployment: "shop".into(),
            volume: VOLUME.to_owned(),
            node: "n2".into(),
        };

        cluster.must(Command::Volume {
            id: id.clone(),
            access,
        });
        run(&mut cluster, Command::VolumeHeld { id, is_held });

        assert_eq!(nodes(&cluster, &["db"]).len(), 3);
        assert!(
            before
                .iter()
                .all(|old| cluster.state.replica(&old.id).is_ok())
        );
    }
}

#[test]
fn unused_volume_is_a_loss_only_once_a_replica_needs_it() {
    let mut cluster = running(SPREAD, COMPOSE);
    run(&mut cluster, shop::scale("db", 2));
    let used = nodes(&cluster, &["db"]);
    let mut all = cluster.state.nodes.keys();
    let idle = all.find(|node| !used.contains(*node)).unwrap().clone();

    let mut ledger = VolumeLedger::default();
    observe(&mut cluster, &mut ledger, &idle, Presence::Labelled);
    assert_eq!(
        observe(&mut cluster, &mut ledger, &idle, Presence::Absent),
        None
    );

    run(&mut cluster, shop::scale("db", 3));
    assert!(observe(&mut cluster, &mut ledger, &idle, Presence::Absent).is_some());
    assert_eq!(nodes(&cluster, &["db"]), used);

    run(&mut cluster, shop::scale("db", 2));
    assert_eq!(messages(&cluster), [""; 0]);
}

#[test]
fn volume_without_labels_counts_only_once_it_is_adopted() {
    for settings in [SPREAD, ""] {
        let mut cluster = running(settings, COMPOSE);
        let count = replicas(&cluster, "db").len();
        let node = replicas(&cluster, "db")[0].node.clone();
        let mut ledger = VolumeLedger::default();

        observe(&mut cluster, &mut ledger, &node, Presence::Labelled);
        for _ in 0..2 {
            observe(&mut cluster, &mut ledger, &node, Presence::Unlabelled);
            assert_eq!(replicas(&cluster, "db").len(), count - 1);
        }

        cluster.must(adopt("db", &node));
        for _ in 0..2 {
            let finding = observe(&mut cluster, &mut ledger, &node, Presence::Unlabelled);
            assert_eq!(finding, None);
            assert_eq!(replicas(&cluster, "db").len(), count);
            wait(&mut cluster, 120);
        }
    }
}

#[test]
fn volumes_of_several_nodes_are_reported_as_only_copies() {
    for settings in [SPREAD, GLOBAL] {
        let cluster = running(&settings.replace("backup: off", ""), COMPOSE);

        assert!(
            messages(&cluster)
                .concat()
                .contains("shop/db:/data has only one copy")
        );
    }
}
