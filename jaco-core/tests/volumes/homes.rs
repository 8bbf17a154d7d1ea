//! A service stays with its local data, and is free to move without any.

use jaco_core::cluster::Command;
use jaco_core::cluster::deployment::ReplicaState;
use jaco_core::id::NodeName;
use jaco_core::status::verdict::{ChangeState, verdict};
use jaco_core::volumes::destination;
use jaco_testkit::builders::{Cluster, seen};

use crate::support::copies::{adopt, wanted};
use crate::support::shop::{self, converge, nodes, only, refusal, running};

const VOLUMES: &str = "volumes: {data: {}, outside: {external: true}, \
    nas: {driver_opts: {type: nfs, o: addr=192.0.2.9, device: ':/old'}}}";

fn compose(mount: &str, constraint: &str) -> String {
    format!(
        "services: {{app: {{image: app, volumes: ['{mount}'], \
         deploy: {{placement: {{constraints: [{constraint}]}}}}}}}}\n{VOLUMES}"
    )
}

fn run(cluster: &mut Cluster, command: Command) {
    cluster.must(command);
    converge(cluster, |_| {});
}

fn drain(node: &NodeName, drain: bool) -> Command {
    Command::NodeDrain {
        node: node.clone(),
        drain,
    }
}

fn forget(path: &str) -> Command {
    Command::ForgetHostData("shop".into(), path.to_owned())
}

#[test]
fn stopped_or_deleted_service_waits_for_the_node_of_its_data() {
    for mount in ["/srv/db:/db", "outside:/db"] {
        for end in [
            shop::scale("app", 0),
            Command::Delete {
                deployment: "shop".into(),
            },
        ] {
            let mut cluster = running("", &compose(mount, ""));
            let home = only(&cluster, "app").node;
            run(&mut cluster, end);

            cluster.must(drain(&home, true));
            run(&mut cluster, shop::command("", &compose(mount, "")));
            assert!(nodes(&cluster, &["app"]).is_empty(), "{mount}");

            run(&mut cluster, drain(&home, false));
            assert_eq!(only(&cluster, "app").node, home);
        }
    }
}

#[test]
fn overlapping_paths_share_a_node() {
    let cluster = running(
        "",
        "services: {a: {image: a, volumes: ['/srv/media/new:/d']}, \
         b: {image: b, volumes: ['/srv/media/old:/d']}, \
         c: {image: c, volumes: ['/srv/media/:/d:ro']}, \
         d: {image: d, volumes: ['/srv/media2:/d']}}",
    );

    assert_eq!(nodes(&cluster, &["a", "b", "c"]).len(), 1);
    assert_eq!(nodes(&cluster, &["a", "d"]).len(), 2);
}

#[test]
fn constraint_never_takes_a_service_from_its_data() {
    for (mount, advice) in [
        ("data:/db", "jaco volume move shop/data"),
        ("/srv/db:/db", "jaco volume forget shop//srv/db"),
    ] {
        let cluster = running("", &compose(mount, "node.hostname == n2"));
        let moved = shop::command("", &compose(mount, "node.hostname == n3"));
        assert!(refusal(&cluster, &moved).contains(advice));
    }
}

#[test]
fn path_of_a_removed_node_is_awaited_until_it_is_forgotten() {
    let mut cluster = running("", &compose("/srv/db:/db", ""));
    cluster.apply(forget("/srv/db")).unwrap_err();

    let node = only(&cluster, "app").node;
    run(
        &mut cluster,
        Command::NodeRemove {
            node,
            force: true,
            is_compromised: false,
        },
    );
    assert!(nodes(&cluster, &["app"]).is_empty());

    cluster.apply(forget("/srv/other")).unwrap_err();
    run(&mut cluster, forget("/srv/db"));
    assert!(only(&cluster, "app").is_serving());
}

#[test]
fn replica_that_never_had_its_volume_follows_a_constraint() {
    let mut cluster = Cluster::of(3);
    shop::apply(
        &mut cluster,
        "",
        &compose("outside:/db", "node.hostname == n2"),
    )
    .unwrap();
    cluster.schedule();
    let mut refused = seen(&only(&cluster, "app"), ReplicaState::Failed);
    refused.observation.container_id = None;
    cluster.must(Command::Observe {
        node: "n2".into(),
        observations: vec![refused],
    });

    let moved = shop::command("", &compose("outside:/db", "node.hostname == n3"));
    assert_eq!(refusal(&cluster, &moved), "");
    run(&mut cluster, moved);
    assert_eq!(only(&cluster, "app").node.as_str(), "n3");
}

