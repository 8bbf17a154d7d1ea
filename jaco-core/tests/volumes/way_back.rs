//! A move or a restore does not spoil the way back from the update that follows it.

use jaco_core::cluster::deployment::ReplicaState::{Completed, Failed};
use jaco_core::cluster::volume_copies::TransferStage;
use jaco_core::cluster::way_back::{RollbackOrder, RollbackScope, RollbackTarget};
use jaco_core::deployments::way_back::plan::describe;
use jaco_core::volumes::restores::{RestoreRequest, choose, plan};
use jaco_core::volumes::snapshots::SnapshotChoice;
use jaco_core::volumes::store::SnapshotHistory;
use jaco_testkit::builders::Cluster;

use crate::support::copies::{
    VOLUME, begin_move, restoring, set_store, snapshot, succeed_until, wait, wanted,
};
use crate::support::shop::{self, observe, only};
use crate::support::updates::{run, run_nodes, update};

const NO_SNAPSHOTS: &str = "backup: {on_update: false}";
const DB: &str = "services: {db: {image: 'db:TAG', volumes: ['db:/db']}}\nvolumes: {db: {}}";
const MIGRATED: &str = "
services:
  web: {image: 'app:TAG', depends_on: {migrate: {condition: service_completed_successfully}}}
  migrate: {image: 'app:TAG', restart: 'no', depends_on: [db]}
  db: {image: 'db:1', volumes: ['db:/db']}
volumes: {db: {}}
";

fn apply(cluster: &mut Cluster, compose: &str, tag: &str) {
    shop::apply(cluster, NO_SNAPSHOTS, &compose.replace("TAG", tag)).unwrap();
}

fn migrate(cluster: &mut Cluster, tag: u32) {
    update(cluster, NO_SNAPSHOTS, MIGRATED, tag);
    let job = only(cluster, "migrate");
    observe(cluster, &job, Completed);
    run(cluster);
}

#[test]
fn update_that_fails_during_a_move_is_rolled_back() {
    let mut cluster = Cluster::of(3);
    apply(&mut cluster, DB, "1");
    cluster.schedule();
    run_nodes(&mut cluster);

    // No node reports anything while the first release serves.
    wait(&mut cluster, 15);
    begin_move(&mut cluster, "db");
    succeed_until(&mut cluster, Some(TransferStage::Stopping));
    for _ in 0..3 {
        cluster.obey();
        cluster.schedule();
    }
    apply(&mut cluster, DB, "2");

    succeed_until(&mut cluster, None);
    cluster.schedule();

    let broken = only(&cluster, "db");
    observe(&mut cluster, &broken, Failed);
    cluster.schedule();
    assert!(cluster.state.deployments["shop"].is_rolled_back());
}

#[test]
fn rollback_runs_the_job_that_a_restore_has_undone() {
    let mut cluster = Cluster::of(3);
    set_store(&mut cluster);
    migrate(&mut cluster, 1);
    let mut history = SnapshotHistory::default();
    let backups = vec![snapshot("before", &cluster)];
    history.add(VOLUME.to_owned(), backups, &Default::default());
    migrate(&mut cluster, 2);

    let request = RestoreRequest::new(wanted("db"), SnapshotChoice::Latest);
    let chosen = choose(&cluster.state, &history, &request).unwrap();
    let spec = cluster.state.deployments["shop"].spec();
    let restore = plan(&cluster.state, spec, chosen, &request).unwrap();
    let target = RollbackTarget::Backup {
        transfers: restore.transfers.clone(),
        release: None,
    };
    let shown = describe(&cluster.state, &RollbackOrder::of("shop".into(), target)).unwrap();
    assert!(shown.notices[0].to_string().contains("migrate runs again"));

    cluster.must(restoring(restore.transfers));
    succeed_until(&mut cluster, None);

    // Release 3 replaces the job while that still waits for the database.
    apply(&mut cluster, MIGRATED, "3");
    cluster.schedule();
    cluster.must(shop::rollback(RollbackScope::Release, Some(2)));
    run(&mut cluster);

    let job = only(&cluster, "migrate");
    assert!(!job.has_completed(), "it counts as passed without a run");
    assert!(
        shop::replicas(&cluster, "web")
            .iter()
            .all(|web| !web.is_serving())
    );
}
