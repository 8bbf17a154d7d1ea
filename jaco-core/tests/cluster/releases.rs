//! Operations lie over a release, and a running migration holds what it needs.

use std::sync::Arc;
use std::time::Duration;

use jaco_core::access::Caller;
use jaco_core::cluster::Command;
use jaco_core::cluster::command::ApplyOrigin;
use jaco_core::cluster::deployment::ReplicaState::{Completed, Failed, Starting};
use jaco_core::cluster::one_off::OneOffRequest;
use jaco_core::cluster::update_action::UpdateAction;
use jaco_core::cluster::way_back::RollbackScope;
use jaco_core::deployments::view::history::history;
use jaco_core::deployments::view::promotion::running_images;
use jaco_core::deployments::way_back::plan::RollbackPlan;
use jaco_core::manifest::annotations::SourceCommit;
use jaco_core::notice::Notice;
use jaco_core::status::verdict::verdict;
use jaco_testkit::builders::{Cluster, revert, seen, try_command};

use crate::support::updates::{
    WaitOutcome, act, deployed, details, end_hook, hooks, outcome, run, run_nodes, serving, update,
};
use crate::support::{JACO, Project, shop};

const WEB: &str = "services: {web: {image: 'app:TAG', ports: ['8080:80']}}";
const SHOP: &str = "
services:
  web: {image: 'app:TAG', depends_on: [db], pre_start: [{command: migrate}]}
  db: {image: 'db:1', volumes: ['db:/db']}
  side: {image: 'side:1', restart: 'no'}
volumes: {db: {}}
";
const WITH_JOB: &str = "
services:
  web: {image: 'app:TAG', depends_on: {migrate: {condition: service_completed_successfully}}}
  migrate: {image: 'app:TAG', restart: 'no'}
";

fn planned(cluster: &Cluster, scope: RollbackScope) -> Option<RollbackPlan> {
    shop::rollback_plan(cluster, scope, None).ok()
}

fn begin_going_back(cluster: &mut Cluster) {
    cluster.must(shop::rollback(RollbackScope::Release, None));
}

fn go_back(cluster: &mut Cluster) {
    begin_going_back(cluster);
    run(cluster);
}

fn fail_newest(cluster: &mut Cluster, service: &str) {
    cluster.schedule();
    let newest = shop::replicas(cluster, service)
        .into_iter()
        .max_by_key(|replica| replica.number);

    shop::observe(cluster, &newest.unwrap(), Failed);
    cluster.schedule();
}

#[test]
fn slow_deploy_undoes_no_rollback_and_no_stop() {
    let mut cluster = deployed("", WEB);
    let read = |cluster: &Cluster| history(&cluster.state, &"shop".into()).unwrap();
    let began = read(&cluster);

    update(&mut cluster, "", WEB, 2);
    cluster.must(shop::scale("web", 2));
    run(&mut cluster);
    read(&cluster).require_no_decision_since(&began).unwrap();

    let rollback = revert("shop".into(), Some(1));
    for decision in [rollback, shop::scale("web", 0)] {
        let began = read(&cluster);
        cluster.must(decision);
        run(&mut cluster);

        let now = read(&cluster);
        assert!(now.require_no_decision_since(&began).is_err());
        now.require_no_decision_since(&now).unwrap();
    }
}

#[test]
fn slow_deploy_sees_the_release_that_overtook_it() {
    let mut cluster = deployed("", WEB);
    let read = |cluster: &Cluster| history(&cluster.state, &"shop".into()).unwrap();
    let began = read(&cluster);

    cluster.must(shop::scale("web", 2));
    run(&mut cluster);
    assert_eq!(read(&cluster).release_since(&began), None);

    update(&mut cluster, "", WEB, 2);
    let now = read(&cluster);
    assert_eq!(now.release_since(&began).unwrap().revision, 3);
    assert_eq!(now.release_since(&now), None);
}

#[test]
fn previous_steps_back_through_the_releases_that_served() {
    let mut cluster = deployed("", WEB);
    update(&mut cluster, "", WEB, 2);
    update(&mut cluster, "", WEB, 3);
    go_back(&mut cluster);
    shop::apply(&mut cluster, "", &WEB.replace("TAG", "4")).unwrap();
    update(&mut cluster, "", WEB, 5);

    for size in [3, 2].repeat(8) {
        cluster.must(shop::scale("web", size));
        run(&mut cluster);
    }
    let before_scale = Some(cluster.state.deployments["shop"].current - 1);
    let plain = shop::rollback_plan(&cluster, RollbackScope::Revision, before_scale);
    assert_eq!(plain.unwrap().notices[0], Notice::SameRelease);

    for image in ["app:2", "app:1"] {
        go_back(&mut cluster);
        assert_eq!(serving(&cluster, "web"), [image; 2]);
    }
    assert_eq!(planned(&cluster, RollbackScope::Release), None);
}

