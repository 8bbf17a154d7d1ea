//! The snapshot before an update, and the rollback that restores it.

use std::sync::Arc;
use std::time::Duration;

use jaco_core::cluster::backup::destination::Destination;
use jaco_core::cluster::command::ApplyOrigin;
use jaco_core::cluster::deployment::ReplicaState::{Completed, Failed};
use jaco_core::cluster::update_action::UpdateAction;
use jaco_core::cluster::volume_copies::{CopyEvent, CopyKind, CopyStep};
use jaco_core::cluster::way_back::{RollbackOrder, RollbackScope};
use jaco_core::cluster::{Applied, Command};
use jaco_core::deployments::rollouts::report as rollout;
use jaco_core::volumes::backups::plan_refill;
use jaco_core::volumes::snapshots::{Retention, revision_of_data};
use jaco_core::volumes::store::{StoreContents, StoreRequest, StoreSettings};
use jaco_core::volumes::tasks::{self, CopyWork};
use jaco_core::volumes::undo::expired;
use jaco_core::volumes::view::volume_copies::StoreReceipt;
use jaco_testkit::builders::{Cluster, revert};

use crate::support::copies::{VOLUME, complete, report, set_store, snapshot, transfer};
use crate::support::updates::{
    WaitOutcome, act, deployed, details, end_hook, hooks, outcome, run, serving, update,
};
use crate::support::{JACO, Project, shop, texts};

pub(super) const SETTINGS: &str = "backup: {schedule: '0 0 1 1 *', on_update: true}";
pub(super) const COMPOSE: &str = "
services:
  web: {image: 'app:TAG', pre_start: [{command: migrate}]}
  db: {image: 'db:1', volumes: ['db:/db']}
volumes: {db: {}}
";

fn send(cluster: &mut Cluster, event: CopyEvent) {
    let node = shop::only(cluster, "db").node;

    report(cluster, &node, event).unwrap();
    run(cluster);
}

fn back_up(cluster: &mut Cluster, id: &str, index: u64) {
    let snapshots = [(VOLUME.to_owned(), snapshot(id, cluster))].into();

    send(cluster, CopyEvent::BackedUp { snapshots, index });
}

pub(super) fn end_stage(cluster: &mut Cluster, error: Option<&str>) {
    let (id, transfer) = transfer(cluster).unwrap();
    let outcome = error.map_or(Ok(transfer.snapshots), |error| Err(error.to_owned()));

    let event = CopyEvent::StageEnded {
        transfer: id,
        stage: transfer.stage,
        outcome,
    };

    report(cluster, &transfer.to, event).unwrap();
    run(cluster);
}

pub(super) fn go_back(cluster: &mut Cluster, command: Command) -> Applied {
    let applied = cluster.apply(command);

    run(cluster);
    applied
}

pub(super) fn undo(cluster: &mut Cluster, to: u64) -> Applied {
    go_back(cluster, shop::rollback(RollbackScope::Data, Some(to)))
}

pub(super) fn migrated() -> Cluster {
    let mut cluster = deployed(SETTINGS, COMPOSE);
    update(&mut cluster, SETTINGS, COMPOSE, 2);

    back_up(&mut cluster, "began-earlier", 0);
    assert!(hooks(&cluster).is_empty());
    back_up(&mut cluster, "update", u64::MAX);
    end_hook(&mut cluster, Completed);
    cluster
}

#[test]
fn rollback_restores_the_data_between_the_two_versions() {
    let mut cluster = migrated();
    assert!(undo(&mut cluster, 2).is_err());

    undo(&mut cluster, 1).unwrap();
    assert_eq!(transfer(&cluster).unwrap().1.snapshots[VOLUME], "update");
    assert_eq!(serving(&cluster, "web"), ["app:2"]);
    assert!(shop::apply(&mut cluster, SETTINGS, COMPOSE).is_err());

    for _ in 0..2 {
        end_stage(&mut cluster, None);
        assert!(serving(&cluster, "web").is_empty());
    }
    end_stage(&mut cluster, None);
    assert_eq!(serving(&cluster, "web"), ["app:1"]);
    assert_eq!(outcome(&cluster), WaitOutcome::Steady);

    cluster.must(revert("shop".into(), Some(2)));
    run(&mut cluster);
    assert!(hooks(&cluster).is_empty());
    back_up(&mut cluster, "again", u64::MAX);
    assert_eq!(hooks(&cluster).len(), 1, "the undone migration runs again");
}

