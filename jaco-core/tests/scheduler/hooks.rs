//! The order, retries and failures of `pre_start` and `verify`.

use std::assert_matches;
use std::time::Duration;

use jaco_core::cluster::Command;
use jaco_core::cluster::deployment::ReplicaState::{Completed, Failed};
use jaco_core::cluster::update_action::UpdateAction;
use jaco_core::deployments::rollouts::report::{report, unstoppable_steps};
use jaco_core::deployments::view::history::history;
use jaco_core::node::containers::report::{LocalReportInputs, changes};
use jaco_core::node::containers::{desired, diff};
use jaco_core::notice::Notice;
use jaco_core::ports::container_runtime::{ContainerStatus, ObservedContainer};
use jaco_testkit::builders::{Cluster, revert, seen};

use crate::support::updates::{
    WaitOutcome, act, deployed, details, end_hook, hooks, outcome, run, run_nodes, serving, update,
};
use crate::support::{JACO, Project, shop};

const SHOP: &str = "
services:
  web:
    image: app:TAG
    scale: 2
    depends_on: [db]
    pre_start: [{command: migrate}, {command: seed}]
  worker: {image: 'app:TAG'}
  db: {image: 'db:1'}
";

const WITH_DATA: &str = "
services:
  web: {image: 'app:TAG', volumes: ['data:/data'], pre_start: [{command: migrate}]}
volumes: {data: {}}
";

fn migrating(compose: &str) -> Cluster {
    let mut cluster = deployed("", compose);
    update(&mut cluster, "", compose, 2);

    cluster
}

fn running_command(cluster: &Cluster) -> String {
    let [hook] = hooks(cluster).try_into().unwrap();
    let container = &cluster.state.deployments["shop"]
        .service_of(&hook)
        .unwrap()
        .container;

    format!(
        "{} {}",
        container.image,
        container.command.as_ref().unwrap().join(" ")
    )
}

fn rollback(to: u64) -> Command {
    revert("shop".into(), Some(to))
}

#[test]
fn steps_run_in_order_before_any_new_container() {
    let mut cluster = migrating(SHOP);

    for command in ["app:2 migrate", "app:2 seed"] {
        // Waiting is not a failure, however long it takes.
        cluster.now = cluster.now + Duration::from_secs(3_600);
        run(&mut cluster);
        assert_eq!(running_command(&cluster), command);
        assert_eq!(serving(&cluster, "web"), ["app:1"; 2]);
        assert_eq!(serving(&cluster, "worker"), ["app:1"]);
        end_hook(&mut cluster, Completed);
    }

    assert_eq!(serving(&cluster, "web"), ["app:2"; 2]);
    assert_eq!(outcome(&cluster), WaitOutcome::Steady);
    assert!(cluster.state.deployments["shop"].one_offs.is_empty());
}

#[test]
fn failed_step_leaves_the_old_containers() {
    let mut cluster = migrating(SHOP);
    end_hook(&mut cluster, Failed);

    let numbers = Vec::from_iter(shop::replicas(&cluster, "web").iter().map(|web| web.number));
    assert_eq!(numbers, [1, 2]);
    assert!(hooks(&cluster).is_empty());
    assert!(details(&cluster).starts_with("web: rolled back: pre_start of web failed"));
}

#[test]
fn report_keeps_the_steps_of_a_failed_update() {
    let mut cluster = migrating(SHOP);
    end_hook(&mut cluster, Completed);
    end_hook(&mut cluster, Failed);
    assert!(cluster.state.deployments["shop"].is_rolled_back());

    let steps = report(&cluster.state, &"shop".into()).unwrap().steps;
    let outcomes = Vec::from_iter(steps.iter().map(|step| (step.number, step.passed)));
    assert_eq!(outcomes, [(1, true), (2, false)]);
}

#[test]
fn scale_restart_and_rollback_run_no_step() {
    let mut cluster = migrating(SHOP);
    cluster.must(shop::scale("web", 3));
    end_hook(&mut cluster, Completed);
    assert_eq!(running_command(&cluster), "app:2 seed");
    end_hook(&mut cluster, Completed);

    for command in [
        shop::scale("web", 0),
        shop::scale("web", 1),
        shop::restart("web"),
        rollback(1),
    ] {
        cluster.must(command);
        run(&mut cluster);
        assert_eq!(outcome(&cluster), WaitOutcome::Steady);
    }
}

