//! The sharing, backups and standby copies that a volume gets without any key in `jaco.yaml`.

use jaco_core::cluster::Command;
use jaco_core::status::verdict::verdict;
use jaco_core::volumes::bind_layout::arrange;
use jaco_core::volumes::tasks::{CopyWork, due};
use jaco_core::volumes::transfers::plan_backup;
use jaco_core::volumes::view::volume_copies::status;
use jaco_testkit::builders::Cluster;

use crate::support::copies::{COMPOSE, notices, set_store, wait, wanted, with_store};
use crate::support::shop::{apply, command, converge, nodes, only, refusal, running};
use crate::support::{JACO, Project};

const UPLOADS: &str =
    "services: {web: {image: web, scale: 3, volumes: ['up:/up']}}\nvolumes: {up: {}}\n";

/// Returns whether a standby copy and a backup of `db` are due, a quarter of an hour from now.
fn due_copies(cluster: &mut Cluster) -> (bool, bool) {
    wait(cluster, 900);
    let tasks = due(&cluster.state, &only(cluster, "db").node, cluster.now);
    let has = |is_wanted: fn(&CopyWork) -> bool| tasks.iter().any(|task| is_wanted(&task.work));

    (
        has(|work| matches!(work, CopyWork::Replicate { .. })),
        has(|work| matches!(work, CopyWork::Backup(_))),
    )
}

fn on_one_node(settings: &str, compose: &str) -> Cluster {
    let mut cluster = Cluster::of(1);
    apply(&mut cluster, settings, compose).unwrap();
    converge(&mut cluster, |_| {});
    cluster
}

#[test]
fn every_kind_of_volume_gets_copies_without_a_key() {
    for mount in ["db:/db", "/db", "./files:/db"] {
        let mut cluster = running("", &COMPOSE.replace("db:/db", mount));
        assert_eq!(due_copies(&mut cluster), (true, false), "{mount}");

        set_store(&mut cluster);
        assert_eq!(due_copies(&mut cluster), (true, true), "{mount}");
        plan_backup(&cluster.state, &wanted("")).unwrap();
    }
}

#[test]
fn keys_turn_the_copies_off() {
    for (settings, expected) in [
        ("backup: off\n", (false, false)),
        ("standby: off\n", (false, true)),
        ("backup: off\nstandby: 1m\n", (true, false)),
        ("volumes: {db: {backup: off}}\n", (false, false)),
        (
            "standby: 1m\nvolumes: {db: {standby: off}}\n",
            (false, true),
        ),
        (
            "backup: off\nvolumes: {db: {backup: '* * * * *'}}\n",
            (true, true),
        ),
    ] {
        let (mut cluster, _) = with_store(settings, COMPOSE);
        assert_eq!(due_copies(&mut cluster), expected, "{settings}");
    }
}

#[test]
fn one_line_sets_promote_after_for_all_volumes() {
    let (cluster, node) = with_store("promote_after: 1m\n", COMPOSE);

    let work = due(&cluster.state, &node, cluster.now).remove(0).work;
    assert!(
        matches!(work, CopyWork::Replicate { promote_after: Some(it), .. } if it.as_secs() == 60)
    );
    assert_eq!(
        status(&cluster.state, None).volumes[0].standby_seconds,
        Some(300)
    );
}

#[test]
fn data_with_one_copy_is_reported_unless_backup_is_off() {
    let mut cluster = on_one_node("", COMPOSE);
    let conditions = verdict(&cluster.state, &cluster.state.deployments["shop"]).conditions;
    assert_eq!(
        conditions[0].message,
        "shop has only one copy of db, because there is no store"
    );

    set_store(&mut cluster);
    assert_eq!(notices(&cluster), "");
    assert_eq!(notices(&on_one_node("backup: off\n", COMPOSE)), "");

    let on_host = running("", &COMPOSE.replace("db:/db", "/srv/db:/db"));
    assert!(notices(&on_host).contains("shop/db:/db has only one copy"));
}

#[test]
fn migration_waits_for_a_snapshot_if_there_is_a_store() {
    let migrating = COMPOSE.replace("image: db", "image: db, pre_start: [{command: [migrate]}]");

    for (settings, has_store, expected) in [
        ("", true, true),
        ("", false, false),
        ("backup: {on_update: false}\n", true, false),
    ] {
        let mut cluster = running(settings, COMPOSE);
        if has_store {
            set_store(&mut cluster);
        }

        apply(&mut cluster, settings, &migrating).unwrap();
        assert_eq!(
            status(&cluster.state, None).volumes[0].is_requested,
            expected,
            "{settings}"
        );
    }
}

#[test]
fn replicas_share_a_volume_unless_they_cannot() {
    assert_eq!(nodes(&running("", UPLOADS), &["web"]).len(), 1);

    let apart = "image: web, deploy: {placement: {max_replicas_per_node: 1}}";
    for keys in ["image: postgres", apart] {
        let compose = UPLOADS.replace("image: web", keys);
        let message = refusal(&Cluster::of(3), &command("", &compose));
        assert!(message.contains("`volumes: per-node`"), "{message}");

        let per_node = running("services: [{name: web, volumes: per-node}]\n", &compose);
        assert_eq!(nodes(&per_node, &["web"]).len(), 3);
    }
}

#[test]
fn files_without_the_key_keep_the_scope_of_a_volume() {
    let mut cluster = running("services: [{name: web, volumes: per-node}]\n", UPLOADS);
    let resolved = Project::default().resolve(JACO, &UPLOADS.replace("image: web", "image: new"));
    let (mut bundle, mut spec) = (resolved.bundle.unwrap(), resolved.spec.unwrap());

    arrange(&cluster.state, &mut bundle, &mut spec).unwrap();
    cluster.must(Command::Apply {
        bundle: bundle.into(),
        spec: spec.into(),
        origin: jaco_core::cluster::command::ApplyOrigin::Files,
    });
    converge(&mut cluster, |_| {});
    assert_eq!(nodes(&cluster, &["web"]).len(), 3);
}

#[test]
fn second_node_is_enough_for_a_standby_copy() {
    for (nodes, has_copy) in [(1, false), (2, true)] {
        let mut cluster = Cluster::of(nodes);
        apply(&mut cluster, "", COMPOSE).unwrap();
        converge(&mut cluster, |_| {});

        assert_eq!(due_copies(&mut cluster).0, has_copy);
    }
}