#[test]
fn data_rollback_does_not_pass_over_a_release_unasked() {
    let mut cluster = migrated();
    update(&mut cluster, &SETTINGS.replace("true", "false"), COMPOSE, 3);
    end_hook(&mut cluster, Completed);

    let refused = cluster.apply(shop::rollback(RollbackScope::Data, None));
    assert!(refused.unwrap_err().message.contains("`--to 1`"));
    undo(&mut cluster, 1).unwrap();
}

#[test]
fn data_rollback_does_not_just_drop_the_writes_since_a_new_key() {
    let compose = COMPOSE.replace("pre_start", "environment: {KEY: '${KEY}'}, pre_start");
    let mut cluster = Cluster::of(3);
    set_store(&mut cluster);

    for (tag, key) in [("1", "old"), ("2", "old"), ("2", "new")] {
        let resolved = Project::default()
            .file(".env", &format!("KEY={key}"))
            .resolve(&format!("{JACO}{SETTINGS}"), &compose.replace("TAG", tag));
        cluster.must(Command::Apply {
            bundle: Arc::new(resolved.bundle.unwrap()),
            spec: Arc::new(resolved.spec.unwrap()),
            origin: ApplyOrigin::Files,
        });
        run(&mut cluster);
        if tag == "2" {
            back_up(&mut cluster, key, u64::MAX);
        }
        end_hook(&mut cluster, Completed);
    }

    let refused = cluster.apply(shop::rollback(RollbackScope::Data, None));
    assert!(refused.unwrap_err().message.contains("`--to 1`"));
}

#[test]
fn runs_end_before_their_data_is_replaced() {
    let settings = format!("{SETTINGS}\nservices: [{{name: report, schedule: '0 0 1 1 *'}}]");
    let compose = COMPOSE.replace("  db: {image", "  report: {image: 'app:TAG'}\n  db: {image");
    let mut cluster = deployed(&settings, &compose);
    update(&mut cluster, &settings, &compose, 2);
    back_up(&mut cluster, "update", u64::MAX);
    end_hook(&mut cluster, Completed);

    cluster.must(Command::RunNow {
        deployment: "shop".into(),
        service: "report".into(),
    });
    run(&mut cluster);
    let [report] = hooks(&cluster).try_into().unwrap();

    undo(&mut cluster, 1).unwrap();
    end_stage(&mut cluster, None);
    assert!(cluster.state.replica(&report.id).is_err());
}

#[test]
fn data_from_before_a_new_secret_is_verified() {
    let settings = format!("{SETTINGS}\nservices: [{{name: web, verify: login}}]");
    let compose = COMPOSE.replace("pre_start:", "secrets: [key], pre_start:")
        + "secrets: {key: {external: true}}";
    let pass_hooks = |cluster: &mut Cluster| {
        while !hooks(cluster).is_empty() {
            end_hook(cluster, Completed);
        }
        assert_eq!(outcome(cluster), WaitOutcome::Steady);
    };

    let mut cluster = Cluster::of(3);
    set_store(&mut cluster);
    shop::set_secret(&mut cluster, "old");
    update(&mut cluster, &settings, &compose, 1);
    pass_hooks(&mut cluster);
    update(&mut cluster, &settings, &compose, 2);
    back_up(&mut cluster, "update", u64::MAX);
    pass_hooks(&mut cluster);
    shop::set_secret(&mut cluster, "new");
    back_up(&mut cluster, "secret", u64::MAX);
    pass_hooks(&mut cluster);

    let planned = shop::rollback_plan(&cluster, RollbackScope::Data, Some(1)).unwrap();
    assert!(
        texts(&planned.notices)
            .concat()
            .contains("variables of web have changed")
    );

    undo(&mut cluster, 1).unwrap();
    for _ in 0..3 {
        end_stage(&mut cluster, None);
    }
    end_hook(&mut cluster, Failed);
    assert!(details(&cluster).contains("verify of web failed"));
    assert_ne!(outcome(&cluster), WaitOutcome::Steady);

    cluster.must(shop::restart("web"));
    run(&mut cluster);
    pass_hooks(&mut cluster);
}

