//! The marks that migrations leave on data, and what runs after that data is replaced.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use jaco_core::cluster::Command;
use jaco_core::cluster::deployment::ReplicaState::{Completed, Failed, Running};
use jaco_core::cluster::migrations::{MigrationMarks, MigrationVersion};
use jaco_core::cluster::volume_copies::{CopyStep, Transfer, TransferKind, TransferStage};
use jaco_core::cluster::way_back::{RollbackOrder, RollbackTarget, SavedRelease};
use jaco_core::volumes::restores::RestoreOptions;
use jaco_testkit::builders::{Cluster, revert, seen};

use super::undo::{COMPOSE, end_stage, migrated};
use crate::support::copies::{VOLUME, begin_move, succeed_until};
use crate::support::shop;
use crate::support::updates::{
    WaitOutcome, deployed, end_hook, hooks, outcome, run, serving, update,
};

const WITH_JOB: &str = "
services:
  job: {image: 'app:TAG', restart: 'no', depends_on: [db]}
  web: {image: 'app:TAG', depends_on: {job: {condition: service_completed_successfully}}}
  db: {image: 'db:1', volumes: ['db:/db']}
volumes: {db: {}}
";

fn marks(cluster: &Cluster) -> MigrationMarks {
    cluster.state.migration_marks(&"shop".into(), VOLUME)
}

/// Restores a snapshot whose time is the present, as if its node's clock had been ahead.
fn restore_data_of(cluster: &mut Cluster, marks: MigrationMarks) {
    let restore = restore_of(cluster, marks);

    cluster.must(Command::VolumeCopies(CopyStep::Begin {
        deployment: "shop".into(),
        transfers: vec![restore],
    }));
    for _ in 0..2 {
        end_stage(cluster, None);
    }
}

fn restore_of(cluster: &Cluster, marks: MigrationMarks) -> Transfer {
    let node = shop::only(cluster, "db").node;

    Transfer {
        deadline: None,
        deployment: "shop".into(),
        kind: TransferKind::Restore,
        volumes: cluster.state.deployments["shop"].spec().volumes.clone(),
        from: Some(node.clone()),
        to: node,
        stage: TransferStage::Stopping,
        snapshots: [(VOLUME.to_owned(), "nightly".to_owned())].into(),
        data_at: Some(cluster.now),
        migrations: [(VOLUME.to_owned(), marks)].into(),
        failure: None,
        options: RestoreOptions::default(),
        sources: BTreeMap::new(),
        replays: BTreeMap::new(),
        origin: None,
    }
}

/// Restores the release of a revision, with data that has these marks.
fn restore_release(cluster: &mut Cluster, revision: u64, marks: MigrationMarks) {
    let saved = &cluster.state.deployments["shop"].revisions[&revision];
    let version = MigrationVersion {
        created_at: saved.at,
        revision,
    };
    let release = SavedRelease {
        bundle: Arc::clone(&saved.bundle),
        spec: Arc::clone(&saved.spec),
        at: saved.at,
        migrations: [("web".into(), version)].into(),
        files: Vec::new(),
        variables: None,
    };
    let target = RollbackTarget::Backup {
        transfers: vec![restore_of(cluster, marks)],
        release: Some(release),
    };

    cluster.must(Command::go_back(RollbackOrder::of("shop".into(), target)));
    for _ in 0..2 {
        end_stage(cluster, None);
    }
}

fn roll_back(cluster: &mut Cluster, to: u64) {
    cluster.must(revert("shop".into(), Some(to)));
    run(cluster);
}

fn complete_job(cluster: &mut Cluster) {
    let job = shop::only(cluster, "job");
    assert_eq!(job.state(), Running);

    shop::observe(cluster, &job, Completed);
    run(cluster);
}

#[test]
fn restore_repeats_only_the_steps_that_its_data_lacks() {
    let mut cluster = migrated();
    let current = marks(&cluster);
    restore_data_of(&mut cluster, current);
    assert_eq!(outcome(&cluster), WaitOutcome::Steady);

    restore_data_of(&mut cluster, MigrationMarks::new());
    assert!(serving(&cluster, "web").is_empty());
    end_hook(&mut cluster, Completed);
    assert_eq!(serving(&cluster, "web"), ["app:2"]);
}

#[test]
fn restored_release_runs_only_the_steps_that_its_data_lacks() {
    let mut cluster = deployed("", COMPOSE);
    let first = marks(&cluster);
    update(&mut cluster, "", COMPOSE, 2);
    end_hook(&mut cluster, Completed);
    let second = marks(&cluster);

    for (revision, marks, image) in [(1, &first, "app:1"), (2, &second, "app:2")] {
        restore_release(&mut cluster, revision, marks.clone());
        assert!(hooks(&cluster).is_empty());
        assert_eq!(serving(&cluster, "web"), [image]);
    }

    restore_release(&mut cluster, 1, first.clone());
    restore_release(&mut cluster, 2, first);
    assert!(
        !serving(&cluster, "web")
            .iter()
            .any(|image| image == "app:2")
    );
    end_hook(&mut cluster, Completed);
    assert_eq!(serving(&cluster, "web"), ["app:2"]);
}

