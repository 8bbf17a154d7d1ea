//! A PostgreSQL with `standby: sync` gets a standby, which takes over only while it is synchronous.

use jaco_core::cluster::deployment::{Cause, Phase, Replica, ReplicaState};
use jaco_core::cluster::node::NodeCondition;
use jaco_core::cluster::sync_pair::{
    LogPosition, StandbyData, StandbyLogin, SyncEvent, SyncPair, SyncPhase,
};
use jaco_core::cluster::volume_copies::{CopyEvent, CopyFinding};
use jaco_core::cluster::volumes::{InstanceState, VolumeId};
use jaco_core::cluster::{Command, invariants};
use jaco_core::health::doctor::diagnose;
use jaco_core::id::NodeName;
use jaco_core::network::forwarding::forwards;
use jaco_core::node::containers::{desired, postgres, restarts};
use jaco_core::ports::consensus::ConsensusStatus;
use jaco_core::volumes::standby::owned_leases;
use jaco_core::volumes::transfers::{plan_move, plan_promotion};
use jaco_core::volumes::view::volume_copies::after_loss;
use jaco_core::volumes::{Wanted, overdue_pair};
use jaco_testkit::builders::{Cluster, capacity, seen};

use crate::support::copies::{VOLUME, find, report, transfer, volume, wait, wanted};
use crate::support::shop::{
    apply, command, lose, observe, only, refusal, replicas, restart, running, scale,
};
use crate::support::{Project, lines};

pub(super) const SYNC: &str = "backup: off\nvolumes: {db: {standby: sync}}\n";
pub(super) const POSTGRES: &str = "
services:
  db:
    image: postgres:17.1
    environment: {POSTGRES_PASSWORD: one}
    volumes: ['db:/var/lib/postgresql/data']
volumes: {db: {}}
";

fn pair(cluster: &Cluster) -> SyncPair {
    cluster.state.sync_pair(&volume()).unwrap().clone()
}

fn standby(cluster: &Cluster) -> Replica {
    Replica::clone(&pair(cluster).replica.unwrap())
}

fn instance(cluster: &Cluster, node: &NodeName) -> Option<InstanceState> {
    cluster.state.instance(&"shop".into(), VOLUME, node)
}

/// Reports an event of the current attempt, and returns true if it is accepted.
fn tell(cluster: &mut Cluster, node: &NodeName, event: SyncEvent) -> bool {
    let event = CopyEvent::Sync {
        volume: VOLUME.to_owned(),
        attempt: pair(cluster).attempt,
        event,
    };
    report(cluster, node, event).is_ok()
}

/// Takes an attempt from its start to a synchronous standby, which it returns.
fn synchronize(cluster: &mut Cluster) -> Replica {
    let node = only(cluster, "db").node;
    assert!(tell(
        cluster,
        &node,
        SyncEvent::Prepared(StandbyLogin::default())
    ));
    observe(cluster, &standby(cluster), ReplicaState::Running);

    assert!(tell(cluster, &node, SyncEvent::CaughtUp));
    assert!(tell(cluster, &node, SyncEvent::Confirmed));
    standby(cluster)
}

/// Returns a cluster with a synchronous pair, its primary and its standby.
fn paired() -> (Cluster, Replica, Replica) {
    let mut cluster = running(SYNC, POSTGRES);
    let standby = synchronize(&mut cluster);
    let primary = only(&cluster, "db");

    (cluster, primary, standby)
}

/// Completes the switchover that is due.
fn switch_over(cluster: &mut Cluster) {
    let (primary, standby) = (only(cluster, "db"), standby(cluster));

    assert!(tell(cluster, &primary.node, SyncEvent::Checkpointed));
    assert!(matches!(only(cluster, "db").phase, Phase::Draining { .. }));
    assert!(tell(cluster, &standby.node, SyncEvent::Promoted));
    assert_eq!(only(cluster, "db").id, standby.id);
}

