//! Tests how long a rollout watches a new version, and the health checks that it runs early.

use std::collections::BTreeSet;
use std::time::Duration;

use jaco_core::cluster::Command;
use jaco_core::cluster::deployment::{Deployment, Phase, ReplicaState};
use jaco_core::cluster::rollout::RolloutStatus;
use jaco_core::id::NodeName;
use jaco_core::manifest::spec::{
    Healthcheck, NetworkMode, Protocol, PublishedPort, ServiceSpec, UpdateOrder,
};
use jaco_core::node::containers::early_check::{
    EarlyCheck, exposed_probes, is_due, needs_exposed_ports,
};
use jaco_core::node::containers::readiness::{PROBES_IN_A_ROW, assess};
use jaco_core::node::containers::report::{self, LocalReportInputs};
use jaco_core::node::containers::{self, DesiredReplica};
use jaco_core::ports::container_runtime::{ContainerStatus, HealthStatus, ObservedContainer};
use jaco_core::time::Timestamp;
use jaco_testkit::builders::{Cluster, data_mount, deployment, seen, service};
use proptest::prelude::*;

/// Milliseconds per step of the simulation.
const TICK: u64 = 50;

fn of(cluster: &Cluster) -> &Deployment {
    &cluster.state.deployments["d"]
}

fn checked(spec: &mut ServiceSpec) {
    spec.container.healthcheck = Some(Healthcheck::Test {
        test: vec!["CMD".to_owned(), "true".to_owned()],
        interval: None,
        timeout: None,
        start_period: None,
        retries: None,
    });
}

/// Returns a cluster in which the update from version `a` to `b` has just been applied.
fn updating(nodes: usize, replicas: u32, adjust: impl Fn(&mut ServiceSpec)) -> Cluster {
    let mut cluster = Cluster::of(nodes);
    for hash in ["a", "b"] {
        cluster.settle();
        cluster.now.0 += 60_000;
        let mut spec = service(replicas, hash);
        adjust(&mut spec);
        cluster.deploy(deployment("d", [("web", spec)])).unwrap();
    }
    cluster
}

/// Returns a cluster that is updating a service with a volume, which may be new in this update.
fn with_volume(was_used: bool) -> Cluster {
    let mut cluster = Cluster::of(1);
    for (hash, has_volume) in [("a", was_used), ("b", true)] {
        cluster.settle();
        cluster.now.0 += 60_000;

        let mut web = service(1, hash);
        web.container.mounts.extend(has_volume.then(data_mount));
        let mut spec = deployment("d", [("web", web)]);
        let volume = jaco_core::manifest::spec::VolumeSpec::of("d", "data");
        spec.volumes.insert("data".to_owned(), volume);
        cluster.deploy(spec).unwrap();
    }
    cluster
}

#[test]
fn replica_on_a_used_volume_is_checked_at_once() {
    let mut cluster = with_volume(true);
    let (wanted, container) = new_replica(&mut cluster);

    assert!(is_due(&wanted, &container, None, cluster.now));
    assert!(needs_exposed_ports(&wanted));
}

/// The course of a rollout, in milliseconds since its start.
struct Course {
    first_retired: Option<u64>,
    ended: u64,
    status: RolloutStatus,
}

/// Runs a rollout to its end. Replicas of `b` exit `lifetime` milliseconds after their placement.
fn run(cluster: &mut Cluster, lifetime: u64) -> Course {
    let (began, old) = (cluster.now.0, of(cluster).replicas.clone());
    let mut first_retired = None;
    for _ in 0..10_000 {
        cluster.schedule();
        let (deployment, elapsed) = (of(cluster).clone(), cluster.now.0 - began);
        let stays = |id| (deployment.replicas.get(id)).is_some_and(|it| it.phase == Phase::Active);
        if !old.keys().all(stays) {
            first_retired.get_or_insert(elapsed);
        }
        let rollout = &deployment.rollouts["web"];
        if !rollout.is_moving() {
            return Course {
                first_retired,
                ended: elapsed,
                status: rollout.status,
            };
        }
        cluster.obey();
        for replica in deployment.replicas.values() {
            let age = cluster.now.0 - replica.placed_at.0;
            let runs = replica.phase != Phase::Stopping;
            if replica.spec_hash.as_str() == "b" && runs && age >= lifetime {
                cluster.must(Command::Observe {
                    node: replica.node.clone(),
                    observations: vec![seen(replica, ReplicaState::Failed)],
                });
            }
        }
        cluster.now.0 += TICK;
    }
    panic!("the rollout did not end");
}

#[test]
fn checked_replicas_replace_old_ones_at_once_and_monitor_runs_once() {
    let course = run(&mut updating(3, 3, checked), u64::MAX);
    assert!(course.first_retired < Some(500));
    assert!((5_000..5_500).contains(&course.ended), "{}", course.ended);
    assert_eq!(course.status, RolloutStatus::Completed);
}

