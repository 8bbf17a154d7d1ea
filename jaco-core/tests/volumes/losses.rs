//! An empty volume never replaces data, and a node that cannot use its volume is failed over.

use std::assert_matches;
use std::time::Duration;

use jaco_core::cluster::Command;
use jaco_core::cluster::command::Step;
use jaco_core::cluster::node::NodeCondition;
use jaco_core::cluster::volume_copies::{CopyEvent, CopyFinding, CopyKind};
use jaco_core::cluster::volumes::{VolumeAccess, VolumeId, VolumeLoss};
use jaco_core::cluster::way_back::{RollbackOrder, RollbackScope};
use jaco_core::deployments::losses;
use jaco_core::id::NodeName;
use jaco_core::members::recover;
use jaco_core::node::containers::{data, desired};
use jaco_core::volumes::backups::ExpectedRepository;
use jaco_core::volumes::failover::StrandedGroups;
use jaco_core::volumes::presence::{Presence, VolumeLedger, had_data_at, is_mount_point};
use jaco_core::volumes::standby::{Outages, is_spare, scrub_delay};
use jaco_core::volumes::tasks::{CopyWork, due};
use jaco_core::volumes::transfers::{plan_backup, plan_cancel, plan_move, plan_promotion};
use jaco_core::volumes::view::volume_copies::{after_loss, status};
use jaco_core::volumes::{Wanted, is_leftover};
use jaco_testkit::builders::{Cluster, capacity};

use crate::support::copies::{
    COMPOSE, VOLUME, back_up, complete, find, notices, report, stop_docker, transfer, volume, wait,
    wanted, with_standby, with_store,
};
use crate::support::shop::{self, converge, lose, only, replicas, running};

const LATER: Duration = Duration::from_secs(31);

fn promote(cluster: &mut Cluster) {
    let step = plan_promotion(&cluster.state, &wanted("db")).unwrap();
    cluster.must(Command::VolumeCopies(step));
}

fn cancel(cluster: &mut Cluster) {
    let step = plan_cancel(&cluster.state, &wanted("db")).unwrap();
    cluster.must(Command::VolumeCopies(step));
}

fn remove_node(cluster: &mut Cluster, node: &NodeName) {
    cluster.must(Command::NodeRemove {
        node: node.clone(),
        force: true,
        is_compromised: false,
    });
    cluster.settle();
}

/// Returns the promotion that the standby node would begin once it has waited.
fn automatic_promotion(cluster: &Cluster, standby: &NodeName) -> Option<CopyEvent> {
    let mut outages = Outages::default();
    assert!(
        outages
            .due(&cluster.state, standby, Duration::ZERO)
            .is_empty()
    );

    let due = outages.due(&cluster.state, standby, LATER).pop();
    due.map(|(_, event)| event)
}

#[test]
fn volume_is_missing_even_if_the_ledger_is_lost() {
    let (mut cluster, node) = with_store("", COMPOSE);
    let mut ledger = VolumeLedger::default();
    let mut observe = |presence| ledger.observe(&cluster.state, &node, &volume(), presence);

    assert_eq!(observe(Presence::Absent), Some(CopyFinding::VolumeMissing));
    assert_eq!(observe(Presence::Labelled), None);
    assert_eq!(observe(Presence::Absent), Some(CopyFinding::VolumeMissing));
    assert_eq!(
        observe(Presence::Unlabelled),
        Some(CopyFinding::VolumeMissing)
    );

    cluster.must(shop::scale("db", 0));
    cluster.settle();
    cluster.must(Command::Volume {
        id: VolumeId::new(&"shop".into(), VOLUME, &node),
        access: VolumeAccess::Remove,
    });
    ledger.forget(&volume());
    assert_eq!(
        ledger.observe(&cluster.state, &node, &volume(), Presence::Absent),
        None
    );
}