#[test]
fn failed_rollback_pauses_until_an_abort() {
    let mut cluster = deployed("", WEB);
    update(&mut cluster, "", WEB, 2);

    begin_going_back(&mut cluster);
    fail_newest(&mut cluster, "web");
    assert!(details(&cluster).contains("paused"));
    assert_eq!(cluster.state.deployments["shop"].current, 3);

    act(&mut cluster, UpdateAction::Abort).unwrap();
    assert_eq!(serving(&cluster, "web"), ["app:2"]);
}

#[test]
fn broken_side_service_does_not_take_a_release_further_back() {
    let mut cluster = deployed("", SHOP);
    update(&mut cluster, "", SHOP, 2);
    fail_newest(&mut cluster, "side");
    end_hook(&mut cluster, Completed);

    update(&mut cluster, "", SHOP, 3);
    end_hook(&mut cluster, Failed);
    assert_eq!(serving(&cluster, "web"), ["app:2"]);
}

#[test]
fn database_keeps_the_image_that_it_has_run_on() {
    let mut cluster = deployed("", SHOP);
    let upgraded = SHOP.replace("db:1", "db:2");
    update(&mut cluster, "", &upgraded, 2);
    let db = shop::only(&cluster, "db").id;

    end_hook(&mut cluster, Failed);
    assert_eq!(serving(&cluster, "web"), ["app:1"]);
    assert_eq!(serving(&cluster, "db"), ["db:2"]);
    assert!(details(&cluster).contains("db keeps its new image"));

    update(&mut cluster, "", &upgraded, 1);
    assert_eq!(shop::only(&cluster, "db").id, db);
}

#[test]
fn restart_does_not_hide_a_rollback_from_promotion() {
    let mut cluster = deployed("", SHOP);
    update(&mut cluster, "", SHOP, 2);
    end_hook(&mut cluster, Failed);

    cluster.must(shop::restart("web"));
    run(&mut cluster);
    let error = running_images(&cluster.state, &"shop".into()).unwrap_err();
    assert!(error.message.contains("was rolled back"));
}

#[test]
fn wait_for_a_scale_outlasts_an_apply_of_that_size() {
    for (size, is_included) in [(1, true), (2, false)] {
        let mut cluster = deployed("", SHOP);
        cluster.must(shop::scale("side", 0));
        cluster.must(shop::scale("side", size));
        update(&mut cluster, "", SHOP, 2);

        let found = verdict(&cluster.state, &cluster.state.deployments["shop"]);
        assert_eq!(found.includes.contains(&3), is_included, "{size}");
    }
}

#[test]
fn wait_for_a_release_outlasts_any_number_of_scales() {
    let mut cluster = deployed("", SHOP);
    update(&mut cluster, "", SHOP, 2);
    for size in [3, 2].repeat(8) {
        cluster.must(shop::scale("side", size));
    }
    assert!(
        verdict(&cluster.state, &cluster.state.deployments["shop"])
            .includes
            .contains(&2)
    );

    end_hook(&mut cluster, Failed);
    let history = history(&cluster.state, &"shop".into()).unwrap();
    assert_eq!(history.served, [1].into());
    assert_eq!(serving(&cluster, "side").len(), 2);
}

#[test]
fn secret_runs_no_migration_of_a_restored_release() {
    let compose = SHOP.replace("depends_on", "secrets: [key], depends_on")
        + "secrets: {key: {external: true}}";
    let mut cluster = Cluster::of(3);
    shop::set_secret(&mut cluster, "leaked");
    for tag in [1, 2] {
        update(&mut cluster, "", &compose, tag);
        end_hook(&mut cluster, Completed);
    }
    go_back(&mut cluster);
    let old = shop::only(&cluster, "web").id;

    shop::set_secret(&mut cluster, "new");
    run(&mut cluster);
    assert_ne!(shop::only(&cluster, "web").id, old);
    assert_eq!(outcome(&cluster), WaitOutcome::Steady);
}