#[test]
fn only_local_data_and_a_possible_second_writer_pin_a_replica() {
    for (mount, leaves_drained, leaves_lost) in [
        ("/etc/localtime:/etc/localtime:ro", true, true),
        ("nas:/files:ro", true, true),
        ("nas:/files", true, false),
        ("/srv/db:/db", false, false),
    ] {
        let mut drained = running("", &compose(mount, ""));
        let mut lost = drained.clone();
        let home = only(&lost, "app").node;

        run(&mut drained, drain(&home, true));
        shop::lose(&mut lost, &home);
        converge(&mut lost, |_| {});
        assert_eq!(
            [drained, lost].map(|cluster| only(&cluster, "app").node != home),
            [leaves_drained, leaves_lost],
            "{mount}"
        );
    }
}

#[test]
fn changed_options_of_an_existing_volume_are_refused() {
    let files = compose("nas:/files", "");
    let cluster = running("", &files);
    let changed = files.replace(":/old", ":/new");

    assert!(refusal(&cluster, &shop::command("", &changed)).contains("a new key"));
    assert_eq!(
        refusal(
            &cluster,
            &shop::command("", &changed.replace("nas", "filer"))
        ),
        ""
    );
}

#[test]
fn second_writer_needs_a_choice_in_the_files() {
    for (mount, setting, replicas, is_refused) in [
        ("data:/var/lib/mysql", "volumes: shared", 2, true),
        (
            "data:/var/lib/mysql",
            "replicas: 2, volumes: per-node",
            3,
            false,
        ),
        ("data:/files", "volumes: per-node", 3, false),
        ("data:/files", "volumes: per-node", 4, true),
        ("data:/files", "replicas: 1", 4, false),
        ("data:/files:ro", "replicas: 1", 4, false),
    ] {
        let cluster = running(
            &format!("services: [{{name: app, {setting}}}]"),
            &compose(mount, ""),
        );

        let reason = refusal(&cluster, &shop::scale("app", replicas));
        assert_eq!(!reason.is_empty(), is_refused, "{mount}, {setting}");
    }
}

#[test]
fn lost_volumes_of_a_service_return_to_one_node() {
    let compose = "services: {db: {image: db, volumes: ['db:/db', 'wal:/wal']}}\n\
        volumes: {db: {}, wal: {}}";
    let mut cluster = running("", compose);
    let node = only(&cluster, "db").node;
    cluster.must(Command::NodeRemove {
        node,
        force: true,
        is_compromised: false,
    });

    let members = Vec::from_iter(cluster.state.nodes.keys().cloned());
    assert_eq!(refusal(&cluster, &adopt("wal", &members[0])), "");
    cluster.must(adopt("db", &members[1]));

    assert!(refusal(&cluster, &adopt("wal", &members[0])).contains("is mounted with db"));
    assert_eq!(refusal(&cluster, &adopt("wal", &members[1])), "");
    assert_eq!(
        destination(&cluster.state, &wanted("wal")).unwrap().0,
        members[1]
    );
}

#[test]
fn replica_that_cannot_leave_a_drained_node_is_replaced_there() {
    for (mount, deploy) in [
        ("/srv/db:/db", ""),
        ("/db", ""),
        ("/srv/db:/db", "mode: global"),
        (
            "/etc/localtime:/etc/localtime:ro",
            "update_config: {order: stop-first}, placement: {constraints: [node.hostname == n1]}",
        ),
    ] {
        let compose =
            format!("services: {{app: {{image: a, volumes: ['{mount}'], deploy: {{{deploy}}}}}}}");
        let mut cluster = running("", &compose);
        let before = nodes(&cluster, &["app"]);
        run(&mut cluster, drain(before.first().unwrap(), true));

        for change in [
            shop::restart("app"),
            shop::command("", &compose.replace("image: a", "image: b")),
        ] {
            run(&mut cluster, change);

            let verdict = verdict(&cluster.state, &cluster.state.deployments["shop"]);
            assert_eq!(verdict.change, ChangeState::Complete, "{compose}");
            assert_eq!(nodes(&cluster, &["app"]), before, "{compose}");
        }
    }
}