#[test]
fn volume_that_its_service_emptied_is_not_a_mount_point() {
    let (cluster, node, standby) = with_standby();
    assert_eq!(had_data_at(&cluster.state, &standby, &volume()), None);

    let copied_at = had_data_at(&cluster.state, &node, &volume()).unwrap();
    assert!(is_mount_point(copied_at - LATER, copied_at));
    assert!(!is_mount_point(copied_at + LATER, copied_at));

    // Docker drops the fraction of a second.
    let rounded = copied_at - Duration::from_millis(999);
    assert!(!is_mount_point(rounded, copied_at));
}

#[test]
fn mount_point_is_recognized_after_a_promotion() {
    let (mut cluster, node, _) = with_standby();
    let copied_at = had_data_at(&cluster.state, &node, &volume()).unwrap();

    find(&mut cluster, &node, &CopyFinding::VolumeMissing);
    promote(&mut cluster);
    complete(&mut cluster);
    assert_eq!(
        had_data_at(&cluster.state, &node, &volume()),
        Some(copied_at)
    );
}

#[test]
fn volume_that_vanishes_during_its_move_is_missing() {
    let (mut cluster, node, _) = with_standby();
    let step = plan_move(&cluster.state, &wanted("db")).unwrap();
    cluster.must(Command::VolumeCopies(step));

    let mut ledger = VolumeLedger::default();
    let finding = ledger.observe(&cluster.state, &node, &volume(), Presence::Absent);
    assert_eq!(finding, Some(CopyFinding::VolumeMissing));
}

#[test]
fn missing_volume_is_neither_started_nor_copied() {
    let (mut cluster, node, _) = with_standby();
    find(&mut cluster, &node, &CopyFinding::VolumeMissing);
    wait(&mut cluster, 400 * 86_400);
    cluster.settle();

    assert!(replicas(&cluster, "db").is_empty());
    assert!(due(&cluster.state, &node, cluster.now).is_empty());

    for plan in [plan_backup, plan_move] {
        let refusal = plan(&cluster.state, &wanted("db")).unwrap_err().message;
        assert!(
            refusal.contains("`jaco volume promote shop/db`"),
            "{refusal}"
        );
    }
    assert!(notices(&cluster).contains(&format!("shop/db is missing on {node}")));
}

#[test]
fn service_starts_again_when_its_volume_returns() {
    let (mut cluster, node, _) = with_standby();
    find(&mut cluster, &node, &CopyFinding::VolumeMissing);

    let mut ledger = VolumeLedger::default();
    let mut observe = |presence| ledger.observe(&cluster.state, &node, &volume(), presence);
    assert_eq!(observe(Presence::Unlabelled), None);
    assert_eq!(
        observe(Presence::Labelled),
        Some(CopyFinding::VolumeReturned)
    );

    find(&mut cluster, &node, &CopyFinding::VolumeReturned);
    cluster.settle();
    assert_eq!(only(&cluster, "db").node, node);
}

#[test]
fn standby_copy_of_a_missing_volume_is_promoted() {
    let (mut cluster, node, standby) = with_standby();
    find(&mut cluster, &node, &CopyFinding::VolumeMissing);

    promote(&mut cluster);
    complete(&mut cluster);

    assert_eq!(only(&cluster, "db").node, standby);
    let set_aside = |cluster: &Cluster| status(&cluster.state, None).volumes.remove(0).set_aside_on;
    assert!(notices(&cluster).is_empty() && set_aside(&cluster).is_empty());

    // The disk returns with the newer data.
    let mut ledger = VolumeLedger::default();
    let finding = ledger.observe(&cluster.state, &node, &volume(), Presence::Labelled);
    find(&mut cluster, &node, &finding.unwrap());
    assert_eq!(set_aside(&cluster), [node]);
}

#[test]
fn accepted_loss_puts_the_backup_schedule_on_hold() {
    let (mut cluster, node, _) = with_standby();
    back_up(&mut cluster, &node);
    let expected = |cluster: &Cluster| ExpectedRepository::of(&cluster.state, &volume());
    assert_eq!(expected(&cluster), ExpectedRepository::Existing);

    find(&mut cluster, &node, &CopyFinding::VolumeMissing);
    let id = VolumeId {
        deployment: "shop".into(),
        volume: VOLUME.to_owned(),
        node,
    };
    cluster.must(Command::VolumeHeld { id, is_held: false });
    cluster.settle();
    assert_eq!(replicas(&cluster, "db").len(), 1);
    assert_eq!(expected(&cluster), ExpectedRepository::Unused);

    let request = plan_backup(&cluster.state, &wanted("db")).unwrap();
    cluster.must(Command::VolumeCopies(request));
    assert_eq!(expected(&cluster), ExpectedRepository::Any);
}