#[test]
fn rollout_pauses_if_only_a_secret_file_is_new() {
    let compose = "services: {web: {image: app, secrets: [key], ports: ['8080:80']}}\n\
                   secrets: {key: {file: key}}";
    let apply = |value| {
        let resolved = Project::default().file("key", value).resolve(JACO, compose);

        Command::Apply {
            bundle: Arc::new(resolved.bundle.unwrap()),
            spec: Arc::new(resolved.spec.unwrap()),
            origin: ApplyOrigin::Files,
        }
    };
    let mut cluster = Cluster::of(3);
    cluster.must(apply("old"));
    run(&mut cluster);

    cluster.must(apply("new"));
    fail_newest(&mut cluster, "web");
    run(&mut cluster);
    assert!(details(&cluster).contains("secrets and variables are never rolled back"));
}

#[test]
fn running_step_holds_its_database() {
    let mut cluster = deployed("", SHOP);
    update(&mut cluster, "", &SHOP.replace("db:1", "db:2"), 2);

    let root = Caller::local("n1".into(), 0, "root".to_owned());
    let delete = Command::Delete {
        deployment: "shop".into(),
    };
    for command in [shop::scale("db", 0), shop::restart("db"), delete] {
        let error = try_command(&cluster.state, &root.author, &command).unwrap_err();
        assert!(error.message.contains("jaco rollout abort shop"));
    }
    try_command(&cluster.state, &root.author, &shop::scale("side", 0)).unwrap();

    go_back(&mut cluster);
    assert_eq!(serving(&cluster, "db"), ["db:2"]);
    assert!(details(&cluster).contains("waiting for the migration"));

    end_hook(&mut cluster, Completed);
    assert_eq!(serving(&cluster, "db"), ["db:1"]);
}

#[test]
fn migration_job_is_stopped_only_by_a_second_abort() {
    let mut cluster = Cluster::of(3);
    update(&mut cluster, "", WITH_JOB, 1);
    let job = shop::only(&cluster, "migrate");
    shop::observe(&mut cluster, &job, Completed);
    run(&mut cluster);

    update(&mut cluster, "", WITH_JOB, 2);
    update(&mut cluster, "", WITH_JOB, 3);
    act(&mut cluster, UpdateAction::Abort).unwrap();
    assert_eq!(serving(&cluster, "migrate"), ["app:2"]);

    act(&mut cluster, UpdateAction::Abort).unwrap();
    assert!(shop::only(&cluster, "migrate").has_completed());
    assert_eq!(serving(&cluster, "web"), ["app:1"]);
}

#[test]
fn one_off_has_the_version_that_serves() {
    let mut cluster = deployed("", SHOP);
    update(&mut cluster, "", SHOP, 2);

    cluster.must(Command::OneOff {
        deployment: "shop".into(),
        service: "web".into(),
        wanted: OneOffRequest::default(),
        attendant: Some("n1".into()),
    });
    run(&mut cluster);
    let revisions = Vec::from_iter(hooks(&cluster).iter().map(|replica| replica.revision));
    assert!(revisions.contains(&1));
}

#[test]
fn deleted_deployment_is_kept_for_a_week() {
    let mut cluster = deployed("", WEB);
    cluster.must(Command::Delete {
        deployment: "shop".into(),
    });
    for _ in 0..3 {
        cluster.now = cluster.now + Duration::from_secs(30);
        cluster.settle();
    }

    for (days, is_kept) in [(6, true), (1, false)] {
        cluster.now = cluster.now + Duration::from_secs(days * 86_400);
        cluster.must(Command::BackupBegun);
        let error = history(&cluster.state, &"shop".into()).unwrap_err();
        assert_eq!(error.message.contains("jaco undelete"), is_kept);
    }
}

#[test]
fn steps_overlap_while_all_old_replicas_stay() {
    let compose = "services: {web: {image: 'app:TAG', scale: 5}}";
    let mut cluster = deployed("", compose);
    shop::apply(&mut cluster, "", &compose.replace("TAG", "2")).unwrap();

    for _ in 0..4 {
        cluster.schedule();
        run_nodes(&mut cluster);
    }
    assert_eq!(
        serving(&cluster, "web"),
        [vec!["app:1"; 5], vec!["app:2"; 3]].concat()
    );
}