#[test]
fn without_a_health_check_only_the_first_step_waits() {
    let course = run(&mut updating(3, 3, |_| {}), u64::MAX);
    assert!(course.first_retired >= Some(5_000));
    assert!(course.ended < 6_500, "{}", course.ended);
}

#[test]
fn every_step_waits_where_it_matters() {
    type Adjust = fn(&mut ServiceSpec);
    let cases: [(Adjust, u64); 4] = [
        (|it| it.update.monitor = Duration::from_secs(6), 18_000),
        (|it| it.update.order = Some(UpdateOrder::StopFirst), 15_000),
        (|it| it.container.mounts.push(data_mount()), 15_000),
        (|it| it.update.parallelism = 3, 5_000),
    ];
    for (adjust, at_least) in cases {
        let mut cluster = updating(3, 3, |spec| {
            checked(spec);
            adjust(spec);
        });
        let course = run(&mut cluster, u64::MAX);
        assert!(course.ended >= at_least, "{} ms", course.ended);
    }
    let single = run(&mut updating(3, 1, checked), u64::MAX);
    assert!(single.first_retired >= Some(5_000));
}

#[test]
fn planner_wakes_to_complete_a_rollout() {
    let mut cluster = updating(3, 3, checked);
    let began = cluster.now;
    cluster.settle();
    assert_eq!(
        of(&cluster).rollouts["web"].status,
        RolloutStatus::Completed
    );
    assert_eq!(cluster.now.since(began), Duration::from_secs(5));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn version_that_fails_within_monitor_is_rolled_back(
        replicas in 1..5u32,
        is_checked in any::<bool>(),
        lifetime in 0..4_900u64,
    ) {
        let mut cluster = updating(3, replicas, |spec| if is_checked { checked(spec) });
        let course = run(&mut cluster, lifetime);
        prop_assert_eq!(course.status, RolloutStatus::RolledBack);
        let left = of(&cluster).replicas.values().filter(|it| it.is_serving());
        let left: Vec<&str> = left.map(|it| it.spec_hash.as_str()).collect();
        prop_assert_eq!(left, vec!["a"; replicas as usize]);
        prop_assert!(is_checked && replicas > 1 || course.first_retired.is_none());
    }
}

/// Places a replica of `b` on the only node, and returns it with a container that has just started.
fn new_replica(cluster: &mut Cluster) -> (DesiredReplica, ObservedContainer) {
    for _ in 0..10 {
        cluster.schedule();
        let mut desired = containers::desired(&cluster.state, &NodeName::new("n1")).into_values();
        let Some(wanted) = desired.find(|it| it.replica.spec_hash.as_str() == "b") else {
            cluster.obey();
            continue;
        };
        let container = ObservedContainer {
            id: "new".to_owned(),
            replica: wanted.replica.id.clone(),
            spec_hash: "b".to_owned(),
            generation: wanted.replica.generation,
            status: ContainerStatus::Running,
            health: Some(HealthStatus::Starting),
            started_at: Some(cluster.now),
            finished_at: None,
            exit_code: 0,
            oom_killed: false,
            error: String::new(),
        };
        return (wanted, container);
    }
    panic!("no replica was placed");
}

#[test]
fn early_checks_are_repeated_less_and_less_often() {
    let mut cluster = updating(1, 2, checked);
    let (wanted, container) = new_replica(&mut cluster);
    let at = |millis| Timestamp(cluster.now.0 + millis);
    let due = |last, millis| is_due(&wanted, &container, last, at(millis));
    let failed = |millis| Some(EarlyCheck::Failed(at(millis)));
    assert!(due(None, 0));
    assert!(!due(failed(0), 100) && due(failed(0), 200));
    assert!(!due(failed(60_000), 61_900) && due(failed(60_000), 62_000));
    for last in [
        EarlyCheck::InProgress,
        EarlyCheck::Passed,
        EarlyCheck::Abandoned,
    ] {
        assert!(!due(Some(last), 60_000));
    }
}

#[test]
fn first_starts_and_start_intervals_are_left_to_docker() {
    let mut first = Cluster::of(1);
    let mut spec = service(2, "b");
    checked(&mut spec);
    first.deploy(deployment("d", [("web", spec)])).unwrap();
    let database = with_volume(false);
    let chosen = updating(1, 2, |it| {
        it.container.start_interval = Some(Duration::from_secs(1));
    });
    for mut cluster in [first, database, chosen] {
        let (wanted, container) = new_replica(&mut cluster);
        assert!(!is_due(&wanted, &container, None, cluster.now));
    }
}