#[test]
fn cancelled_promotion_after_a_removal_can_be_repeated() {
    let (mut cluster, node, standby) = with_standby();
    lose(&mut cluster, &node);
    remove_node(&mut cluster, &node);

    cancel(&mut cluster);
    cluster.settle();
    assert!(replicas(&cluster, "db").is_empty());
    assert!(notices(&cluster).contains("`jaco volume promote shop/db`"));

    promote(&mut cluster);
    complete(&mut cluster);
    assert_eq!(only(&cluster, "db").node, standby);
}

#[test]
fn new_node_with_a_removed_name_does_not_end_the_promotion() {
    let (mut cluster, node, standby) = with_standby();
    remove_node(&mut cluster, &node);

    cluster.join(node.as_str());
    stop_docker(&mut cluster, &node);
    cluster.report(node.as_str(), capacity());
    assert_eq!(cluster.state.volume_copies.transfers.len(), 1);

    complete(&mut cluster);
    assert_eq!(only(&cluster, "db").node, standby);
}

#[test]
fn cancelled_promotion_does_not_begin_again() {
    let (mut cluster, node, standby) = with_standby();
    lose(&mut cluster, &node);
    let event = automatic_promotion(&cluster, &standby).unwrap();
    report(&mut cluster, &standby, event).unwrap();

    cancel(&mut cluster);
    assert!(automatic_promotion(&cluster, &standby).is_none());
}

#[test]
fn node_without_docker_hands_its_volume_over() {
    let (mut cluster, node, standby) = with_standby();
    stop_docker(&mut cluster, &node);

    let mut stranded = StrandedGroups::default();
    assert!(
        stranded
            .due(&cluster.state, &node, Duration::ZERO)
            .is_empty()
    );
    let handover = stranded.due(&cluster.state, &node, LATER).remove(0);
    assert_eq!(handover.volumes, [volume()]);

    report(&mut cluster, &node, handover.event).unwrap();
    complete(&mut cluster);
    assert_eq!(only(&cluster, "db").node, standby);
}

#[test]
fn return_of_docker_abandons_the_promotion() {
    let (mut cluster, node, _) = with_standby();
    stop_docker(&mut cluster, &node);
    promote(&mut cluster);

    cluster.report(node.as_str(), capacity());
    assert!(transfer(&cluster).is_none());
}

#[test]
fn old_copy_is_promoted_only_by_an_operator() {
    let (mut cluster, node, standby) = with_standby();
    wait(&mut cluster, 3_600);
    lose(&mut cluster, &node);

    assert!(automatic_promotion(&cluster, &standby).is_none());
    let fate = after_loss(&cluster.state, &node, cluster.now).remove(0);
    assert!(
        fate.contains("with `jaco volume promote shop/db`"),
        "{fate}"
    );

    remove_node(&mut cluster, &node);
    assert!(transfer(&cluster).is_none() && replicas(&cluster, "db").is_empty());
    promote(&mut cluster);
}

#[test]
fn removal_of_a_node_does_not_promote_a_default_copy() {
    let (mut cluster, node, standby) = with_standby();
    cluster.must(shop::command("", COMPOSE));
    lose(&mut cluster, &node);

    remove_node(&mut cluster, &node);
    assert!(transfer(&cluster).is_none());

    promote(&mut cluster);
    complete(&mut cluster);
    assert_eq!(only(&cluster, "db").node, standby);
}