fn promote(cluster: &mut Cluster) {
    let step = plan_promotion(&cluster.state, &wanted("db")).unwrap();
    cluster.must(Command::VolumeCopies(step));
    cluster.schedule();
}

fn advance(cluster: &mut Cluster, seconds: u64) {
    for _ in 0..seconds {
        cluster.obey();
        cluster.schedule();
        wait(cluster, 1);
    }
}

fn exit(cluster: &mut Cluster, replica: &Replica, code: &str) {
    let mut exited = seen(replica, ReplicaState::Failed);
    exited.observation.cause = Some(Cause {
        code: None,
        message: String::new(),
        details: [("exit_code".to_owned(), code.to_owned())].into(),
        kind: None,
    });
    cluster.must(Command::Observe {
        node: replica.node.clone(),
        observations: vec![exited],
    });
}

fn findings(cluster: &Cluster) -> String {
    format!(
        "{:?}",
        diagnose(&cluster.state, &ConsensusStatus::default(), None).findings
    )
}

#[test]
fn published_port_holds_connections_during_a_takeover() {
    let compose = POSTGRES.replace("    volumes:", "    ports: ['5432:5432']\n    volumes:");
    let mut cluster = running(SYNC, &compose);
    let (standby, primary) = (synchronize(&mut cluster), only(&cluster, "db"));
    let table = |cluster: &Cluster| jaco_core::ingress::table(&cluster.state, &standby.node);

    lose(&mut cluster, &primary.node);
    let (_, held) = table(&cluster).ports.pop_first().unwrap();
    assert!(held.hold.is_some() && held.upstreams.is_empty());

    assert!(tell(&mut cluster, &standby.node, SyncEvent::Promoted));
    let mut after = table(&cluster);
    let (_, open) = after.ports.pop_first().unwrap();
    assert_eq!((open.hold, &open.upstreams[0].replica), (None, &standby.id));
    assert!(after.former_primaries.contains(&primary.address().unwrap()));
}

#[test]
fn standby_takes_over_under_the_same_address() {
    let (mut cluster, primary, standby) = paired();
    assert!(!findings(&cluster).contains("one copy"));
    assert!(after_loss(&cluster.state, &primary.node, cluster.now)[0].contains("every commit"));
    assert!(!tell(&mut cluster, &standby.node, SyncEvent::Promoted));

    lose(&mut cluster, &primary.node);
    assert!(!tell(
        &mut cluster,
        &primary.node,
        SyncEvent::Failed(String::new())
    ));
    assert!(tell(&mut cluster, &standby.node, SyncEvent::Promoted));

    assert_eq!(only(&cluster, "db").id, standby.id);
    assert_eq!(
        instance(&cluster, &standby.node),
        Some(InstanceState::Ready)
    );
    assert_eq!(
        instance(&cluster, &primary.node),
        Some(InstanceState::Standby)
    );
    assert!(
        cluster
            .state
            .former_primaries()
            .contains(&primary.address().unwrap())
    );
    let [forward] = &forwards(&cluster.state, &standby.node)[..] else {
        panic!("one address is forwarded");
    };
    assert_eq!(
        (Some(forward.address), forward.target),
        (primary.address(), standby.address())
    );
    assert!(findings(&cluster).contains("has one copy, and cannot fail over"));
}

#[test]
fn connections_to_a_stopped_primary_are_reset() {
    let (mut cluster, primary, _) = paired();
    assert!(cluster.state.former_primaries().is_empty());

    cluster.must(scale("db", 0));
    cluster.settle();
    let former = cluster.state.former_primaries();
    assert!(former.contains(&primary.address().unwrap()));
}

#[test]
fn no_client_reaches_a_standby() {
    let (cluster, primary, standby) = paired();

    let [forward] = &forwards(&cluster.state, &standby.node)[..] else {
        panic!("one address is forwarded");
    };
    assert_eq!(
        (Some(forward.address), forward.target),
        (standby.address(), primary.address())
    );
}

