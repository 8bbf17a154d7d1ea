//! Tests of `backup` and `volumes` in `jaco.yaml`, and of the backups that they cause.

use std::collections::BTreeMap;
use std::time::Duration;

use jaco_core::cluster::Command;
use jaco_core::cluster::backup::destination::Destination;
use jaco_core::cluster::volume_copies::{CopyEvent, CopyStep, SnapshotStore, VolumeSnapshot};
use jaco_core::id::{DeploymentName, NodeName};
use jaco_core::placement::volume_group::VolumeGroup;
use jaco_core::volumes::tasks::{CopyTask, CopyWork, due};
use jaco_testkit::builders::Cluster;

use crate::support::{Project, copies};

const COMPOSE: &str = "services:
  db: {image: db, volumes: ['db:/db', 'wal:/wal']}
  tool: {image: tool, volumes: ['wal:/wal']}
  web: {image: web, volumes: ['cache:/cache', 'nfs:/nfs'], deploy: {replicas: 2}}
volumes: {db: {}, wal: {}, cache: {}, nfs: {driver_opts: {type: nfs}}}
";
const HOUR: Duration = Duration::from_secs(3_600);

#[test]
fn invalid_policies_are_rejected_with_a_reason() {
    for (keys, reason) in [
        ("backup: nightly", "five fields"),
        (
            "backup: {schedule: '0 3 * * *', before: sync}",
            "move it below volumes",
        ),
        (
            "volumes: {dbs: {standby: 5m}}",
            "the volumes are: cache, db, nfs, wal",
        ),
        ("volumes: {db: {standby: 1s}}", "between 5 s and a year"),
        (
            "volumes: {db: {standby: off, promote_after: 1m}}",
            "needs a standby copy",
        ),
        ("volumes: {db: {stanby: 5m}}", "did you mean \"standby\""),
        ("volumes: {nfs: {standby: 5m}}", "has a driver"),
        (
            "services: [{name: web, volumes: per-node}]\nvolumes: {cache: {standby: 5m}}",
            "single replica",
        ),
        (
            "volumes: {wal: {backup: {schedule: '0 3 * * *', check: ls}}}",
            "one of: db, tool",
        ),
        (
            "volumes: {db: {backup: {schedule: '0 3 * * *', service: web}}}",
            "does not mount",
        ),
        (
            "volumes: {db: {backup: {schedule: '0 3 * * *', keep: 0}}}",
            "from 1 to 1000",
        ),
    ] {
        let refused = Project::default().refused(&format!("deployment: shop\n{keys}\n"), COMPOSE);
        assert!(refused.contains(reason), "{keys}: {refused}");
    }
}

#[test]
fn volumes_inherit_the_backups_of_their_deployment() {
    let jaco = "deployment: shop\nbackup: {schedule: '0 3 * * *', keep: 5}\n\
        volumes: {cache: {backup: off}, db: {backup: {before: [sync]}, pause: off, standby: 1m}}\n";
    let spec = Project::default().spec(jaco, COMPOSE);
    let keep = |key: &str| Some(spec.policy(key)?.backup.as_ref()?.keep);
    assert_eq!(
        ["db", "wal", "cache", "nfs"].map(keep),
        [Some(5), Some(5), None, None]
    );
    assert_eq!(spec.policies["db"].pause, None);
    let groups = VolumeGroup::all(&spec);
    let groups: Vec<Vec<_>> = groups
        .iter()
        .map(|it| it.volumes.keys().collect())
        .collect();
    assert_eq!(groups, [vec![&"db", &"wal"], vec![&"cache"]]);
}

fn hourly() -> (Cluster, NodeName) {
    let mut cluster = Cluster::of(2);
    let compose = "services: {db: {image: db, volumes: ['db:/db']}}\nvolumes: {db: {}}\n";
    let jaco = "deployment: shop\nstandby: off\nbackup: {schedule: '0 * * * *', test_every: 3h}\n";
    cluster
        .deploy(Project::default().spec(jaco, compose))
        .unwrap();
    cluster.must(Command::VolumeCopies(CopyStep::SetStore(SnapshotStore {
        destination: Destination::Directory("/backups".to_owned()),
        password_sealed: String::new(),
    })));
    cluster.settle();
    let node = cluster.state.replicas().next().unwrap().node.clone();
    (cluster, node)
}

/// Carries out the tasks of a node successfully, and returns a letter for each.
fn work(cluster: &mut Cluster, node: &NodeName) -> String {
    let mut done = String::new();
    while let Some(CopyTask { work, .. }) = due(&cluster.state, node, cluster.now).pop() {
        let volume = "jaco_shop_db".to_owned();
        let (letter, event) = match work {
            CopyWork::Backup(_) => {
                let snapshot = VolumeSnapshot {
                    id: cluster.now.to_string(),
                    at: cluster.now,
                    ..VolumeSnapshot::default()
                };
                let (snapshots, index) =
                    (BTreeMap::from([(volume, snapshot)]), cluster.state.index);
                ('B', CopyEvent::BackedUp { snapshots, index })
            }
            CopyWork::Test { snapshot, .. } => ('T', CopyEvent::Tested { volume, snapshot }),
            CopyWork::Report(event) => ('!', event),
            other => panic!("{other:?}"),
        };
        done.push(letter);
        let (node, deployment) = (node.clone(), DeploymentName::new("shop"));
        cluster.must(Command::VolumeCopies(CopyStep::Report {
            node,
            deployment,
            event,
        }));
    }
    done
}

#[test]
fn backups_and_tests_follow_their_schedules() {
    let (mut cluster, node) = hourly();
    let mut hours = Vec::new();
    for _ in 0..6 {
        hours.push(work(&mut cluster, &node));
        cluster.now = cluster.now + HOUR;
    }
    assert_eq!(hours, ["", "BT", "B", "B", "BT", "B"]);
}

#[test]
fn lost_volume_is_neither_used_nor_backed_up() {
    let (mut cluster, node) = hourly();
    cluster.now = cluster.now + HOUR;
    assert_eq!(work(&mut cluster, &node), "BT");
    cluster.must(Command::NodeRemove {
        node,
        force: true,
        is_compromised: false,
    });
    cluster.settle();
    cluster.now = cluster.now + HOUR;

    assert_eq!(cluster.state.replicas().count(), 0);
    for node in cluster.state.nodes.clone().keys() {
        assert_eq!(work(&mut cluster, node), "");
    }
}

#[test]
fn standby_interval_may_be_a_year() {
    let (cluster, _) = copies::with_store("volumes: {db: {standby: 8784h}}", copies::COMPOSE);

    let interval = cluster.state.deployments["shop"].spec().policies["db"].standby;
    assert_eq!(interval.unwrap().as_secs(), 366 * 86_400);
}

#[test]
fn implied_standby_copy_pauses_for_at_most_a_second() {
    let limits = [
        ("", 1),
        ("standby: 5m", 60),
        ("volumes: {db: {pause: 10s}}", 10),
    ];
    for (settings, seconds) in limits {
        let cluster = crate::support::shop::running(settings, crate::support::copies::COMPOSE);
        let node = crate::support::shop::only(&cluster, "db").node;

        let work = due(&cluster.state, &node, cluster.now).remove(0).work;
        let CopyWork::Replicate { pause, .. } = work else {
            panic!("{work:?}");
        };
        assert_eq!(pause, Some(Duration::from_secs(seconds)), "{settings}");
    }
}