#[test]
fn passed_early_check_holds_until_docker_disagrees() {
    let mut cluster = updating(1, 2, checked);
    let (_, container) = new_replica(&mut cluster);
    let mut state_after = |container: &ObservedContainer, check: Option<EarlyCheck>| {
        let mut local = LocalReportInputs::default();
        local
            .containers
            .insert(container.replica.clone(), container.clone());
        local
            .early_checks
            .extend(check.map(|it| (container.id.clone(), it)));
        let node = NodeName::new("n1");
        let desired = containers::desired(&cluster.state, &node);
        let mut observations = report::changes(&desired, &local, cluster.now);
        observations.retain(|it| it.replica == container.replica);
        cluster.must(Command::Observe { node, observations });
        of(&cluster).replicas[&container.replica].state()
    };
    let (failed, passed) = (EarlyCheck::Failed(Timestamp(0)), EarlyCheck::Passed);
    assert_eq!(
        state_after(&container, Some(failed)),
        ReplicaState::Starting
    );
    assert_eq!(state_after(&container, Some(passed)), ReplicaState::Running);
    // A restarted daemon has forgotten the check.
    assert_eq!(state_after(&container, None), ReplicaState::Running);
    let unhealthy = ObservedContainer {
        health: Some(HealthStatus::Unhealthy),
        ..container
    };
    assert_eq!(
        state_after(&unhealthy, Some(passed)),
        ReplicaState::Degraded
    );
}

#[test]
fn container_that_was_never_healthy_gets_more_time() {
    let mut cluster = Cluster::of(1);
    let mut spec = service(1, "b");
    checked(&mut spec);
    cluster.deploy(deployment("d", [("web", spec)])).unwrap();
    let (_, mut container) = new_replica(&mut cluster);

    for health in [
        HealthStatus::Starting,
        HealthStatus::Unhealthy,
        HealthStatus::Unhealthy,
    ] {
        container.health = Some(health);
        let mut local = LocalReportInputs::default();
        local
            .containers
            .insert(container.replica.clone(), container.clone());

        let node = NodeName::new("n1");
        let desired = containers::desired(&cluster.state, &node);
        let observations = report::changes(&desired, &local, cluster.now);
        cluster.must(Command::Observe { node, observations });
    }
    let cause = of(&cluster).replicas[&container.replica]
        .observed
        .cause
        .clone();
    assert!(cause.unwrap().message.contains("start_period"));

    let mut restarts_after = |seconds| {
        cluster.now = cluster.now + Duration::from_secs(seconds);
        cluster.schedule();
        of(&cluster).replicas[&container.replica].restarts.total
    };
    assert_eq!([restarts_after(59), restarts_after(1)], [0, 1]);
}

#[test]
fn exposed_ports_are_probed_only_where_nothing_else_shows_readiness() {
    let mut first = Cluster::of(1);
    let spec = deployment("d", [("web", service(2, "b"))]);
    first.deploy(spec).unwrap();
    let on_host = updating(1, 1, |it| {
        it.network_mode = NetworkMode::Host;
        it.networks.clear();
    });
    let published = updating(1, 2, |it| {
        it.ports.push(PublishedPort {
            host: 8080,
            container: 80,
            protocol: Protocol::Tcp,
            proxy_protocol: false,
            is_local: false,
        });
    });
    let database = with_volume(false);
    for mut cluster in [first, on_host, published, database] {
        assert!(!needs_exposed_ports(&new_replica(&mut cluster).0));
    }
    let (wanted, _) = new_replica(&mut updating(1, 2, |_| {}));
    assert!(needs_exposed_ports(&wanted));
}

#[test]
fn replica_runs_once_all_exposed_ports_are_open_or_after_five_seconds() {
    let mut cluster = updating(1, 2, |_| {});
    let (wanted, mut container) = new_replica(&mut cluster);
    container.health = None;
    let state = |exposed: std::ops::Range<u16>, open: u16, millis: u64| {
        let mut probes = exposed_probes(&exposed.collect());
        for _ in 0..PROBES_IN_A_ROW {
            (probes.iter_mut()).for_each(|(port, history)| history.note(*port <= open));
        }
        let (service, now) = (wanted.service().unwrap(), Timestamp(cluster.now.0 + millis));
        let routed = BTreeSet::new();
        let seen = assess(&wanted.replica, service, &container, &routed, &probes, now);
        assert_eq!(seen.cause, None, "closed exposed ports are not reported");
        seen.state
    };
    assert_eq!(state(80..82, 81, 400), ReplicaState::Running);
    for (exposed, open) in [(80..82, 80), (80..80, 80), (80..1080, 1080)] {
        assert_eq!(state(exposed.clone(), open, 4_900), ReplicaState::Starting);
        assert_eq!(state(exposed, open, 5_000), ReplicaState::Running);
    }
}