#[test]
fn stop_is_refused_before_the_job_has_a_node() {
    let compose = WITH_JOB.replace("'no'", "'no', depends_on: [db]") + "  db: {image: db}";
    let mut cluster = Cluster::of(3);
    update(&mut cluster, "", &compose, 1);
    let job = shop::only(&cluster, "migrate");
    shop::observe(&mut cluster, &job, Completed);
    run(&mut cluster);

    let admin = Caller::local("n1".into(), 0, "root".to_owned());
    let stop = shop::scale("db", 0);
    try_command(&cluster.state, &admin.author, &stop).unwrap();

    shop::apply(&mut cluster, "", &compose.replace("TAG", "2")).unwrap();
    let refusal = try_command(&cluster.state, &admin.author, &stop).unwrap_err();
    assert!(
        refusal
            .message
            .contains("would interrupt the migration migrate")
    );
}

fn with_job_and_volume(volume: &str) -> String {
    let services = WITH_JOB.replace("'no'", "'no', depends_on: [db]");

    format!("{services}  db: {{image: db, volumes: ['{volume}:/db']}}\nvolumes: {{{volume}: {{}}}}")
}

/// Switches to another volume, and checks that the job's next run begins after the switch.
fn assert_job_follows_new_volume(cluster: &mut Cluster, tag: &str) {
    let old = shop::only(cluster, "db").id;
    shop::apply(cluster, "", &with_job_and_volume("new").replace("TAG", tag)).unwrap();

    for _ in 0..30 {
        run_nodes(cluster);
        let has_old_data = cluster.state.replica(&old).is_ok();
        assert!(!has_old_data || serving(cluster, "migrate").is_empty());
        cluster.schedule();
    }
    assert_eq!(serving(cluster, "migrate"), [format!("app:{tag}")]);
}

#[test]
fn placed_job_waits_for_the_new_volume() {
    let compose = with_job_and_volume("old");
    let mut cluster = Cluster::of(3);
    update(&mut cluster, "", &compose, 1);
    let job = shop::only(&cluster, "migrate");
    shop::observe(&mut cluster, &job, Completed);
    run(&mut cluster);

    shop::apply(&mut cluster, "", &compose.replace("TAG", "2")).unwrap();
    let is_placed = (0..30).any(|_| {
        run_nodes(&mut cluster);
        cluster.schedule();
        shop::replicas(&cluster, "migrate")
            .iter()
            .any(|new| new.id != job.id)
    });
    assert!(is_placed);

    assert_job_follows_new_volume(&mut cluster, "2");
}

#[test]
fn first_job_starts_over_on_a_new_volume() {
    let mut cluster = Cluster::of(3);
    update(&mut cluster, "", &with_job_and_volume("old"), 1);
    assert_eq!(serving(&cluster, "migrate"), ["app:1"]);

    assert_job_follows_new_volume(&mut cluster, "1");
}

#[test]
fn failed_update_of_a_stopped_service_goes_back() {
    let mut cluster = deployed("", WEB);
    cluster.must(shop::scale("web", 0));
    run(&mut cluster);

    shop::apply(&mut cluster, "", &WEB.replace("TAG", "2")).unwrap();
    fail_newest(&mut cluster, "web");
    run(&mut cluster);
    assert!(serving(&cluster, "web").is_empty());

    cluster.must(shop::scale("web", 1));
    run(&mut cluster);
    assert_eq!(serving(&cluster, "web"), ["app:1"]);
}

#[test]
fn failed_start_blames_no_secret() {
    let settings = "services: [{name: web, verify: ./smoke.sh}]";
    let mut cluster = deployed(settings, WEB);
    cluster.must(shop::scale("web", 0));
    run(&mut cluster);
    update(&mut cluster, settings, WEB, 2);

    cluster.must(shop::scale("web", 1));
    run(&mut cluster);
    end_hook(&mut cluster, Failed);

    let details = details(&cluster);
    assert!(details.contains("verify of web failed"), "{details}");
    assert!(!details.contains("secret"), "{details}");
}

