//! The steps of PostgreSQL's major upgrade, and the scripts of its containers.

use std::sync::Arc;

use jaco_core::access::Rights;
use jaco_core::cluster::Command;
use jaco_core::cluster::command::ApplyOrigin;
use jaco_core::cluster::deployment::Replica;
use jaco_core::cluster::deployment::ReplicaState::{Completed, Failed, Starting};
use jaco_core::cluster::update_action::UpdateAction;
use jaco_core::deployments::postgres::add_conversions;
use jaco_core::deployments::{losses, rules};
use jaco_core::manifest::extras::ConversionStep::{Check, Dump, Load};
use jaco_core::manifest::parse;
use jaco_core::manifest::spec::ContainerSpec;
use jaco_core::node::containers::DesiredReplica;
use jaco_core::node::containers::postgres::{PostgresScript, arguments, script};
use jaco_core::ports::container_runtime::ImageDefaults;
use jaco_testkit::builders::Cluster;

use crate::support::updates::{WaitOutcome, deployed, end_hook, hooks, outcome, run, serving};
use crate::support::{JACO, Project, shop};

const SHOP: &str = "
services:
  web: {image: 'app:1', pre_start: [{command: migrate}]}
  db:
    image: postgres:15
    command: -c max_connections=7
    environment: {POSTGRES_PASSWORD: first}
    volumes: ['db:/var/lib/postgresql/data']
volumes: {db: {}}
";

fn with_image(image: &str) -> String {
    SHOP.replace("postgres:15", image)
}

fn version_18() -> String {
    with_image("postgres:18").replace("/data'", "'")
}

/// Deploys a compose file to a cluster without a store.
fn deploy(cluster: &mut Cluster, compose: &str) -> Result<(), String> {
    deploy_accepting(cluster, compose, &["db"])
}

/// Deploys a compose file as the daemon does, or returns the message of its refusal.
fn deploy_accepting(cluster: &mut Cluster, compose: &str, accepted: &[&str]) -> Result<(), String> {
    let mut bundle = Project::default().resolve(JACO, compose).bundle.unwrap();
    bundle
        .accepted
        .subjects
        .extend(accepted.iter().map(ToString::to_string));
    let mut spec = parse(&bundle).unwrap();
    let state = &cluster.state;

    add_conversions(state, &mut spec);
    rules::check_inputs(state, &bundle, &spec, &Rights::every())
        .and_then(|()| losses::check(state, &mut bundle, &spec))
        .map_err(|error| error.message)?;

    cluster.must(Command::Apply {
        bundle: Arc::new(bundle),
        spec: Arc::new(spec),
        origin: ApplyOrigin::Files,
    });
    run(cluster);
    Ok(())
}

fn wanted(cluster: &Cluster, replica: &Replica) -> DesiredReplica {
    DesiredReplica {
        replica: Arc::new(replica.clone()),
        deployment: Arc::clone(&cluster.state.deployments["shop"]),
    }
}

fn official() -> ImageDefaults {
    ImageDefaults {
        entrypoint: vec!["entry".to_owned()],
        command: vec!["postgres".to_owned()],
        variables: ["PGDATA", "PG_MAJOR"].map(str::to_owned).into(),
        ..ImageDefaults::default()
    }
}

fn start_arguments(cluster: &Cluster, service: &str, image: &ImageDefaults) -> Option<String> {
    let wanted = wanted(cluster, &shop::replicas(cluster, service)[0]);

    Some(arguments(&wanted, script(&wanted)?, image)?.join(" "))
}

#[test]
fn major_version_is_read_from_the_tag() {
    for (image, major) in [
        ("postgres:15.4-alpine3.19", Some(15)),
        ("registry.test:5000/postgres:18beta1", Some(18)),
        ("postgis/postgis:16-3.4", Some(16)),
        ("pgvector/pgvector:0.8.0-pg17", Some(17)),
        ("postgres:alpine", None),
        ("team/postgres:3", None),
        ("team/database:16", None),
    ] {
        let container = ContainerSpec {
            image: image.to_owned(),
            ..ContainerSpec::default()
        };
        assert_eq!(container.postgres_major(), major, "{image}");
    }
}

#[test]
fn upgrade_converts_the_data_while_no_server_runs() {
    let mut cluster = deployed("", SHOP);
    deploy(&mut cluster, &version_18().replace("=7", "=8")).unwrap();

    for (step, image, connections) in [(Check, 18, 8), (Dump, 15, 7), (Load, 18, 8)] {
        let [hook] = hooks(&cluster).try_into().unwrap();
        let wanted = wanted(&cluster, &hook);
        let convert = PostgresScript::Convert(step);

        assert!(serving(&cluster, "db").is_empty());
        assert_eq!(script(&wanted), Some(convert));
        assert_eq!(
            wanted.service().unwrap().container.image,
            format!("postgres:{image}")
        );
        assert_eq!(
            arguments(&wanted, convert, &official()).unwrap().join(" "),
            format!("/var/lib/postgresql -c max_connections={connections}")
        );
        end_hook(&mut cluster, Completed);
    }

    assert_eq!(serving(&cluster, "db"), ["postgres:18"]);
    assert_eq!(outcome(&cluster), WaitOutcome::Steady);
}