#[test]
fn damaged_snapshot_leaves_the_new_version_running() {
    let mut cluster = migrated();
    let web = shop::only(&cluster, "web").id;

    undo(&mut cluster, 1).unwrap();
    end_stage(&mut cluster, Some("damaged"));

    assert_eq!(shop::only(&cluster, "web").id, web);
    assert!(details(&cluster).contains("damaged"));
}

#[test]
fn database_keeps_its_image_without_a_snapshot() {
    let mut cluster = deployed(SETTINGS, COMPOSE);
    let db = shop::only(&cluster, "db").id;
    update(&mut cluster, SETTINGS, &COMPOSE.replace("db:1", "db:2"), 1);

    let volumes = [VOLUME.to_owned()].into();
    send(
        &mut cluster,
        CopyEvent::Failed {
            volumes,
            kind: CopyKind::Backup,
            reason: "full".to_owned(),
        },
    );

    assert_eq!(shop::only(&cluster, "db").id, db);
    assert!(cluster.state.deployments["shop"].is_rolled_back());
    assert!(details(&cluster).contains(&format!("{VOLUME}: full")));
}

#[test]
fn snapshot_of_an_update_expires_only_with_its_revision() {
    let mut cluster = migrated();
    let all = ["update", "nightly", "new"].map(|id| snapshot(id, &cluster));
    let removed = |cluster: &Cluster| {
        let retention = Retention::Backups {
            keep: 2,
            tested: None,
        };
        expired(
            Some(&cluster.state.deployments["shop"]),
            &retention,
            &StoreSettings::default(),
            &all,
            &all[2],
        )
    };
    assert!(removed(&cluster).is_empty());

    for replicas in 2..14 {
        update(
            &mut cluster,
            &format!("{SETTINGS}\nservices: [{{name: web, replicas: {replicas}}}]"),
            COMPOSE,
            2,
        );
    }
    assert_eq!(removed(&cluster), ["update"]);
}

#[test]
fn snapshot_after_a_failed_migration_is_not_the_default() {
    let mut cluster = deployed(SETTINGS, COMPOSE);

    for (id, has_default) in [("intact", true), ("half-migrated", false)] {
        update(&mut cluster, SETTINGS, COMPOSE, 2);
        back_up(&mut cluster, id, u64::MAX);
        end_hook(&mut cluster, Failed);

        let saved = rollout::report(&cluster.state, &"shop".into())
            .unwrap()
            .saved_data;
        assert_eq!(saved.iter().any(|data| data.is_default), has_default);
    }
}

#[test]
fn stopped_database_is_saved_without_its_commands() {
    let settings = format!(
        "{SETTINGS}\nstandby: off\nvolumes: {{db: {{backup: {{service: db, before: dump}}}}}}"
    );

    for replicas in [1, 0] {
        let mut cluster = deployed(&settings, COMPOSE);
        let node = shop::only(&cluster, "db").node;
        cluster.must(shop::scale("db", replicas));
        run(&mut cluster);
        set_store(&mut cluster);
        shop::apply(&mut cluster, &settings, COMPOSE).unwrap();

        let due = tasks::due(&cluster.state, &node, cluster.now);
        let CopyWork::Backup(backup) = &due[0].work else {
            panic!("{due:?}");
        };
        assert_eq!(backup.before.len(), replicas as usize);
    }
}

