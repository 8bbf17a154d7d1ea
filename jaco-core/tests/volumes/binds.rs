//! Relative binds that are nested, or that become data at their first write.

use jaco_core::access::Caller;
use jaco_core::cluster::Command;
use jaco_core::cluster::queries::volume_users::volume_users;
use jaco_core::cluster::volumes::VolumeId;
use jaco_core::ingress::table;
use jaco_core::status::verdict::verdict;
use jaco_testkit::builders::{Cluster, try_command};

use crate::support::JACO;
use crate::support::binds::{
    compose, deploy, deploy_with, drain, run, write, write_report, write_to,
};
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
fn service_is_free_to_move_until_its_first_write() {
    let mut cluster = Cluster::of(3);
    deploy(&mut cluster, &[WRITER]).unwrap();
    let first = only(&cluster, "a").node;
    drain(&mut cluster, &first, true);
    let home = only(&cluster, "a").node;
    assert_ne!(home, first);

    write(&mut cluster, &home);
    run(&mut cluster, shop::scale("a", 0));
    drain(&mut cluster, &home, true);
    run(&mut cluster, shop::scale("a", 1));
    assert!(nodes(&cluster, &["a"]).is_empty());

    drain(&mut cluster, &home, false);
    assert_eq!(only(&cluster, "a").node, home);
}

#[test]
fn replica_that_writes_as_a_drain_stops_it_starts_again() {
    let mut cluster = Cluster::of(3);
    deploy(&mut cluster, &[WRITER]).unwrap();
    let old = only(&cluster, "a");
    cluster.must(Command::NodeDrain {
        node: old.node.clone(),
        drain: true,
    });
    cluster.schedule();

    write(&mut cluster, &old.node);

    let new = only(&cluster, "a");
    assert!(new.is_serving() && new.id != old.id);
    assert_eq!(new.node, old.node);
}

#[test]
fn all_users_of_a_bind_move_to_its_first_write() {
    let mut cluster = Cluster::of(3);
    deploy(&mut cluster, &[WRITER, READER]).unwrap();
    let other = only(&cluster, "a").node;
    assert_eq!(only(&cluster, "b").node, other);

    // A former container has written while it stopped.
    let home = cluster
        .state
        .nodes
        .keys()
        .find(|node| **node != other)
        .unwrap()
        .clone();

    for node in [&home, &other, &home] {
        write(&mut cluster, node);
        assert_eq!(nodes(&cluster, &["a", "b"]), [home.clone()].into());
    }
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
fn further_replicas_join_a_written_bind() {
    let mut cluster = Cluster::of(3);
    deploy(&mut cluster, &[WRITER]).unwrap();
    let home = only(&cluster, "a").node;
    write(&mut cluster, &home);

    let admin = Caller::local("n1".into(), 0, "root".to_owned());
    let error = try_command(&cluster.state, &admin.author, &shop::scale("a", 3)).unwrap_err();
    assert!(error.message.contains("volumes: shared"), "{error}");

    deploy(
        &mut cluster,
        &[&WRITER.replace("image: a", "image: a, scale: 3")],
    )
    .unwrap();
    assert_eq!(shop::replicas(&cluster, "a").len(), 3);
    assert_eq!(nodes(&cluster, &["a"]), [home].into());
}

#[test]
fn replicas_meet_at_the_first_of_several_writes() {
    let mut cluster = Cluster::of(3);
    deploy(&mut cluster, &[FILE_WRITERS]).unwrap();

    let writers = nodes(&cluster, &["a"]);
    for node in &writers {
        cluster.must(write_report(node, "./config/users"));
    }
    converge(&mut cluster, |_| {});

    assert_eq!(nodes(&cluster, &["a"]), ["n1".into()].into());
    let conditions = verdict(&cluster.state, &cluster.state.deployments["shop"]).conditions;
    assert_eq!(
        conditions[0].message,
        "shop/./config/users is in use on n1, and has other writes on n2 and n3"
    );
}

#[test]
fn requests_go_only_to_the_node_of_the_first_write() {
    let mut cluster = Cluster::of(3);
    let jaco = format!("{JACO}routes: [{{domain: a.test, service: a, port: 80}}]");
    deploy_with(&mut cluster, &jaco, &[FILE_WRITERS]).unwrap();
    let upstreams = |cluster: &Cluster| {
        let table = table(&cluster.state, &"n1".into());
        table.find("a.test", "/").unwrap().upstreams.len()
    };
    assert_eq!(upstreams(&cluster), 3);

    cluster.must(write_report(&"n2".into(), "./config/users"));
    assert_eq!(upstreams(&cluster), 1);

    converge(&mut cluster, |_| {});
    assert_eq!(upstreams(&cluster), 3);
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

    let rollback = Command::Rollback {
        deployment: "shop".into(),
        to: None,
    };
    run(&mut cluster, rollback);
    drain(&mut cluster, &id.node, true);

    assert_eq!(volume_users(&cluster.state, &id), [&only(&cluster, "a").id]);
}

#[test]
fn new_writable_copy_gets_one_notice_on_several_nodes() {
    let mut cluster = Cluster::of(3);
    assert!(deploy(&mut cluster, &[READER]).unwrap().is_empty());

    let notices = deploy(&mut cluster, &[WRITER, READER]).unwrap();
    assert!(notices[0].starts_with("the first write to ./config ties"));

    assert!(deploy(&mut cluster, &[WRITER]).unwrap().is_empty());
    assert!(deploy(&mut Cluster::of(1), &[WRITER]).unwrap().is_empty());
}

#[test]
fn part_of_a_bind_never_takes_the_place_of_its_data() {
    let mut cluster = running("", &compose(&[OUTER]));
    let error = deploy(&mut cluster, &[INNER]).unwrap_err();
    assert!(error.message.contains("the writes to ./data,"), "{error}");

    let file = "a: {image: a, volumes: ['./config/users:/config/users']}";
    let mut cluster = Cluster::of(3);
    deploy(&mut cluster, &[WRITER]).unwrap();
    deploy(&mut cluster.clone(), &[file]).unwrap();

    let home = only(&cluster, "a").node;
    write(&mut cluster, &home);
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
        let mut unwritten = Cluster::of(3);
        deploy(&mut unwritten, &[&writer]).unwrap();

        let mut written = unwritten.clone();
        write_to(&mut written, &only(&unwritten, "a").node, old);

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
                deploy(&mut unwritten.clone(), &services).unwrap();
                let outcome = deploy(&mut written.clone(), &services);
                assert_eq!(outcome.is_ok(), has_writes, "{old} to {services:?}");
            }
        }
    }
}

#[test]
fn copy_has_two_writers_only_if_the_files_allow_it() {
    let start_first = "deploy: {update_config: {order: start-first}},";

    for path in ["./config", "./config/users"] {
        for (keys, access, expected) in [("", "rw", 1), ("", "ro", 2), (start_first, "rw", 2)] {
            let service = format!(
                "a: {{image: a, ports: ['81:80'], {keys} volumes: ['{path}:/c:{access}']}}"
            );
            let mut started = Cluster::of(3);
            deploy(&mut started, &[&service]).unwrap();
            let old = only(&started, "a");
            let drain = Command::NodeDrain {
                node: old.node.clone(),
                drain: true,
            };

            for command in [shop::restart("a"), drain] {
                let mut cluster = started.clone();
                cluster.must(command);

                let mut most = 0;
                converge(&mut cluster, |cluster| {
                    most = most.max(shop::replicas(cluster, "a").len());
                });
                assert_eq!(most, expected, "{service}");
                assert_ne!(only(&cluster, "a").id, old.id);
            }
        }
    }
}