#[test]
fn apply_retries_from_the_failed_step() {
    let mut cluster = Cluster::of(3);
    update(&mut cluster, "", SHOP, 1);
    end_hook(&mut cluster, Completed);
    end_hook(&mut cluster, Failed);
    assert_matches!(outcome(&cluster), WaitOutcome::Stuck(_));
    assert!(serving(&cluster, "web").is_empty());

    update(&mut cluster, "", SHOP, 1);
    assert_eq!(running_command(&cluster), "app:1 seed");
}

#[test]
fn newer_apply_waits_for_a_running_step() {
    let mut cluster = migrating(SHOP);
    update(&mut cluster, "", SHOP, 3);
    assert_eq!(running_command(&cluster), "app:2 migrate");

    end_hook(&mut cluster, Completed);
    assert_eq!(running_command(&cluster), "app:3 migrate");
}

#[test]
fn step_waits_until_its_database_is_replaced() {
    let mut cluster = deployed("", SHOP);
    shop::apply(&mut cluster, "", &SHOP.replace("db:1", "db:2")).unwrap();

    for _ in 0..30 {
        cluster.schedule();
        run_nodes(&mut cluster);
        assert!(hooks(&cluster).is_empty() || serving(&cluster, "db") == ["db:2"]);
    }
    assert_eq!(hooks(&cluster).len(), 1);
}

#[test]
fn step_on_a_lost_node_does_not_run_again() {
    let mut cluster = migrating(SHOP);
    let step = hooks(&cluster).remove(0);
    shop::lose(&mut cluster, &step.node);
    run(&mut cluster);

    assert_eq!(hooks(&cluster), [step]);
    assert!(details(&cluster).contains("is unknown while"));
    let warnings = unstoppable_steps(&cluster.state, &cluster.state.deployments["shop"]);
    assert_matches!(warnings[0], Notice::StepMayRun { .. });

    act(&mut cluster, UpdateAction::Abort).unwrap();
    assert!(hooks(&cluster).is_empty());
    assert_eq!(serving(&cluster, "web"), ["app:1"; 2]);
}

#[test]
fn step_whose_container_vanished_is_not_started_again() {
    let cluster = migrating(SHOP);
    let step = hooks(&cluster).remove(0);

    let actions = diff(&desired(&cluster.state, &step.node), &[]);
    assert!(actions.iter().all(|action| *action.replica() != step.id));
}

#[test]
fn step_is_the_only_writer_of_its_volume() {
    let mut cluster = migrating(WITH_DATA);
    assert_eq!(hooks(&cluster)[0].node, shop::only(&cluster, "web").node);
    assert!(serving(&cluster, "web").is_empty());

    cluster.must(rollback(1));
    for _ in 0..4 {
        run(&mut cluster);
    }
    assert!(serving(&cluster, "web").is_empty());

    end_hook(&mut cluster, Completed);
    assert_eq!(serving(&cluster, "web"), ["app:1"]);
}

#[test]
fn failed_verify_rolls_back() {
    let settings = "services: [{name: web, verify: ./smoke.sh}]";
    let compose = "services: {web: {image: 'app:TAG'}}";
    let mut cluster = deployed(settings, compose);

    update(&mut cluster, settings, compose, 2);
    assert_eq!(serving(&cluster, "web"), ["app:2"]);
    assert_eq!(outcome(&cluster), WaitOutcome::Moving);

    end_hook(&mut cluster, Failed);
    assert_eq!(serving(&cluster, "web"), ["app:1"]);
    assert!(hooks(&cluster).is_empty());
}

#[test]
fn verify_that_hangs_is_rolled_back_by_default() {
    for (limit, image) in [("", "app:1"), (", hook_timeout: 1h", "app:2")] {
        let settings = format!("services: [{{name: web, verify: ./smoke.sh{limit}}}]");
        let compose = "services: {web: {image: 'app:TAG'}}";
        let mut cluster = deployed(&settings, compose);
        update(&mut cluster, &settings, compose, 2);

        let [hook] = hooks(&cluster).try_into().unwrap();
        let container = ObservedContainer {
            id: "verify".to_owned(),
            replica: hook.id.clone(),
            spec_hash: hook.spec_hash.to_string(),
            generation: hook.generation,
            status: ContainerStatus::Running,
            health: None,
            started_at: Some(cluster.now),
            finished_at: None,
            exit_code: 0,
            oom_killed: false,
            error: String::new(),
        };
        let local = LocalReportInputs {
            containers: [(hook.id.clone(), container)].into(),
            ..LocalReportInputs::default()
        };

        cluster.now = cluster.now + Duration::from_secs(120);
        let mut desired = desired(&cluster.state, &hook.node);
        desired.retain(|id, _| *id == hook.id);
        cluster.must(Command::Observe {
            node: hook.node.clone(),
            observations: changes(&desired, &local, cluster.now),
        });
        run(&mut cluster);

        assert_eq!(serving(&cluster, "web"), [image]);
    }
}