#[test]
fn later_migration_covers_the_earlier_release() {
    let mut cluster = deployed("", COMPOSE);
    update(&mut cluster, "", COMPOSE, 2);
    end_hook(&mut cluster, Completed);
    let later = marks(&cluster);

    roll_back(&mut cluster, 1);
    restore_data_of(&mut cluster, later);
    assert!(hooks(&cluster).is_empty());
    assert_eq!(serving(&cluster, "web"), ["app:1"]);
}

#[test]
fn failed_migration_does_not_cover_the_earlier_release() {
    let mut cluster = deployed("", COMPOSE);
    restore_data_of(&mut cluster, MigrationMarks::new());
    end_hook(&mut cluster, Failed);
    update(&mut cluster, "", COMPOSE, 2);
    end_hook(&mut cluster, Failed);

    assert!(serving(&cluster, "web").is_empty());
    end_hook(&mut cluster, Completed);
    assert_eq!(serving(&cluster, "web"), ["app:1"]);
}

#[test]
fn steps_run_once_each_after_a_later_version_has_failed() {
    let compose = COMPOSE.replace(
        "[{command: migrate}]",
        "[{command: first}, {command: second}]",
    );
    let mut cluster = deployed("", &compose);
    restore_data_of(&mut cluster, MigrationMarks::new());
    end_hook(&mut cluster, Failed);
    update(&mut cluster, "", &compose, 2);

    for state in [Failed, Completed, Completed] {
        end_hook(&mut cluster, state);
    }
    assert!(hooks(&cluster).is_empty());
    assert_eq!(serving(&cluster, "web"), ["app:1"]);
}

#[test]
fn volume_that_an_image_declares_repeats_no_migration() {
    let mut cluster = deployed("", COMPOSE);
    let web = shop::only(&cluster, "web");
    let mut report = seen(&web, Running);
    report.observation.volumes.insert("/uploads".to_owned());
    cluster.must(Command::Observe {
        node: web.node,
        observations: vec![report],
    });

    cluster.must(shop::scale("web", 2));
    run(&mut cluster);
    assert!(hooks(&cluster).is_empty());
    assert_eq!(serving(&cluster, "web"), ["app:1", "app:1"]);
}

#[test]
fn marks_from_a_clock_that_is_ahead_do_not_count() {
    let mut cluster = deployed("", COMPOSE);
    let mut ahead = marks(&cluster);
    for mark in ahead.values_mut() {
        mark.passed.created_at = cluster.now + Duration::from_secs(86_400);
        mark.started = mark.passed;
    }

    restore_data_of(&mut cluster, ahead);
    assert_eq!(hooks(&cluster).len(), 1);
}

#[test]
fn scale_between_two_steps_does_not_repeat_the_first() {
    let compose = COMPOSE.replace(
        "[{command: migrate}]",
        "[{command: first}, {command: second}]",
    );
    let mut cluster = deployed("", &compose);
    update(&mut cluster, "", &compose, 2);
    end_hook(&mut cluster, Completed);

    cluster.must(shop::scale("web", 2));
    end_hook(&mut cluster, Completed);
    assert!(hooks(&cluster).is_empty());
    assert_eq!(serving(&cluster, "web"), ["app:2", "app:2"]);
}

#[test]
fn rollback_runs_the_job_that_an_update_has_displaced() {
    let mut cluster = Cluster::of(3);
    update(&mut cluster, "", WITH_JOB, 1);
    complete_job(&mut cluster);
    let first = marks(&cluster);
    update(&mut cluster, "", WITH_JOB, 2);
    complete_job(&mut cluster);

    restore_data_of(&mut cluster, first);
    let job = shop::only(&cluster, "job");
    shop::observe(&mut cluster, &job, Failed);
    shop::apply(&mut cluster, "", &WITH_JOB.replace("TAG", "3")).unwrap();
    roll_back(&mut cluster, 2);

    assert!(serving(&cluster, "web").is_empty());
    assert_ne!(shop::only(&cluster, "job").state(), Completed);
}

#[test]
fn rollback_does_not_run_a_job_that_was_renamed_since() {
    let mut cluster = Cluster::of(3);
    update(&mut cluster, "", WITH_JOB, 1);
    complete_job(&mut cluster);
    update(&mut cluster, "", &WITH_JOB.replace("job", "schema"), 2);
    let renamed = shop::only(&cluster, "schema");
    shop::observe(&mut cluster, &renamed, Completed);
    run(&mut cluster);

    roll_back(&mut cluster, 1);
    assert_eq!(shop::only(&cluster, "job").state(), Completed);
    assert_eq!(serving(&cluster, "web"), ["app:1"]);
}

#[test]
fn deploy_during_a_move_gets_a_rollout_that_can_go_back() {
    let compose = "{services: {db: {image: 'db:TAG', volumes: ['db:/db']}}, volumes: {db: {}}}";
    let mut cluster = deployed("", compose);
    begin_move(&mut cluster, "db");
    succeed_until(&mut cluster, Some(TransferStage::Stopping));

    shop::apply(&mut cluster, "", &compose.replace("TAG", "2")).unwrap();
    assert_eq!(cluster.state.deployments["shop"].rollouts["db"].from, 1);
}
