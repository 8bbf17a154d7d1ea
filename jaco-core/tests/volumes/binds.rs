//! Relative binds that are nested, or that are data because a container can write to them.

use jaco_core::cluster::queries::volume_users::volume_users;
use jaco_core::cluster::volumes::VolumeId;
use jaco_testkit::builders::{Cluster, revert};

use crate::support::JACO;
use crate::support::binds::{apply, compose, deploy, deploy_with, drain, run};
use crate::support::shop::{self, converge, nodes, only, running};

const OUTER: &str = "a: {image: a, volumes: ['./data:/data']}";
const INNER: &str = "b: {image: b, volumes: ['./data/tv:/tv']}";
const WRITER: &str = "a: {image: a, volumes: ['./config:/config']}";
const READER: &str = "b: {image: b, volumes: ['./config:/config:ro']}";
const FILE_WRITERS: &str = "a: {image: a, scale: 3, volumes: ['./config/users:/users']}";

fn targets(cluster: &Cluster) -> Vec<&str> {
    let mounts = &cluster.state.deployments["shop"].spec().services["a"]
        .container
        .mounts;

    mounts.iter().map(|mount| mount.target.as_str()).collect()
}

#[test]
fn writable_bind_ties_its_service_from_the_first_start() {
    let mut cluster = Cluster::of(3);
    deploy(&mut cluster, &[WRITER]).unwrap();
    let home = only(&cluster, "a").node;

    shop::lose(&mut cluster, &home);
    converge(&mut cluster, |cluster| {
        assert_eq!(nodes(cluster, &["a"]), [home.clone()].into());
    });
}

#[test]
fn only_a_copy_lets_replicas_spread() {
    let config = "services: [{name: a, binds: {./config: config}}]";
    let per_node = "services: [{name: a, volumes: per-node}]";

    for (settings, mount, expected) in [
        ("", "./config:/c", 1),
        ("", "./access.log:/c", 1),
        ("", "./config/users:/c", 1),
        ("", "./config:/c:ro", 3),
        (config, "./config:/c", 3),
        (per_node, "./config:/c", 3),
    ] {
        let mut cluster = Cluster::of(3);
        let service = format!("a: {{image: a, scale: 3, volumes: ['{mount}']}}");
        deploy_with(&mut cluster, &format!("{JACO}{settings}"), &[&service]).unwrap();

        assert_eq!(
            nodes(&cluster, &["a"]).len(),
            expected,
            "{settings} {mount}"
        );
    }
}

#[test]
fn read_only_frees_a_service_and_keeps_its_volume() {
    let mut cluster = Cluster::of(3);
    deploy(&mut cluster, &[FILE_WRITERS]).unwrap();
    let readers = FILE_WRITERS.replace(":/users", ":/users:ro");

    let notices = deploy(&mut cluster, &[&readers]).unwrap();
    assert!(notices[0].contains("stays in its volume"), "{notices:?}");
    assert_eq!(nodes(&cluster, &["a"]).len(), 3);
    assert_eq!(cluster.state.managed_volumes(&"shop".into()).count(), 1);

    assert!(deploy(&mut cluster, &[&readers]).unwrap().is_empty());
    assert!(cluster.state.deployments["shop"].spec().volumes.is_empty());
}

#[test]
fn reader_of_a_writable_bind_runs_next_to_its_writer() {
    let mut cluster = Cluster::of(3);
    deploy(&mut cluster, &[WRITER, READER]).unwrap();

    assert_eq!(nodes(&cluster, &["a", "b"]).len(), 1);
}

#[test]
fn outer_bind_has_the_inner_one_also_after_its_service() {
    let mut cluster = Cluster::of(3);
    deploy(&mut cluster, &[OUTER, INNER]).unwrap();
    assert_eq!(nodes(&cluster, &["a", "b"]).len(), 1);

    for services in [&[OUTER, INNER][..], &[OUTER], &[OUTER]] {
        deploy(&mut cluster, services).unwrap();
        assert_eq!(targets(&cluster), ["/data", "/data/tv"]);
    }
}

#[test]
fn nested_bind_never_hides_existing_data() {
    let mut apart = running("", &compose(&[OUTER, INNER]));
    deploy(&mut apart, &[OUTER, INNER]).unwrap();
    assert_eq!(targets(&apart), ["/data"]);

    let mut cluster = running("", &compose(&[OUTER]));
    let error = deploy(&mut cluster, &[OUTER, INNER]).unwrap_err();
    assert!(error.message.contains("mount ./data instead"), "{error}");
}

#[test]
fn further_replicas_join_a_writable_bind() {
    let mut cluster = Cluster::of(3);
    deploy(&mut cluster, &[WRITER]).unwrap();
    let home = only(&cluster, "a").node;

    run(&mut cluster, shop::scale("a", 3));
    assert_eq!(shop::replicas(&cluster, "a").len(), 3);
    assert_eq!(nodes(&cluster, &["a"]), [home].into());
}