#[test]
fn former_primary_is_fenced_and_then_rewound() {
    let (mut cluster, primary, standby) = paired();
    assert!(!owned_leases(&cluster.state, &primary.node)[&volume()].is_zero());

    lose(&mut cluster, &primary.node);
    tell(&mut cluster, &standby.node, SyncEvent::Promoted);
    assert!(owned_leases(&cluster.state, &primary.node)[&volume()].is_zero());

    let (node, condition) = (primary.node.clone(), NodeCondition::Reachable);
    cluster.must(Command::NodeCondition { node, condition });
    cluster.report(primary.node.as_str(), capacity());
    assert_eq!(pair(&cluster).standby.unwrap().data, StandbyData::Diverged);
    assert_eq!(synchronize(&mut cluster).node, primary.node);
}

#[test]
fn standby_that_was_given_up_takes_over_only_by_command() {
    let (mut cluster, primary, standby) = paired();
    assert!(tell(
        &mut cluster,
        &primary.node,
        SyncEvent::Failed("slow".to_owned())
    ));

    lose(&mut cluster, &primary.node);
    assert!(!tell(&mut cluster, &standby.node, SyncEvent::Promoted));
    advance(&mut cluster, 5);
    assert_eq!(only(&cluster, "db").node, primary.node);

    promote(&mut cluster);
    assert_eq!(only(&cluster, "db").node, standby.node);
    assert_eq!(
        instance(&cluster, &primary.node),
        Some(InstanceState::SetAside)
    );
}

#[test]
fn incomplete_copy_is_never_promoted() {
    let mut cluster = running(SYNC, POSTGRES);
    let node = only(&cluster, "db").node;
    tell(
        &mut cluster,
        &node,
        SyncEvent::Prepared(StandbyLogin::default()),
    );
    let standby = standby(&cluster);
    observe(&mut cluster, &standby, ReplicaState::Running);

    lose(&mut cluster, &node);
    assert!(!tell(&mut cluster, &standby.node, SyncEvent::Promoted));
    assert!(plan_promotion(&cluster.state, &wanted("db")).is_err());
}

#[test]
fn crashed_primary_does_not_start_during_a_takeover() {
    let (mut cluster, primary, _) = paired();
    let may_start = |cluster: &Cluster| {
        restarts::is_ready(&desired(&cluster.state, &primary.node)[&primary.id])
    };

    observe(&mut cluster, &primary, ReplicaState::Failed);
    cluster.schedule();
    assert_eq!(pair(&cluster).phase, SyncPhase::FailingOver);
    assert!(!may_start(&cluster));

    wait(&mut cluster, 61);
    assert!(overdue_pair(&cluster.state, cluster.now).is_some());
    tell(&mut cluster, &primary.node, SyncEvent::Overdue);
    assert!(may_start(&cluster) && !pair(&cluster).is_synchronous());
}

#[test]
fn standby_that_has_restarted_takes_over_only_by_command() {
    let (mut cluster, primary, standby) = paired();

    observe(&mut cluster, &standby, ReplicaState::Failed);
    lose(&mut cluster, &primary.node);
    advance(&mut cluster, 5);
    assert_eq!(only(&cluster, "db").node, primary.node);

    promote(&mut cluster);
    assert_eq!(only(&cluster, "db").node, standby.node);
    assert_eq!(
        instance(&cluster, &primary.node),
        Some(InstanceState::SetAside)
    );
}

/// Returns a pair whose standby has found that the primary runs on an old disk.
fn with_outdated_primary() -> (Cluster, Replica, Replica) {
    let (mut cluster, primary, _) = paired();
    tell(
        &mut cluster,
        &primary.node,
        SyncEvent::Failed(String::new()),
    );
    wait(&mut cluster, 5);
    tell(&mut cluster, &primary.node, SyncEvent::Overdue);
    assert!(tell(
        &mut cluster,
        &primary.node,
        SyncEvent::Prepared(StandbyLogin::default())
    ));

    let standby = standby(&cluster);
    exit(&mut cluster, &standby, "78");

    advance(&mut cluster, 5);
    assert!(replicas(&cluster, "db").is_empty());
    assert!(findings(&cluster).contains("jaco volume promote"));
    (cluster, primary, standby)
}