#[test]
fn unsuitable_keys_are_named() {
    for (settings, keys, message) in [
        (
            "",
            "pre_start: [{command: a, privileged: true}]",
            "privileged",
        ),
        (
            "schedule: '* * * * *'",
            "pre_start: [{command: a}]",
            "has a schedule",
        ),
        ("verify: a", "deploy: {mode: replicated-job}", "is a job"),
        ("rollout: {canary: 10}", "", "no route leads to web"),
        ("rollout: {canary: 100}", "", "99"),
        ("rollout: {for: 5m}", "", "requires a share"),
    ] {
        let jaco = format!("{JACO}services: [{{name: web, {settings}}}]");
        let errors =
            Project::default().refused(&jaco, &format!("services: {{web: {{image: w, {keys}}}}}"));

        assert!(errors.contains(message), "{settings}{keys}: {errors}");
    }
}

#[test]
fn old_version_heals_while_a_step_runs() {
    let mut cluster = migrating(SHOP);
    let old = shop::replicas(&cluster, "web");
    let mut vanished = seen(&old[0], Failed);
    vanished.observation.container_id = None;

    cluster.must(Command::Observe {
        node: old[0].node.clone(),
        observations: vec![vanished],
    });
    shop::lose(&mut cluster, &old[1].node);
    run(&mut cluster);

    assert_eq!(serving(&cluster, "web"), ["app:1"; 2]);
    assert!(cluster.state.replica(&old[0].id).is_ok());
    assert!(cluster.state.replica(&old[1].id).is_err());
    assert!(cluster.apply(shop::restart("web")).is_err());
}

#[test]
fn failed_step_of_a_new_service_keeps_a_removed_one() {
    let mut cluster = deployed("", "services: {cache: {image: cache}}");
    let cache = shop::only(&cluster, "cache").id;

    update(&mut cluster, "", WITH_DATA, 2);
    end_hook(&mut cluster, Failed);

    assert!(cluster.state.deployments["shop"].is_rolled_back());
    assert_eq!(shop::only(&cluster, "cache").id, cache);
}

#[test]
fn history_lists_the_hooks_of_a_failed_revision() {
    let mut cluster = migrating(SHOP);
    for state in [Completed, Failed] {
        run(&mut cluster);
        end_hook(&mut cluster, state);
    }
    run(&mut cluster);

    let history = history(&cluster.state, &"shop".into()).unwrap();
    let hooks: Vec<_> = history
        .hooks
        .iter()
        .map(|hook| (hook.revision, hook.passed))
        .collect();
    assert_eq!(hooks, [(1, true), (1, true), (2, true), (2, false)]);
    assert_eq!(history.failed, [2].into());
    assert!(history.unfinished.is_empty());
}

#[test]
fn rollback_does_not_release_the_version_whose_job_failed() {
    let compose = "
services:
  job: {image: 'app:TAG', restart: 'no'}
  web: {image: 'app:TAG', depends_on: {job: {condition: service_completed_successfully}}}
";
    let mut cluster = shop::running("", &compose.replace("TAG", "1"));
    update(&mut cluster, "", compose, 2);
    let job = shop::only(&cluster, "job");
    shop::observe(&mut cluster, &job, Failed);

    cluster.schedule();
    assert!(cluster.state.deployments["shop"].is_rolled_back());
    run_nodes(&mut cluster);
    assert_eq!(serving(&cluster, "web"), ["app:1"]);
}

#[test]
fn rollback_is_not_complete_while_a_step_runs() {
    let mut cluster = migrating(SHOP);
    cluster.must(rollback(1));
    run(&mut cluster);
    assert_eq!(serving(&cluster, "web"), ["app:1"; 2]);
    assert_eq!(outcome(&cluster), WaitOutcome::Moving);
    assert!(details(&cluster).contains("waiting for the migration"));

    end_hook(&mut cluster, Completed);
    assert_eq!(outcome(&cluster), WaitOutcome::Steady);
}
