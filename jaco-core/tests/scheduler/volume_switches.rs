//! A migration waits while its database switches to another volume.

use std::time::Duration;

use jaco_core::cluster::deployment::ReplicaState::{Completed, Failed};
use jaco_core::cluster::rollout::RolloutStatus;
use jaco_testkit::builders::Cluster;

use crate::support::shop::{apply, observe, replicas};
use crate::support::updates::WaitOutcome;
use crate::support::updates::{deployed, end_hook, outcome, run, run_nodes, serving};

const DATABASES: &str = "
  db: {image: 'db:VOLUME', volumes: ['VOLUME:/db']}
  cache: {image: 'cache:VOLUME'}
volumes: {VOLUME: {}}
";
const STEP: &str = "OWNER: {image: 'app:TAG', NEEDS pre_start: [{command: migrate}]}";
const JOB: &str = "OWNER: {image: 'app:TAG', NEEDS restart: 'no'}
  web: {image: web, depends_on: {OWNER: {condition: service_completed_successfully}}}";

/// Deploys one group, and returns the image of the database that each migration has found.
fn deploy(cluster: &mut Cluster, owner: &str, services: &str, volume: &str) -> Vec<String> {
    let members = [owner, "cache", "db"].map(|name| format!("{{name: {name}, group: all}}"));
    let settings = format!("services: [{}]", members.join(", "));
    let compose = format!("services:\n  {services}{DATABASES}")
        .replace("OWNER", owner)
        .replace("VOLUME", volume);
    apply(cluster, &settings, &compose).unwrap();

    let mut found = Vec::new();
    for _ in 0..120 {
        cluster.schedule();
        run_nodes(cluster);

        let is_job = !services.contains("pre_start");
        let migration = cluster.state.replicas().find(|replica| {
            let migrates =
                replica.service.is_one_off() || is_job && replica.service.as_str() == owner;
            migrates && replica.is_serving()
        });
        if let Some(migration) = migration.cloned() {
            found.push(serving(cluster, "db").concat());
            observe(cluster, &migration, Completed);
        }
    }
    found
}

#[test]
fn migration_in_the_group_of_its_database_runs_on_the_new_volume() {
    let mut faults = Vec::new();

    // The members take turns by name, so the owner is the first or the last.
    for owner in ["app", "shop"] {
        for kind in [STEP, JOB] {
            for needs in ["depends_on: [db],", ""] {
                for next_tag in ["1", "2"] {
                    let services = kind.replace("NEEDS", needs);
                    let mut cluster = Cluster::of(3);
                    deploy(&mut cluster, owner, &services.replace("TAG", "1"), "old");

                    let next = services.replace("TAG", next_tag);
                    let found = deploy(&mut cluster, owner, &next, "new");
                    if found != ["db:new"] || outcome(&cluster) != WaitOutcome::Steady {
                        faults.push(format!("{owner}, {next}: {found:?}"));
                    }
                }
            }
        }
    }
    assert!(faults.is_empty(), "{faults:#?}");
}

#[test]
fn step_waits_while_the_switch_is_paused() {
    let compose = |image: &str, volume: &str| {
        let update = "{update_config: {order: start-first, failure_action: pause}}";
        format!(
            "services:
  web: {{image: app, depends_on: [db], pre_start: [{{command: migrate}}]}}
  db: {{image: '{image}', volumes: ['{volume}:/db'], deploy: {update}}}
volumes: {{{volume}: {{}}}}"
        )
    };
    let mut cluster = deployed("", &compose("db:1", "old"));

    apply(&mut cluster, "", &compose("db:2", "new")).unwrap();
    for _ in 0..60 {
        cluster.schedule();
        match replicas(&cluster, "db").iter().find(|db| db.number == 2) {
            Some(new) => observe(&mut cluster, new, Failed),
            None => run_nodes(&mut cluster),
        }
        cluster.now = cluster.now + Duration::from_secs(1);
    }

    let rollout = &cluster.state.deployments["shop"].rollouts["db"];
    assert_eq!(rollout.status, RolloutStatus::Paused);
    assert_eq!(serving(&cluster, "db"), ["db:1"]);
    assert!(!cluster.state.replicas().any(|any| any.service.is_one_off()));

    apply(&mut cluster, "", &compose("db:3", "new")).unwrap();
    run(&mut cluster);
    assert_eq!(serving(&cluster, "db"), ["db:3"]);
    end_hook(&mut cluster, Completed);
    assert_eq!(outcome(&cluster), WaitOutcome::Steady);
}
