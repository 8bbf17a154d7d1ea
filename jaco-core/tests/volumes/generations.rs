//! A volume that has gone backwards is found by its mark or by the store, and no other is.

use jaco_core::cluster::volume_copies::{CopyFinding, VolumeSnapshot};
use jaco_core::id::NodeName;
use jaco_core::time::Timestamp;
use jaco_core::volumes::presence::{Presence, VolumeLedger};
use jaco_core::volumes::tasks::{CopyWork, due};
use jaco_core::volumes::transfers::plan_restore;
use jaco_testkit::builders::Cluster;

use crate::support::copies::{
    COMPOSE, VOLUME, adopt, adopt_elsewhere, back_up, complete, find, restoring, snapshot, volume,
    wait, with_store,
};

const YEARLY: &str = "backup: '0 0 1 1 *'\n";

fn backed_up() -> (Cluster, NodeName) {
    let (mut cluster, node) = with_store(YEARLY, COMPOSE);
    back_up(&mut cluster, &node);

    (cluster, node)
}

/// Returns the receipt of a later backup, of which the cluster knows nothing.
fn later_receipt(cluster: &mut Cluster) -> VolumeSnapshot {
    wait(cluster, 60);
    let receipt = VolumeSnapshot {
        origin: cluster.state.epoch(),
        ..snapshot("later", cluster)
    };

    wait(cluster, 60);
    receipt
}

fn is_outdated(ledger: &mut VolumeLedger, cluster: &Cluster, node: &NodeName) -> bool {
    ledger.observe(&cluster.state, node, &volume(), Presence::Labelled)
        == Some(CopyFinding::VolumeOutdated)
}

#[test]
fn old_mark_counts_unless_a_copy_has_overtaken_its_reading() {
    let (mut cluster, node) = backed_up();
    let before = cluster.state.clone();
    let mark = cluster.now;
    let mut ledger = VolumeLedger::default();
    assert_eq!(
        ledger.unmarked_generation(&cluster.state, &node, &volume()),
        None
    );

    wait(&mut cluster, 60);
    ledger.record_copy(&cluster.state, &node, &volume(), cluster.now);
    back_up(&mut cluster, &node);
    assert_eq!(
        ledger.unmarked_generation(&cluster.state, &node, &volume()),
        Some(Timestamp(0))
    );

    ledger.record_mark(&before, &volume(), mark);
    assert!(!is_outdated(&mut ledger, &cluster, &node));
    ledger.record_mark(&cluster.state, &volume(), mark);
    assert!(is_outdated(&mut ledger, &cluster, &node));
}

#[test]
fn disk_from_before_a_volume_does_not_create_it_again() {
    let (mut cluster, node) = backed_up();
    find(&mut cluster, &node, &CopyFinding::VolumeMarked);

    let finding =
        VolumeLedger::default().observe(&cluster.state, &node, &volume(), Presence::Absent);
    assert_eq!(finding, Some(CopyFinding::VolumeMissing));
}

#[test]
fn forgotten_backup_outdates_every_volume_but_its_source() {
    for is_source in [false, true] {
        let (mut cluster, node) = backed_up();
        let receipt = later_receipt(&mut cluster);
        cluster.state.begin_epoch(cluster.now);
        let mut ledger = VolumeLedger::default();
        if is_source {
            ledger.record_mark(&cluster.state, &volume(), receipt.at);
        }

        let finding = ledger
            .record_receipt(&cluster.state, &volume(), &receipt)
            .unwrap();
        assert_eq!(
            ledger.lacks_backup(&cluster.state, &volume(), &receipt),
            !is_source
        );
        find(&mut cluster, &node, &finding);
        assert_eq!(is_outdated(&mut ledger, &cluster, &node), !is_source);
    }
}

#[test]
fn backup_from_the_other_side_of_a_fork_outdates_nothing() {
    let (mut cluster, _) = backed_up();
    let forked_at = cluster.now;
    let receipt = later_receipt(&mut cluster);
    cluster.state.begin_epoch(forked_at);

    assert_eq!(
        VolumeLedger::default().record_receipt(&cluster.state, &volume(), &receipt),
        None
    );
}

#[test]
fn restored_volume_is_as_old_as_its_operator_wants() {
    let (mut cluster, _) = backed_up();
    let snapshots = [(VOLUME.to_owned(), snapshot("backup", &cluster))].into();
    let receipt = later_receipt(&mut cluster);

    let transfers = plan_restore(
        &cluster.state,
        cluster.state.deployments["shop"].spec(),
        &snapshots,
        None,
    );
    cluster.must(restoring(transfers.unwrap()));
    complete(&mut cluster);
    assert_eq!(
        VolumeLedger::default().record_receipt(&cluster.state, &volume(), &receipt),
        None
    );
}

#[test]
fn only_the_first_backup_precedes_the_schedule() {
    let (mut cluster, node) = with_store(YEARLY, COMPOSE);
    let is_due = |cluster: &Cluster| {
        let tasks = due(&cluster.state, &node, cluster.now);
        tasks
            .iter()
            .any(|task| matches!(task.work, CopyWork::Backup(_)))
    };
    assert!(!is_due(&cluster));

    wait(&mut cluster, 600);
    assert!(is_due(&cluster));

    back_up(&mut cluster, &node);
    wait(&mut cluster, 600);
    assert!(!is_due(&cluster));
}

#[test]
fn adoption_accepts_old_data_only_once_it_is_reported() {
    for is_stale in [false, true] {
        let (mut cluster, home) = backed_up();
        let first = cluster.now;
        wait(&mut cluster, 60);
        let mark = if is_stale { first } else { cluster.now };
        back_up(&mut cluster, &home);

        let node = adopt_elsewhere(&mut cluster, &home);
        let mut ledger = VolumeLedger::default();
        ledger.record_mark(&cluster.state, &volume(), mark);
        assert_eq!(is_outdated(&mut ledger, &cluster, &node), is_stale);

        if is_stale {
            find(&mut cluster, &node, &CopyFinding::VolumeOutdated);
            cluster.must(adopt("db", &node));
            assert!(!ledger.is_behind(&cluster.state, &volume()));
        }
    }
}