/// Cancels the restore of the second volume after some stages of the first.
fn failed_undo(stages: usize) -> Cluster {
    let compose = COMPOSE.replace(
        "volumes: {db: {}}",
        "  queue: {image: queue, volumes: ['queue:/q']}\nvolumes: {db: {}, queue: {}}",
    );

    let mut cluster = deployed(SETTINGS, &compose);
    update(&mut cluster, SETTINGS, &compose, 2);
    for name in ["db", "queue"] {
        let node = shop::only(&cluster, name).node;
        let snapshots = [(format!("jaco_shop_{name}"), snapshot(name, &cluster))].into();
        let index = u64::MAX;
        report(
            &mut cluster,
            &node,
            CopyEvent::BackedUp { snapshots, index },
        )
        .unwrap();
    }
    run(&mut cluster);
    end_hook(&mut cluster, Completed);

    undo(&mut cluster, 1).unwrap();
    for _ in 0..stages {
        end_stage(&mut cluster, None);
    }
    cluster.must(Command::VolumeCopies(CopyStep::Cancel {
        deployment: "shop".into(),
        transfer: *cluster.state.volume_copies.transfers.keys().max().unwrap(),
    }));
    run(&mut cluster);

    cluster
}

fn complete_all(cluster: &mut Cluster) {
    while transfer(cluster).is_some() {
        end_stage(cluster, None);
    }
}

#[test]
fn no_version_starts_on_half_restored_data() {
    // The first volume is overwritten in its third stage.
    for (stages, expected) in [(1, &["app:2"][..]), (2, &[]), (3, &[])] {
        let mut cluster = failed_undo(stages);

        assert_eq!(transfer(&cluster).is_some(), stages == 2);
        assert_eq!(serving(&cluster, "web"), expected, "{stages}");
        assert_eq!(
            details(&cluster).contains("only jaco_shop_db went back"),
            stages > 1
        );

        complete_all(&mut cluster);
        undo(&mut cluster, 1).unwrap();
        complete_all(&mut cluster);
        assert_eq!(serving(&cluster, "web"), ["app:1"]);
    }
}

#[test]
fn half_restored_data_blocks_revisions_until_an_abort() {
    let mut cluster = failed_undo(3);
    let compose = COMPOSE.replace("TAG", "3");
    let assert_blocked = |cluster: &mut Cluster| {
        let rollback = revert("shop".into(), Some(2));
        let refused = cluster.apply(rollback).unwrap_err();

        assert!(refused.message.contains("--data --to 1"), "{refused}");
        assert_eq!(
            shop::apply(cluster, SETTINGS, &compose).unwrap_err(),
            refused
        );
        run(cluster);
        assert!(serving(cluster, "web").is_empty());
    };
    assert_blocked(&mut cluster);

    cluster.must(shop::scale("web", 2));
    assert_blocked(&mut cluster);

    undo(&mut cluster, 1).unwrap();
    end_stage(&mut cluster, Some("the store is down"));
    assert_blocked(&mut cluster);

    act(&mut cluster, UpdateAction::Abort).unwrap();
    assert!(serving(&cluster, "web").is_empty());
    shop::apply(&mut cluster, SETTINGS, &compose).unwrap();
}

#[test]
fn rollback_can_do_without_a_writable_store() {
    let mut cluster = migrated();
    let mut order = RollbackOrder::new("shop".into(), RollbackScope::Data, Some(1));
    order.terms.options.skips_save = true;
    go_back(&mut cluster, Command::go_back(order)).unwrap();

    let (_, transfer) = transfer(&cluster).unwrap();
    let options = transfer.options;
    assert!(options.skips_save && !options.overwrites);
}

fn default_undo(cluster: &Cluster) -> Result<u64, String> {
    let planned = shop::rollback_plan(cluster, RollbackScope::Data, None);

    planned.map(|plan| plan.to).map_err(|error| error.message)
}