#[test]
fn same_files_after_an_upgrade_make_no_revision() {
    let mut cluster = deployed("", SHOP);
    deploy(&mut cluster, &version_18()).unwrap();
    for _ in 0..3 {
        end_hook(&mut cluster, Completed);
    }

    deploy(&mut cluster, &version_18()).unwrap();
    assert_eq!(cluster.state.deployments["shop"].current, 2);

    deploy(&mut cluster, &version_18().replace("=7", "=8")).unwrap();
    assert!(hooks(&cluster).is_empty());
    assert_eq!(outcome(&cluster), WaitOutcome::Steady);
}

#[test]
fn failed_conversion_returns_and_is_repeated_in_full() {
    let mut cluster = deployed("", SHOP);

    for _ in 0..2 {
        deploy(&mut cluster, &version_18()).unwrap();
        for state in [Completed, Completed, Failed] {
            end_hook(&mut cluster, state);
        }
        assert_eq!(serving(&cluster, "db"), ["postgres:15"]);
    }
}

#[test]
fn old_version_does_not_return_after_the_switch() {
    let mut cluster = deployed("", SHOP);
    deploy(&mut cluster, &with_image("postgres:17")).unwrap();
    end_hook(&mut cluster, Completed);
    end_hook(&mut cluster, Completed);

    let [load] = hooks(&cluster).try_into().unwrap();
    shop::observe(&mut cluster, &load, Completed);
    let database = shop::replicas(&cluster, "db").remove(0);
    shop::observe(&mut cluster, &database, Starting);
    drop(cluster.apply(Command::SteerUpdate("shop".into(), UpdateAction::Abort)));

    let spec = cluster.state.deployments["shop"].spec();
    assert_eq!(spec.services["db"].container.image, "postgres:17");
}

#[test]
fn migration_waits_for_the_upgrade_of_its_database() {
    let mut cluster = deployed("", SHOP);
    deploy(&mut cluster, &version_18().replace("app:1", "app:2")).unwrap();

    for owner in ["db", "db", "db", "web"] {
        let [hook] = hooks(&cluster).try_into().unwrap();
        assert_eq!(hook.service.base().as_str(), owner);
        end_hook(&mut cluster, Completed);
    }
}

#[test]
fn only_a_possible_major_change_gets_steps() {
    for (image, has_steps) in [("postgres:15.9-alpine", false), ("postgres:latest", true)] {
        let mut cluster = deployed("", SHOP);
        deploy(&mut cluster, &with_image(image)).unwrap();

        assert_eq!(!hooks(&cluster).is_empty(), has_steps, "{image}");
    }
}

#[test]
fn change_that_cannot_work_is_refused() {
    for (compose, reason) in [
        (with_image("postgres:14"), "jaco rollback shop --data"),
        (with_image("postgres:18"), "change its mount"),
        (version_18(), "without a snapshot"),
        (SHOP.replace("/data'", "'"), "no longer has its data"),
        (
            version_18().replace("{db: {}}", "{db: {name: other}}"),
            "no longer has its data",
        ),
    ] {
        let message = deploy_accepting(&mut deployed("", SHOP), &compose, &[]).unwrap_err();
        assert!(message.contains(reason), "{message}");
    }
}

#[test]
fn start_script_learns_of_an_earlier_password() {
    let mut cluster = deployed("", SHOP);
    let expected = "/var/lib/postgresql/data unchanged 1 entry -c max_connections=7";
    assert_eq!(
        start_arguments(&cluster, "db", &official()).unwrap(),
        expected
    );
    assert_eq!(
        start_arguments(&cluster, "db", &ImageDefaults::default()),
        None
    );
    assert_eq!(start_arguments(&cluster, "web", &official()), None);

    deploy(&mut cluster, &SHOP.replace("first", "second")).unwrap();
    assert_eq!(
        start_arguments(&cluster, "db", &official()).unwrap(),
        expected.replace("unchanged", "changed")
    );
}

#[test]
fn tool_that_shares_the_data_gets_no_script() {
    let tool = "  tool: {image: 'postgres:15', command: archive, \
                volumes: ['db:/var/lib/postgresql/data']}\n  db:";
    let cluster = deployed("", &SHOP.replace("  db:\n", &format!("{tool}\n")));

    assert_eq!(start_arguments(&cluster, "tool", &official()), None);
    assert!(start_arguments(&cluster, "db", &official()).is_some());
}

#[test]
fn moved_mount_is_no_loss_in_an_upgrade() {
    let message = deploy_accepting(&mut deployed("", SHOP), &version_18(), &[]).unwrap_err();

    assert!(!message.contains("no longer has its data"), "{message}");
}

#[test]
fn failed_migration_gives_the_old_release_the_applied_password() {
    let compose = SHOP.replace("first", "'${KEY}'").replace(
        "pre_start:",
        "environment: {KEY: '${KEY}'}, depends_on: [db], pre_start:",
    );
    let mut cluster = Cluster::of(3);

    for (key, image, result) in [("first", "app:1", Completed), ("second", "app:2", Failed)] {
        let project = Project::default().file(".env", &format!("KEY={key}"));
        let resolved = project.resolve(JACO, &compose.replace("app:1", image));
        cluster.must(Command::Apply {
            bundle: Arc::new(resolved.bundle.unwrap()),
            spec: Arc::new(resolved.spec.unwrap()),
            origin: ApplyOrigin::UnsavedFiles,
        });
        run(&mut cluster);
        end_hook(&mut cluster, result);
    }

    let deployment = &cluster.state.deployments["shop"];
    let web = &deployment.spec().services["web"].container;
    assert!(deployment.is_rolled_back());
    assert_eq!(web.image, "app:1");
    assert_eq!(web.environment["KEY"], "second");
}