#[test]
fn primary_with_an_old_disk_overwrites_nothing() {
    let (mut cluster, primary, standby) = with_outdated_primary();
    promote(&mut cluster);
    assert_eq!(only(&cluster, "db").node, standby.node);
    assert_eq!(
        instance(&cluster, &primary.node),
        Some(InstanceState::SetAside)
    );

    let (mut cluster, primary, standby) = with_outdated_primary();
    let id = VolumeId::new(&"shop".into(), VOLUME, &primary.node);
    cluster.must(Command::AdoptVolume(id));
    cluster.schedule();
    assert_eq!(only(&cluster, "db").node, primary.node);
    assert_eq!(
        instance(&cluster, &standby.node),
        Some(InstanceState::SetAside)
    );
}

#[test]
fn server_does_not_start_on_data_that_lacks_commits() {
    let (mut cluster, primary, standby) = paired();
    let required = |cluster: &Cluster| {
        let server = only(cluster, "db");
        postgres::required_position(&desired(&cluster.state, &server.node)[&server.id])
    };
    let position = LogPosition {
        system: 7,
        offset: 900,
    };
    assert!(tell(
        &mut cluster,
        &primary.node,
        SyncEvent::Reached(position)
    ));

    cluster.must(scale("db", 0));
    advance(&mut cluster, 5);
    cluster.must(scale("db", 1));
    cluster.schedule();
    assert_eq!(required(&cluster), Some(position));

    let server = only(&cluster, "db");
    exit(&mut cluster, &server, "78");
    advance(&mut cluster, 5);
    assert!(replicas(&cluster, "db").is_empty());
    assert!(findings(&cluster).contains("jaco volume promote"));

    let mut adopting = cluster.clone();
    let id = VolumeId::new(&"shop".into(), VOLUME, &primary.node);
    adopting.must(Command::AdoptVolume(id));
    adopting.schedule();
    assert_eq!(required(&adopting), None);

    promote(&mut cluster);
    assert_eq!(only(&cluster, "db").node, standby.node);
    assert_eq!(required(&cluster).unwrap().offset, 0);
}

#[test]
fn primary_stays_if_the_standby_rejects_new_settings() {
    let (mut cluster, primary, _) = paired();
    advance(&mut cluster, 30);
    let mistyped = POSTGRES.replace("    image", "    command: -c shared_bufers=1GB\n    image");
    apply(&mut cluster, SYNC, &mistyped).unwrap();
    advance(&mut cluster, 3);

    let prepared = SyncEvent::Prepared(StandbyLogin::default());
    assert!(tell(&mut cluster, &primary.node, prepared));
    let rejecting = standby(&cluster);
    exit(&mut cluster, &rejecting, "64");
    advance(&mut cluster, 30);

    assert_eq!(only(&cluster, "db").id, primary.id);
    let deployment = &cluster.state.deployments["shop"];
    assert_eq!(
        deployment.spec().services["db"].spec_hash,
        primary.spec_hash
    );
    assert_eq!(pair(&cluster).standby.unwrap().data, StandbyData::Behind);
}

#[test]
fn no_takeover_is_predicted_for_a_standby_that_is_down() {
    let (mut cluster, primary, standby) = paired();
    lose(&mut cluster, &standby.node);

    let fate = after_loss(&cluster.state, &primary.node, cluster.now).remove(0);
    assert!(fate.contains("jaco volume promote"), "{fate}");
}

#[test]
fn healthy_standby_takes_over_from_an_unhealthy_primary() {
    let (mut cluster, primary, standby) = paired();

    observe(&mut cluster, &standby, ReplicaState::Degraded);
    observe(&mut cluster, &primary, ReplicaState::Degraded);
    assert_eq!(pair(&cluster).phase, SyncPhase::Synchronous);

    observe(&mut cluster, &standby, ReplicaState::Running);
    assert!(tell(&mut cluster, &standby.node, SyncEvent::Promoted));
}