#[test]
fn failover_takes_a_backup_that_is_newer_than_the_copy() {
    let (mut cluster, node, standby) = with_standby();
    wait(&mut cluster, 20);
    back_up(&mut cluster, &node);
    lose(&mut cluster, &node);

    let event = automatic_promotion(&cluster, &standby).unwrap();
    report(&mut cluster, &standby, event).unwrap();
    assert_eq!(transfer(&cluster).unwrap().1.snapshots[VOLUME], "backup");
    complete(&mut cluster);
    assert_eq!(only(&cluster, "db").node, standby);
}

#[test]
fn unguarded_volume_is_not_promoted_automatically() {
    let (mut cluster, node, standby) = with_standby();
    find(&mut cluster, &node, &CopyFinding::Unguarded);
    lose(&mut cluster, &node);

    assert!(automatic_promotion(&cluster, &standby).is_none());
}

#[test]
fn damaged_standby_copy_is_reported_and_sent_again() {
    let (mut cluster, node, standby) = with_standby();
    assert!(due(&cluster.state, &node, cluster.now).is_empty());

    find(&mut cluster, &standby, &CopyFinding::StandbyDamaged);
    let errors = status(&cluster.state, None).volumes.remove(0).errors;
    assert!(errors[&CopyKind::Standby].contains("damaged"));

    wait(&mut cluster, 5);
    let work = due(&cluster.state, &node, cluster.now).remove(0).work;
    assert_matches!(work, CopyWork::Replicate { .. });
}

#[test]
fn failure_of_a_former_holder_is_not_recorded() {
    let (mut cluster, node, _) = with_standby();
    wait(&mut cluster, 61);
    let task = due(&cluster.state, &node, cluster.now).remove(0);

    lose(&mut cluster, &node);
    promote(&mut cluster);
    complete(&mut cluster);

    assert!(task.has_stale_source(&cluster.state, &node));
    let failure = task.failure("no copy is expected".to_owned()).unwrap();
    assert!(report(&mut cluster, &node, failure).is_err());
}

#[test]
fn larger_standby_copies_are_checked_less_often_but_daily() {
    let seconds = |sizes: &[u64]| scrub_delay(sizes).as_secs();

    assert_eq!(seconds(&[]), 15);
    assert_eq!(seconds(&[8_000_000; 250]), 1_000);
    assert_eq!(seconds(&[1; 1_000]), 32);
    assert_eq!(seconds(&[1 << 40]), 86_400);
}

#[test]
fn standby_copy_is_not_spare_once_its_source_is_lost() {
    let (mut cluster, node, standby) = with_standby();
    assert!(is_spare(&cluster.state, &standby, &volume()));

    lose(&mut cluster, &node);
    assert!(!is_spare(&cluster.state, &standby, &volume()));
}

#[test]
fn cancelled_promotion_of_a_missing_volume_leaves_no_user() {
    let (mut cluster, node, _) = with_standby();
    find(&mut cluster, &node, &CopyFinding::VolumeMissing);
    promote(&mut cluster);
    cluster.schedule();
    assert_eq!(replicas(&cluster, "db").len(), 1);

    cancel(&mut cluster);
    cluster.settle();
    assert!(replicas(&cluster, "db").is_empty());
}

#[test]
fn late_backup_request_does_not_accept_a_loss() {
    let (mut cluster, node, _) = with_standby();
    let request = plan_backup(&cluster.state, &wanted("db")).unwrap();
    remove_node(&mut cluster, &node);
    cancel(&mut cluster);

    assert!(cluster.apply(Command::VolumeCopies(request)).is_err());
    cluster.settle();
    assert!(replicas(&cluster, "db").is_empty());
}

#[test]
fn late_report_does_not_replace_a_newer_standby_copy() {
    let (mut cluster, node, _) = with_standby();
    let record = cluster.state.volume_copies.record(&"shop".into(), VOLUME);
    let mut older = record.unwrap().standby.clone().unwrap();
    older.snapshot.at = older.snapshot.at - Duration::from_secs(3);
    let event = CopyEvent::Replicated([(VOLUME.to_owned(), older)].into());

    assert!(report(&mut cluster, &node, event.clone()).is_err());

    // This one comes from a node whose clock was set back.
    wait(&mut cluster, 60);
    assert!(report(&mut cluster, &node, event).is_ok());
}