#[test]
fn first_snapshot_outlasts_any_number_of_retries() {
    let mut cluster = deployed(SETTINGS, COMPOSE);
    for attempt in 0..25 {
        update(&mut cluster, SETTINGS, COMPOSE, 2);
        back_up(&mut cluster, &format!("attempt-{attempt}"), u64::MAX);
        end_hook(&mut cluster, Failed);
    }

    assert!(cluster.state.deployments["shop"].revisions.len() < 20);
    assert!(
        default_undo(&cluster)
            .unwrap_err()
            .contains("`--to 1` for the data from before")
    );
    undo(&mut cluster, 1).unwrap();
    assert_eq!(transfer(&cluster).unwrap().1.snapshots[VOLUME], "attempt-0");
}

#[test]
fn undo_starts_a_service_that_was_stopped_for_the_update() {
    let mut cluster = deployed(SETTINGS, COMPOSE);
    cluster.must(shop::scale("web", 0));
    run(&mut cluster);
    update(&mut cluster, SETTINGS, COMPOSE, 2);
    back_up(&mut cluster, "update", u64::MAX);
    end_hook(&mut cluster, Completed);

    let to = default_undo(&cluster).unwrap();
    undo(&mut cluster, to).unwrap();
    complete(&mut cluster);
    run(&mut cluster);
    assert_eq!(serving(&cluster, "web"), ["app:1"]);
}

#[test]
fn undo_leaves_a_stopped_worker_stopped() {
    let compose = COMPOSE.replace("services:", "services:\n  worker: {image: 'worker:1'}");
    let mut cluster = deployed(SETTINGS, &compose);
    update(&mut cluster, SETTINGS, &compose, 2);
    back_up(&mut cluster, "update", u64::MAX);
    end_hook(&mut cluster, Completed);
    cluster.must(shop::scale("worker", 0));

    undo(&mut cluster, 1).unwrap();
    complete(&mut cluster);
    run(&mut cluster);
    assert_eq!(serving(&cluster, "web"), ["app:1"]);
    assert!(serving(&cluster, "worker").is_empty());
}

#[test]
fn snapshot_after_a_plain_rollback_is_not_the_default() {
    let mut cluster = migrated();
    go_back(
        &mut cluster,
        shop::rollback(RollbackScope::Release, Some(1)),
    )
    .unwrap();
    update(&mut cluster, SETTINGS, COMPOSE, 2);
    back_up(&mut cluster, "migrated", u64::MAX);
    end_hook(&mut cluster, Completed);

    let refusal = default_undo(&cluster).unwrap_err();
    assert!(refusal.contains("`--to 1` for the data from before"));
    assert!(refusal.contains("`--to 3` for the newest"));

    update(&mut cluster, SETTINGS, COMPOSE, 3);
    back_up(&mut cluster, "next", u64::MAX);
    end_hook(&mut cluster, Completed);
    assert_eq!(default_undo(&cluster), Ok(4));
}

#[test]
fn restored_snapshot_is_no_longer_the_default() {
    let mut cluster = migrated();
    undo(&mut cluster, 1).unwrap();
    complete(&mut cluster);
    run(&mut cluster);

    assert!(default_undo(&cluster).unwrap_err().starts_with("pass --to"));
    undo(&mut cluster, 1).unwrap();
}

#[test]
fn snapshot_of_an_update_has_the_release_before_it() {
    let saved = |cluster: &Cluster| revision_of_data(&cluster.state.deployments["shop"]).number;
    let mut cluster = deployed(SETTINGS, COMPOSE);

    for tag in [2, 3] {
        update(&mut cluster, SETTINGS, COMPOSE, tag);
        assert_eq!(saved(&cluster), 1);
    }

    back_up(&mut cluster, "update", u64::MAX);
    end_hook(&mut cluster, Completed);
    assert_eq!(saved(&cluster), 3);
}