#[test]
fn step_that_failed_for_a_new_secret_is_retried() {
    let compose = "
services: {web: {image: app, secrets: [key], pre_start: [{command: migrate}]}}
secrets: {key: {external: true}}
";

    for retry in [
        Some(shop::restart("web")),
        Some(shop::scale("web", 2)),
        None,
    ] {
        let mut cluster = Cluster::of(3);
        shop::set_secret(&mut cluster, "old");
        update(&mut cluster, "", compose, 1);
        end_hook(&mut cluster, Completed);
        let old = shop::only(&cluster, "web").id;

        shop::set_secret(&mut cluster, "new");
        run(&mut cluster);
        end_hook(&mut cluster, Failed);
        assert!(details(&cluster).contains("the same one to retry"));

        if let Some(command) = retry {
            cluster.must(command);
        } else {
            shop::set_secret(&mut cluster, "new");
        }
        run(&mut cluster);
        end_hook(&mut cluster, Completed);

        assert!(
            !cluster.state.deployments["shop"]
                .replicas
                .contains_key(&old)
        );
        assert_eq!(outcome(&cluster), WaitOutcome::Steady);
    }
}

#[test]
fn deploy_replaces_only_the_commit_of_the_current_revision() {
    let commit = |id: &str| SourceCommit::new(id.to_owned(), false, None);
    let mut cluster = deployed("", WEB);
    update(&mut cluster, "", WEB, 2);
    let mut read = history(&cluster.state, &"shop".into()).unwrap();

    read.commits.insert(1, commit("1111111"));
    assert_eq!(read.commit_replaced_by(&commit("3333333")), None);

    let running = commit("2222222abc");
    read.commits.insert(2, running.clone());
    assert_eq!(read.commit_replaced_by(&commit("1111111")), Some(&running));
    assert_eq!(read.commit_replaced_by(&commit("2222222")), None);
}

#[test]
fn restart_of_a_stopped_service_is_refused() {
    let mut cluster = shop::running("", "services: {web: {image: w}}");
    cluster.must(shop::scale("web", 0));

    let all = Command::Restart {
        deployment: "shop".into(),
        service: None,
        recreate: false,
    };
    assert!(shop::refusal(&cluster, &all).ends_with("run `jaco start shop`"));
    assert!(shop::refusal(&cluster, &shop::restart("web")).ends_with("`jaco start shop/web`"));
}

/// Updates 40 replicas, and counts the serving replicas of both versions after each second.
fn serving_in_update(keys: &str) -> Vec<(usize, usize)> {
    let compose = format!("services: {{web: {{image: 'app:TAG', scale: 40, {keys}}}}}");
    let mut cluster = deployed("", &compose);
    shop::apply(&mut cluster, "", &compose.replace("TAG", "2")).unwrap();

    let after_second = |_| {
        cluster.schedule();
        run_nodes(&mut cluster);
        let images = serving(&cluster, "web");
        let new = images.iter().filter(|image| *image == "app:2").count();
        (images.len() - new, new)
    };
    // No node reports its routes, so each drain takes ten seconds.
    (0..70).map(after_second).collect()
}

#[test]
fn batches_grow_to_a_quarter_once_the_version_has_passed() {
    for keys in ["", "healthcheck: {test: 'true'}"] {
        let counts = serving_in_update(keys);

        assert!(counts[..5].iter().all(|(_, new)| *new <= 3), "{counts:?}");
        assert!(
            counts
                .iter()
                .all(|(old, new)| (40..=50).contains(&(old + new))),
            "{counts:?}"
        );
        assert_eq!(counts.last(), Some(&(0, 40)), "{counts:?}");
    }
}

#[test]
fn batches_keep_the_size_that_the_file_sets() {
    let counts = serving_in_update("deploy: {update_config: {parallelism: 1}}");

    assert!(
        counts.iter().all(|(old, new)| old + new <= 41),
        "{counts:?}"
    );
}

#[test]
fn replicas_without_a_port_are_watched_side_by_side() {
    for (ports, expected) in [("[]", 3), ("['8080:80']", 1)] {
        let compose = format!("services: {{web: {{image: 'app:TAG', scale: 5, ports: {ports}}}}}");
        let mut cluster = deployed("", &compose);
        shop::apply(&mut cluster, "", &compose.replace("TAG", "2")).unwrap();
        let waiting = |cluster: &Cluster| {
            let mut replicas = shop::replicas(cluster, "web");
            replicas.retain(|replica| !replica.is_serving());
            replicas
        };

        for _ in 0..5 {
            cluster.schedule();
            for replica in waiting(&cluster) {
                let mut started = seen(&replica, Starting);
                started.observation.started_at = Some(cluster.now);
                cluster.must(Command::Observe {
                    node: replica.node.clone(),
                    observations: vec![started],
                });
            }
        }
        assert_eq!(waiting(&cluster).len(), expected);
        assert_eq!(serving(&cluster, "web"), ["app:1"; 5]);
    }
}