#[test]
fn late_report_does_not_give_a_copy_to_a_node_that_joined_again() {
    let (mut cluster, node, standby) = with_standby();
    let record = cluster.state.volume_copies.record(&"shop".into(), VOLUME);
    let copy = record.unwrap().standby.clone().unwrap();
    let event = CopyEvent::Replicated([(VOLUME.to_owned(), copy)].into());

    wait(&mut cluster, 5);
    remove_node(&mut cluster, &standby);
    cluster.join(standby.as_str());
    assert!(report(&mut cluster, &node, event.clone()).is_err());

    // This one comes from a node whose clock is slow.
    wait(&mut cluster, 60);
    assert!(report(&mut cluster, &node, event).is_ok());
}

#[test]
fn unused_volume_is_lost_with_its_node() {
    let delete = Command::Delete {
        deployment: "shop".into(),
    };

    for end in [delete, shop::command("", "services: {web: {image: web}}")] {
        let mut cluster = running("", COMPOSE);
        let node = only(&cluster, "db").node;
        cluster.must(end);
        converge(&mut cluster, |_| {});
        remove_node(&mut cluster, &node);

        cluster.must(shop::command("", COMPOSE));
        converge(&mut cluster, |_| {});
        assert!(replicas(&cluster, "db").is_empty());
        assert!(notices(&cluster).contains(&format!("volume shop/db was lost with {node}")));
    }
}

#[test]
fn node_refuses_to_create_the_volume_of_another() {
    let refusals = |cluster: &Cluster| {
        let state = &cluster.state;
        let refused = state.replicas().filter(|replica| {
            let wanted = &desired(state, &replica.node)[&replica.id];
            data::check_new_volume(state, wanted, VOLUME).is_err()
        });
        refused.count()
    };
    assert_eq!(
        refusals(&running("services: [{name: db, replicas: 3}]", COMPOSE)),
        0
    );

    let mut cluster = running("", COMPOSE);
    assert_eq!(refusals(&cluster), 0);

    let home = only(&cluster, "db").node;
    let other = cluster
        .state
        .nodes
        .keys()
        .find(|node| **node != home)
        .unwrap()
        .clone();
    cluster.must(shop::scale("db", 0));
    converge(&mut cluster, |_| {});
    cluster.must(shop::scale("db", 1));
    cluster.execute(vec![Step::Place {
        deployment: "shop".into(),
        service: "db".into(),
        revision: 3,
        node: other,
        volumes: vec![VOLUME.to_owned()],
    }]);
    assert_eq!(refusals(&cluster), 1);
}

#[test]
fn rejoined_volume_of_unknown_age_never_displaces_a_backup() {
    for has_backup in [false, true] {
        let (mut cluster, node) = with_store("backup: '0 0 1 1 *'\n", COMPOSE);
        if has_backup {
            back_up(&mut cluster, &node);
        }
        remove_node(&mut cluster, &node);

        let finding =
            VolumeLedger::default().observe(&cluster.state, &node, &volume(), Presence::Labelled);
        assert_eq!(finding == Some(CopyFinding::VolumeRejoined), !has_backup);
    }
}

#[test]
fn recovery_promotes_no_copy_on_a_lost_member() {
    let (mut cluster, node, standby) = with_standby();
    let mut names = cluster.state.nodes.keys();
    let survivor = names
        .find(|name| ![&node, &standby].contains(name))
        .unwrap()
        .clone();

    recover::prepare(&mut cluster.state, &survivor, cluster.now);
    remove_node(&mut cluster, &node);
    remove_node(&mut cluster, &standby);
    assert_eq!(
        cluster.state.loss(&"shop".into(), VOLUME),
        Some((&node, VolumeLoss::NodeRemoved))
    );
}