#[test]
fn standby_takes_over_from_a_missing_volume() {
    let (mut cluster, primary, standby) = paired();

    find(&mut cluster, &primary.node, &CopyFinding::VolumeMissing);
    assert!(tell(&mut cluster, &standby.node, SyncEvent::Promoted));
    assert_eq!(cluster.state.loss(&"shop".into(), VOLUME), None);
}

#[test]
fn lost_standby_is_replaced_after_a_minute() {
    let (mut cluster, primary, standby) = paired();
    lose(&mut cluster, &standby.node);
    assert!(pair(&cluster).is_awaited());

    tell(
        &mut cluster,
        &primary.node,
        SyncEvent::Failed("down".to_owned()),
    );
    advance(&mut cluster, 30);
    assert_eq!(pair(&cluster).phase, SyncPhase::Resting);

    advance(&mut cluster, 35);
    assert_ne!(synchronize(&mut cluster).node, standby.node);
    assert_eq!(
        instance(&cluster, &standby.node),
        Some(InstanceState::Moved)
    );
}

#[test]
fn update_and_restart_replace_the_standby_first() {
    for change in [
        command(SYNC, &POSTGRES.replace("17.1", "17.2")),
        restart("db"),
    ] {
        let (mut cluster, primary, old) = paired();
        wait(&mut cluster, 1);
        cluster.must(change);
        advance(&mut cluster, 3);
        assert!(only(&cluster, "db").is_serving() && only(&cluster, "db").id == primary.id);

        assert_ne!(synchronize(&mut cluster).id, old.id);
        switch_over(&mut cluster);
        advance(&mut cluster, 30);
        assert_eq!(only(&cluster, "db").node, old.node);
        assert!(!cluster.state.deployments["shop"].rollouts["db"].is_moving());
        assert_eq!(
            synchronize(&mut cluster).spec_hash,
            only(&cluster, "db").spec_hash
        );
    }
}

#[test]
fn update_stops_the_primary_if_its_standby_fails() {
    let (mut cluster, primary, _) = paired();
    apply(&mut cluster, SYNC, &POSTGRES.replace("17.1", "17.2")).unwrap();
    advance(&mut cluster, 3);

    tell(
        &mut cluster,
        &primary.node,
        SyncEvent::Prepared(StandbyLogin::default()),
    );
    let failed = standby(&cluster);
    observe(&mut cluster, &failed, ReplicaState::Failed);
    advance(&mut cluster, 30);

    let new = only(&cluster, "db");
    assert_eq!((new.node, new.spec_hash), (primary.node, failed.spec_hash));
}

#[test]
fn new_password_is_applied_in_place() {
    let (mut cluster, primary, _) = paired();
    apply(&mut cluster, SYNC, &POSTGRES.replace("one", "two")).unwrap();
    advance(&mut cluster, 30);

    let new = only(&cluster, "db");
    assert!(new.node == primary.node && new.id != primary.id);
    assert_eq!(pair(&cluster).standby.unwrap().data, StandbyData::Behind);
}

#[test]
fn move_builds_a_standby_on_its_target() {
    let (mut cluster, primary, standby) = paired();
    let mut nodes = cluster.state.nodes.keys();
    let third = nodes
        .find(|node| ![&primary.node, &standby.node].contains(node))
        .cloned();

    let step = plan_move(
        &cluster.state,
        &Wanted {
            node: third.clone(),
            ..wanted("db")
        },
    );
    cluster.must(Command::VolumeCopies(step.unwrap()));
    synchronize(&mut cluster);
    switch_over(&mut cluster);

    assert_eq!(Some(only(&cluster, "db").node), third);
    assert_eq!(transfer(&cluster), None);
}

#[test]
fn drain_switches_over_and_moves_the_standby() {
    let (mut cluster, primary, _) = paired();
    cluster.must(Command::NodeDrain {
        node: primary.node.clone(),
        drain: true,
    });

    switch_over(&mut cluster);
    advance(&mut cluster, 1);
    assert_ne!(synchronize(&mut cluster).node, primary.node);
}