#[test]
fn scale_does_not_postpone_the_first_backup() {
    let due = |cluster: &Cluster| {
        let deployment = &cluster.state.deployments["shop"];
        let policy = deployment
            .spec()
            .policy("db")
            .unwrap()
            .backup
            .as_ref()
            .unwrap();
        tasks::next_backup(deployment, policy, None, cluster.now).unwrap()
    };
    let mut cluster = deployed(SETTINGS, COMPOSE);
    let first = due(&cluster);

    cluster.now = cluster.now + Duration::from_secs(60);
    cluster.must(shop::scale("web", 2));
    assert_eq!(due(&cluster), first);
}

#[test]
fn undo_leaves_a_stopped_site_stopped() {
    let mut cluster = migrated();
    for service in ["web", "db"] {
        cluster.must(shop::scale(service, 0));
    }
    run(&mut cluster);

    undo(&mut cluster, 1).unwrap();
    complete(&mut cluster);
    run(&mut cluster);
    assert!(serving(&cluster, "web").is_empty());

    for service in ["db", "web"] {
        cluster.must(shop::scale(service, 1));
    }
    run(&mut cluster);
    assert_eq!(serving(&cluster, "web"), ["app:1"]);
}

#[test]
fn change_of_the_store_protects_the_snapshots_of_updates() {
    let mut cluster = migrated();
    set_store(&mut cluster);
    let store = cluster.state.volume_copies.store.clone().unwrap();
    let mut same = StoreRequest::new(store.destination, String::new().into());
    let mut other = same.clone();
    other.destination = Destination::Directory("/other".into());

    let notices = |request| {
        StoreReceipt::new(request, String::new())
            .after(&cluster.state)
            .notices
    };
    assert!(notices(&same).is_empty());
    assert!(
        notices(&other)[0]
            .to_string()
            .contains("updates of shop stay in")
    );

    same.is_new = true;
    assert!(plan_refill(&cluster.state, &same, StoreContents::Empty).is_ok());
    update(&mut cluster, SETTINGS, COMPOSE, 3);
    assert!(plan_refill(&cluster.state, &same, StoreContents::Empty).is_err());
}

#[test]
fn hotfix_skips_the_snapshot_even_of_a_waiting_revision() {
    // The hotfix has the files of the waiting revision, or other ones.
    for tag in ["2", "3"] {
        let mut cluster = deployed(SETTINGS, COMPOSE);
        update(&mut cluster, SETTINGS, COMPOSE, 2);
        assert!(hooks(&cluster).is_empty());

        let mut hotfix = shop::command(SETTINGS, &COMPOSE.replace("TAG", tag));
        if let Command::Apply { origin, .. } = &mut hotfix {
            *origin = ApplyOrigin::UnsavedFiles;
        }
        cluster.must(hotfix);
        run(&mut cluster);

        end_hook(&mut cluster, Completed);
        assert_eq!(serving(&cluster, "web"), [format!("app:{tag}")]);
        assert!(undo(&mut cluster, 1).is_err());
    }
}

#[test]
fn old_password_of_a_database_must_be_accepted() {
    let compose =
        COMPOSE.replace("'db:1'", "postgres, secrets: [key]") + "secrets: {key: {external: true}}";
    let mut cluster = Cluster::of(3);
    set_store(&mut cluster);
    shop::set_secret(&mut cluster, "leaked");
    update(&mut cluster, SETTINGS, &compose, 1);
    end_hook(&mut cluster, Completed);

    update(&mut cluster, SETTINGS, &compose, 2);
    back_up(&mut cluster, "update", u64::MAX);
    end_hook(&mut cluster, Completed);
    shop::set_secret(&mut cluster, "rotated");
    run(&mut cluster);

    let refused = undo(&mut cluster, 1).unwrap_err();
    assert_eq!(refused.details["accept_loss"], "db");
    assert!(transfer(&cluster).is_none());

    let mut order = RollbackOrder::new("shop".into(), RollbackScope::Data, Some(1));
    order.terms.accepted.insert("db".to_owned());
    cluster.must(Command::go_back(order));
}