#[test]
fn bind_keeps_its_data_volume_after_a_rollback() {
    let mut cluster = Cluster::of(3);
    deploy(&mut cluster, &[WRITER]).unwrap();
    let jaco = format!("{JACO}services: [{{name: a, binds: {{./config: data}}}}]");
    deploy_with(&mut cluster, &jaco, &[WRITER]).unwrap();
    let id = VolumeId {
        deployment: "shop".into(),
        volume: cluster.state.deployments["shop"].spec().volumes["./config"]
            .engine_name
            .clone(),
        node: only(&cluster, "a").node,
    };

    let rollback = revert("shop".into(), None);
    run(&mut cluster, rollback);
    drain(&mut cluster, &id.node, true);

    assert_eq!(volume_users(&cluster.state, &id), [&only(&cluster, "a").id]);
}

#[test]
fn service_that_only_a_bind_ties_gets_one_notice() {
    let mut cluster = Cluster::of(3);
    assert!(deploy(&mut cluster, &[READER]).unwrap().is_empty());

    let notices = deploy(&mut cluster, &[WRITER, READER]).unwrap();
    assert!(notices[0].starts_with("a can write to ./config,") && notices[0].contains("`:ro`"));
    assert!(deploy(&mut cluster, &[WRITER]).unwrap().is_empty());

    let database = "a: {image: a, volumes: ['./config:/config', './db:/db']}";
    assert!(deploy(&mut Cluster::of(3), &[database]).unwrap().is_empty());
}

#[test]
fn part_of_a_bind_never_takes_the_place_of_its_data() {
    let mut cluster = running("", &compose(&[OUTER]));
    let error = deploy(&mut cluster, &[INNER]).unwrap_err();
    assert!(error.message.contains("the writes to ./data,"), "{error}");

    let file = "a: {image: a, volumes: ['./config/users:/config/users']}";
    let mut cluster = Cluster::of(3);
    deploy(&mut cluster, &[WRITER]).unwrap();

    let error = deploy(&mut cluster, &[file]).unwrap_err();
    assert!(error.message.contains("the writes to ./config,"), "{error}");
}

#[test]
fn renamed_parent_folder_never_empties_a_bind() {
    let service = |path: &str| format!("a: {{image: a, volumes: ['{path}:/data']}}");
    let mut cluster = running("", &compose(&[&service("./db/data")]));

    for path in ["./database/data", "./services/db/data", "./data"] {
        let error = deploy(&mut cluster, &[&service(path)]).unwrap_err();
        assert!(error.message.contains("writes to ./db/data,"), "{error}");
    }
    deploy(&mut cluster, &[&service("./db/data-17")]).unwrap();
}

#[test]
fn overlapping_bind_has_the_writes_or_is_refused() {
    let paths = ["./etc", "./etc/app", "./etc/app/users"];
    let service = |name: &str, path: &str, access: &str| {
        let target = &path[1..];
        format!("{name}: {{image: a, volumes: ['{path}:{target}:{access}']}}")
    };

    for old in paths {
        let writer = service("a", old, "rw");
        let mut written = Cluster::of(3);
        deploy(&mut written, &[&writer]).unwrap();

        for new in paths {
            let successor = service("a", new, "rw");
            let reader = service("b", new, "ro");
            let is_nested = (old, new) == ("./etc/app", "./etc");

            for (services, has_writes) in [
                (vec![successor.as_str()], new == old),
                (
                    vec![writer.as_str(), reader.as_str()],
                    new == old || is_nested,
                ),
            ] {
                let outcome = deploy(&mut written.clone(), &services);
                assert_eq!(outcome.is_ok(), has_writes, "{old} to {services:?}");
            }
        }
    }
}

#[test]
fn bind_has_two_writers_only_if_the_files_allow_it() {
    let start_first = "deploy: {update_config: {order: start-first}},";

    for path in ["./config", "./config/users"] {
        for (keys, access, expected) in [("", "rw", 1), ("", "ro", 2), (start_first, "rw", 2)] {
            let service = format!(
                "a: {{image: a, ports: ['81:80'], {keys} volumes: ['{path}:/c:{access}']}}"
            );
            let mut started = Cluster::of(3);
            deploy(&mut started, &[&service]).unwrap();
            let old = only(&started, "a");
            let mut cluster = started;
            cluster.must(
                apply(&cluster, JACO, &[&service.replace("image: a", "image: b")])
                    .unwrap()
                    .0,
            );

            let mut most = 0;
            converge(&mut cluster, |cluster| {
                most = most.max(shop::replicas(cluster, "a").len());
            });
            assert_eq!(most, expected, "{service}");
            assert_ne!(only(&cluster, "a").id, old.id);
        }
    }
}