#[test]
fn standby_is_removed_only_once_the_primary_is_alone() {
    let (mut cluster, primary, standby) = paired();
    apply(&mut cluster, "backup: off\n", POSTGRES).unwrap();
    assert!(!pair(&cluster).is_awaited());
    assert_eq!(
        instance(&cluster, &standby.node),
        Some(InstanceState::Standby)
    );

    assert!(tell(&mut cluster, &primary.node, SyncEvent::Ended));
    assert_eq!(cluster.state.sync_pair(&volume()), None);
    assert_eq!(
        instance(&cluster, &standby.node),
        Some(InstanceState::Moved)
    );
    assert_eq!(only(&cluster, "db").id, primary.id);
}

#[test]
fn delete_keeps_a_standby_that_is_the_last_copy() {
    let (mut cluster, primary, standby) = paired();
    lose(&mut cluster, &primary.node);
    cluster.must(Command::Delete {
        deployment: "shop".into(),
    });
    advance(&mut cluster, 5);

    assert_eq!(
        instance(&cluster, &standby.node),
        Some(InstanceState::SetAside)
    );
    assert_eq!(invariants::check(&cluster.state), []);
}

#[test]
fn stopped_database_has_no_standby_container() {
    let (mut cluster, _, _) = paired();
    assert!(refusal(&cluster, &scale("db", 2)).contains("single replica"));

    cluster.must(scale("db", 0));
    advance(&mut cluster, 5);
    assert_eq!(pair(&cluster).replica, None);
    assert!(!findings(&cluster).contains("one copy"));
}

#[test]
fn cluster_of_two_reports_why_it_has_no_standby() {
    let mut cluster = Cluster::of(2);
    apply(&mut cluster, SYNC, POSTGRES).unwrap();
    advance(&mut cluster, 5);

    assert_eq!(pair(&cluster).standby, None);
    assert!(findings(&cluster).contains("needs a cluster of 3 nodes"));
}

#[test]
fn service_that_cannot_have_a_standby_is_refused() {
    let refusal = |settings: &str, compose: &str| {
        let settings = format!("deployment: shop\n{settings}");
        lines(&Project::default().resolve(&settings, compose).report)
    };

    for (old, new, reason) in [
        ("17.1", "13", "14 or later"),
        (
            "/var/lib/postgresql/data",
            "/data",
            "the data of a PostgreSQL",
        ),
        ("data']", "data', '/cache']", "also has the volume"),
        (
            "    image",
            "    entrypoint: start\n    image",
            "the entrypoint",
        ),
        (
            "    image",
            "    command: -c fsync=OFF\n    image",
            "fsync=OFF",
        ),
        (
            "    image",
            "    command: --synchronous-commit=local\n    image",
            "synchronous_commit",
        ),
        (
            "    image",
            "    command: -csynchronous_standby_names=*\n    image",
            "standby_names",
        ),
        (
            "    image",
            "    deploy: {replicas: 2}\n    image",
            "single replica",
        ),
        (
            "    image",
            "    network_mode: none\n    image",
            "network_mode",
        ),
        (
            "    image",
            "    post_start: [{command: x}]\n    image",
            "post_start",
        ),
        (
            "{POSTGRES",
            "{POSTGRES_INITDB_WALDIR: /wal, POSTGRES",
            "WALDIR",
        ),
        (
            "services:",
            "services:\n  x: {image: x, volumes: ['db:/db:ro']}",
            "exactly one",
        ),
    ] {
        let message = refusal(SYNC, &POSTGRES.replace(old, new));
        assert!(message.contains(reason), "{new}: {message}");
    }
    assert!(refusal("standby: sync", POSTGRES).contains("move it below volumes"));
    assert!(
        refusal(&SYNC.replace("sync", "sync, promote_after: 1m"), POSTGRES).contains("at once")
    );
}
