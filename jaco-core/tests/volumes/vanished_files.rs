//! No container starts in an empty directory that has taken the place of its data.

use std::time::Duration;

use jaco_core::cluster::Command;
use jaco_core::cluster::volumes::VolumeId;
use jaco_core::volumes::host_disks::{HostDisks, directories};
use jaco_core::volumes::presence::{VolumeLedger, is_mount_point};
use jaco_testkit::builders::Cluster;

use crate::support::copies::{COMPOSE, VOLUME, volume};
use crate::support::shop::{converge, only, running, scale};

const HOUR: Duration = Duration::from_secs(3600);

#[test]
fn only_its_own_service_may_empty_a_volume() {
    let cluster = running("", COMPOSE);
    let (state, db) = (&cluster.state, only(&cluster, "db"));
    let id = VolumeId::new(&db.deployment, VOLUME, &db.node);
    let is_missing = |ledger: &VolumeLedger, emptied_at| {
        let known = ledger.files_known_until(state, &db.node, &volume());
        known.is_some_and(|until| is_mount_point(emptied_at, until))
    };
    let now = cluster.now + HOUR;

    let mut ledger = VolumeLedger::default();
    assert!(!is_missing(&ledger, now - HOUR));

    ledger.record_files(state, &id, now, None);
    assert!(is_missing(&ledger, now - HOUR) && !is_missing(&ledger, now + HOUR));

    ledger.record_files(state, &id, now, Some(&"another".into()));
    assert!(!is_missing(&ledger, now + HOUR));

    ledger.record_files(state, &id, now, Some(&db.id));
    assert!(is_missing(&ledger, now + HOUR));

    ledger.record_start(VOLUME);
    assert!(!is_missing(&ledger, now + HOUR));

    ledger.forget_contents(&volume());
    assert!(!is_missing(&ledger, now - HOUR));
}

fn may_start(cluster: &Cluster, disks: &mut HostDisks, mount_point: &str) -> bool {
    let state = &cluster.state;
    let found = directories(state, &state.deployments["shop"], &only(cluster, "db"));

    assert_eq!(found[0].path, "/srv/disk/db");
    disks.check(&found[0], mount_point).is_ok()
}

#[test]
fn path_of_the_host_waits_for_its_disk() {
    let device = "db: {driver_opts: {type: none, o: bind, device: /srv/disk/db}}";

    for compose in [
        COMPOSE.replace("db:/db", "/srv/disk/db:/db"),
        COMPOSE.replace("db: {}", device),
    ] {
        let cluster = running("", &compose);
        let mut disks = HostDisks::default();

        for (mount_point, is_accepted) in [
            ("/", true),
            ("/srv/disk", true),
            ("/", false),
            ("/srv", false),
            ("/srv/disk", true),
        ] {
            assert_eq!(may_start(&cluster, &mut disks, mount_point), is_accepted);
        }
    }
}

#[test]
fn forgotten_path_may_be_on_another_disk() {
    let mut cluster = running("", &COMPOSE.replace("db:/db", "/srv/disk/db:/db"));
    let mut disks = HostDisks::default();
    assert!(may_start(&cluster, &mut disks, "/srv/disk"));

    cluster.must(scale("db", 0));
    converge(&mut cluster, |_| {});
    cluster.must(Command::ForgetHostData(
        "shop".into(),
        "/srv/disk/db".to_owned(),
    ));
    cluster.must(scale("db", 1));
    cluster.schedule();

    assert!(may_start(&cluster, &mut disks, "/"));
}