#[test]
fn removing_another_nodes_copy_does_not_accept_a_loss() {
    let (mut cluster, node, other) = with_standby();
    let keeps_loss = |cluster: &Cluster, node: &NodeName| {
        let named = Wanted {
            node: Some(node.clone()),
            ..wanted("db")
        };
        let id = VolumeId {
            deployment: "shop".into(),
            volume: VOLUME.to_owned(),
            node: node.clone(),
        };
        is_leftover(&cluster.state, &named, &id)
    };
    assert!(!keeps_loss(&cluster, &other));

    find(&mut cluster, &node, &CopyFinding::VolumeMissing);
    assert!(keeps_loss(&cluster, &other));
    assert!(!keeps_loss(&cluster, &node));
}

#[test]
fn advice_for_a_lost_volume_begins_with_the_newer_copy() {
    let (mut cluster, node, _) = with_standby();
    wait(&mut cluster, 10);
    back_up(&mut cluster, &node);
    find(&mut cluster, &node, &CopyFinding::VolumeMissing);

    let advice = notices(&cluster);
    let position = |command: &str| advice.find(command).unwrap();
    assert!(
        position("backup restore") < position("volume promote"),
        "{advice}"
    );
}

#[test]
fn requested_backup_fails_if_its_volume_is_missing() {
    let (mut cluster, node, _) = with_standby();
    let request = plan_backup(&cluster.state, &wanted("db")).unwrap();
    cluster.must(Command::VolumeCopies(request));
    find(&mut cluster, &node, &CopyFinding::VolumeMissing);

    let row = status(&cluster.state, None).volumes.remove(0);
    assert!(row.errors.contains_key(&CopyKind::Backup));
}

#[test]
fn standby_copy_ends_only_while_its_volume_exists() {
    let delete = Command::Delete {
        deployment: "shop".into(),
    };

    for command in [delete, shop::command("standby: off", COMPOSE)] {
        let (mut cluster, node, standby) = with_standby();
        find(&mut cluster, &node, &CopyFinding::VolumeMissing);
        cluster.must(command);
        assert!(due(&cluster.state, &node, cluster.now).is_empty());
        assert!(due(&cluster.state, &standby, cluster.now).is_empty());

        find(&mut cluster, &node, &CopyFinding::VolumeReturned);
        assert!(due(&cluster.state, &standby, cluster.now).is_empty());
        let work = due(&cluster.state, &node, cluster.now).remove(0).work;
        let CopyWork::Report(event) = work else {
            panic!("{work:?}");
        };
        report(&mut cluster, &node, event).unwrap();
        assert_eq!(had_data_at(&cluster.state, &node, &volume()), None);
    }
}

#[test]
fn removal_of_an_old_copy_does_not_accept_a_loss() {
    let (mut cluster, old, new) = with_standby();
    lose(&mut cluster, &old);
    promote(&mut cluster);
    complete(&mut cluster);
    remove_node(&mut cluster, &new);

    cluster.must(Command::NodeCondition {
        node: old.clone(),
        condition: NodeCondition::Reachable,
    });
    cluster.must(Command::VolumeHeld {
        id: VolumeId::new(&"shop".into(), VOLUME, &old),
        is_held: false,
    });
    converge(&mut cluster, |_| {});
    assert!(replicas(&cluster, "db").is_empty());
    assert!(cluster.state.loss(&"shop".into(), VOLUME).is_some());
}

#[test]
fn lost_volume_is_not_left_behind_or_replaced_silently() {
    let (mut cluster, node) = with_store("", COMPOSE);
    remove_node(&mut cluster, &node);

    let renamed = shop::command(
        "",
        &COMPOSE
            .replace("db:/", "new:/")
            .replace("{db: {}}", "{new: {}}"),
    );
    let Command::Apply { bundle, spec, .. } = &renamed else {
        unreachable!()
    };
    assert_eq!(
        losses::find(&cluster.state, bundle, spec)[0].subject(),
        "db"
    );

    cluster.must(renamed);
    cluster.schedule();
    cluster.obey();
    let mut order = RollbackOrder::new("shop".into(), RollbackScope::Revision, Some(1));
    order.terms.accepted.insert("db".to_owned());
    cluster.must(Command::go_back(order));

    converge(&mut cluster, |_| {});
    assert!(replicas(&cluster, "db").iter().all(|db| db.revision == 2));
}
