//! Tests node reconciliation: diffs converge and keep correct containers, and health rules hold.

use std::collections::{BTreeMap, BTreeSet};

use jaco_core::cluster::Command;
use jaco_core::cluster::addresses::Scope;
use jaco_core::cluster::deployment::{Phase, Replica, ReplicaState};
use jaco_core::cluster::node::NodeCondition;
use jaco_core::error::ErrorCode;
use jaco_core::id::{NodeName, ReplicaId};
use jaco_core::manifest::spec::{
    Condition, Dependency, Healthcheck, NetworkAttachment, NetworkMode, ServiceKind,
};
use jaco_core::network::bridges::{self, ObservedBridge};
use jaco_core::node::containers::readiness::{self, ASSUMED_HEALTHY_AFTER, ProbeHistory, Probes};
use jaco_core::node::containers::report::{self, LocalReportInputs};
use jaco_core::node::containers::{self, ContainerAction, DesiredReplica};
use jaco_core::ports::container_runtime::{ContainerStatus, HealthStatus, ObservedContainer};
use jaco_core::time::Timestamp;
use jaco_testkit::builders::{Cluster, deployment, seen, service};
use proptest::prelude::*;

fn container(replica: &str, hash: &str, generation: u64) -> ObservedContainer {
    ObservedContainer {
        id: format!("{replica}/{hash}/{generation}"),
        replica: ReplicaId::new(replica),
        spec_hash: hash.to_owned(),
        generation,
        status: ContainerStatus::Running,
        health: None,
        started_at: Some(Timestamp(0)),
        finished_at: None,
        exit_code: 0,
        oom_killed: false,
        error: String::new(),
    }
}

fn containers() -> impl Strategy<Value = Vec<ObservedContainer>> {
    use ContainerStatus::{Created, Exited, Removing, Running};
    let status = prop::sample::select(vec![Created, Exited, Removing, Running]);
    let one = (0..8u8, 0..3u8, 0..3u64, status).prop_map(|(number, hash, generation, status)| {
        let hash = ["a", "b", "c"][hash as usize];
        let mut one = container(&format!("d-web-{number}"), hash, generation);
        one.status = status;
        one
    });
    prop::collection::vec(one, 0..12).prop_map(|all| {
        let by_id: BTreeMap<String, _> = all.into_iter().map(|c| (c.id.clone(), c)).collect();
        by_id.into_values().collect()
    })
}

fn only_node() -> NodeName {
    NodeName::new("n1")
}

/// Creates a single-node cluster with `replicas` replicas of `web`, of which every third is
/// stopping.
fn node(replicas: u32) -> Cluster {
    let mut cluster = Cluster::of(1);
    cluster
        .deploy(deployment("d", [("web", service(replicas, "a"))]))
        .unwrap();
    cluster.settle();
    cluster
        .deploy(deployment(
            "d",
            [("web", service(replicas - replicas / 3, "a"))],
        ))
        .unwrap();
    cluster.schedule();
    cluster
}

fn execute(
    engine: &mut Vec<ObservedContainer>,
    desired: &BTreeMap<ReplicaId, DesiredReplica>,
    action: &ContainerAction,
) {
    match action {
        ContainerAction::Remove { container_id, .. } => engine.retain(|c| c.id != *container_id),
        ContainerAction::Start { replica } => {
            let wanted = &desired[replica].replica;
            let hash = wanted.spec_hash.as_str();
            engine.push(container(replica.as_str(), hash, wanted.generation));
        }
    }
}

/// Returns the desired replicas and running containers of a node on which `side` shares the network
/// of `web`.
fn pair() -> (BTreeMap<ReplicaId, DesiredReplica>, Vec<ObservedContainer>) {
    let mut side = service(1, "s");
    side.network_mode = NetworkMode::Service("web".into());
    side.networks.clear();
    let mut cluster = Cluster::of(1);
    let spec = deployment("d", [("side", side), ("web", service(1, "w"))]);
    cluster.deploy(spec).unwrap();
    cluster.settle();
    let mut side = container("d-side-1", "s", 1);
    side.started_at = Some(Timestamp(2_000));
    let mut web = container("d-web-1", "w", 1);
    web.started_at = Some(Timestamp(1_000));
    (
        containers::desired(&cluster.state, &only_node()),
        vec![side, web],
    )
}

#[test]
fn sidecar_is_recreated_after_its_peer_restarts() {
    let (desired, mut engine) = pair();
    assert_eq!(containers::diff(&desired, &engine), vec![]);
    engine[1].started_at = Some(Timestamp(3_000));
    let actions = containers::diff(&desired, &engine);
    let [ContainerAction::Remove { replica, .. }] = &actions[..] else {
        panic!("{actions:?}");
    };
    assert_eq!(replica.as_str(), "d-side-1");
    engine.remove(0);
    let replica = replica.clone();
    let start = containers::diff(&desired, &engine);
    assert_eq!(start, vec![ContainerAction::Start { replica }]);
}

#[test]
fn sidecar_waits_for_its_peer_unless_it_has_ended() {
    let (desired, mut engine) = pair();
    engine[1].started_at = Some(Timestamp(3_000));
    engine[1].status = ContainerStatus::Exited;
    assert_eq!(containers::diff(&desired, &engine), vec![]);
    engine[1].status = ContainerStatus::Running;
    engine[0].status = ContainerStatus::Exited;
    assert_eq!(containers::diff(&desired, &engine), vec![]);
}

proptest! {
    #[test]
    fn cleanup_is_reported_once_nothing_stale_runs(count in 0..8u32, engine in containers()) {
        let mut cluster = node(count);
        let observed = |cluster: &Cluster| {
            let desired = containers::desired(&cluster.state, &only_node());
            let awaits_restart = |container: &ObservedContainer| {
                container.status == ContainerStatus::Exited
                    && desired.get(&container.replica).is_some_and(|wanted| {
                        wanted.replica.phase == Phase::Active
                            && wanted.replica.spec_hash.as_str() == container.spec_hash
                    })
            };
            let others = Vec::from_iter(engine.iter().filter(|it| !awaits_restart(it)).cloned());
            let removes =
                |action: &ContainerAction| matches!(action, ContainerAction::Remove { .. });
            let left = containers::diff(&desired, &others).iter().any(removes);
            let node = only_node();
            (left, containers::cleanup_report_index(&cluster.state, &node, &desired, &engine))
        };
        prop_assert_eq!(observed(&cluster).1, None, "no cleanup report was requested");
        for condition in [NodeCondition::Unreachable, NodeCondition::Reachable] {
            cluster.must(Command::NodeCondition { node: only_node(), condition });
        }
        let (left, swept) = observed(&cluster);
        prop_assert_eq!(swept, (!left).then_some(cluster.state.index));
    }

    #[test]
    fn applying_a_container_diff_converges(count in 0..8u32, engine in containers()) {
        let desired = containers::desired(&node(count).state, &only_node());
        let mut engine = engine;
        for _ in 0..20 {
            for action in containers::diff(&desired, &engine) {
                execute(&mut engine, &desired, &action);
            }
        }
        prop_assert_eq!(containers::diff(&desired, &engine), vec![]);
        let is_active = |wanted: &&containers::DesiredReplica| {
            let there = engine.iter().any(|c| c.replica == wanted.replica.id);
            match wanted.replica.phase {
                Phase::Active => true,
                Phase::Draining { .. } => there,
                Phase::Stopping => false,
            }
        };
        let active = desired.values().filter(is_active).count();
        prop_assert_eq!(engine.len(), active);
    }

    #[test]
    fn up_to_date_containers_are_untouched(count in 0..8u32, engine in containers()) {
        let desired = containers::desired(&node(count).state, &only_node());
        let wanted = |c: &ObservedContainer| desired.get(&c.replica).is_some_and(|d| {
            d.replica.phase != Phase::Stopping
                && (c.spec_hash.as_str(), c.generation)
                    == (d.replica.spec_hash.as_str(), d.replica.generation)
                && matches!(c.status, ContainerStatus::Running | ContainerStatus::Exited)
        });
        let kept: BTreeSet<&String> = engine.iter().filter(|c| wanted(c)).map(|c| &c.id).collect();
        for action in containers::diff(&desired, &engine) {
            if let ContainerAction::Remove { container_id, .. } = &action {
                prop_assert!(!kept.contains(container_id));
            }
        }
    }

    #[test]
    fn replica_has_at_most_one_action(count in 0..8u32, engine in containers()) {
        let desired = containers::desired(&node(count).state, &only_node());
        let actions = containers::diff(&desired, &engine);
        let replicas: BTreeSet<_> = actions.iter().map(ContainerAction::replica).collect();
        prop_assert_eq!(replicas.len(), actions.len());
    }

    #[test]
    fn bridges_converge_with_short_unique_names(
        networks in prop::collection::btree_set("[a-z][a-z0-9-]{0,30}", 1..40),
        observed in prop::collection::vec((0..40usize, any::<bool>()), 0..10),
    ) {
        let mut cluster = Cluster::of(1);
        let mut web = service(1, "a");
        let attached = |name: &String| (name.as_str().into(), NetworkAttachment::default());
        web.networks = networks.iter().map(attached).collect();
        cluster.deploy(deployment("d", [("web", web)])).unwrap();
        cluster.settle();
        let desired = bridges::desired(&cluster.state, &only_node());
        prop_assert_eq!(desired.len(), networks.len());
        let interfaces: BTreeSet<_> = desired.values().map(|b| &b.interface).collect();
        prop_assert_eq!(interfaces.len(), desired.len());
        prop_assert!(interfaces.iter().all(|name| name.len() <= 15));

        let mut engine: BTreeMap<String, ObservedBridge> = BTreeMap::new();
        for (i, right) in observed {
            let known = desired.values().nth(i);
            let name = known.map_or(format!("jaco_old_{i}"), |bridge| bridge.engine_name.clone());
            let subnet = match known {
                Some(bridge) if right => bridge.subnet.clone(),
                _ => "10.9.9.0/24".to_owned(),
            };
            let interface = known.map_or_else(String::new, |bridge| bridge.interface.clone());
            engine.insert(name.clone(), ObservedBridge { engine_name: name, interface, subnet });
        }
        let list = |engine: &BTreeMap<_, ObservedBridge>| -> Vec<ObservedBridge> {
            engine.values().cloned().collect()
        };
        for action in bridges::diff(&desired, &list(&engine)) {
            match action {
                bridges::BridgeAction::Remove(name) => drop(engine.remove(&name)),
                bridges::BridgeAction::Ensure(bridge) => {
                    let (engine_name, interface) = (bridge.engine_name.clone(), bridge.interface);
                    let subnet = bridge.subnet;
                    let made = ObservedBridge { engine_name, interface, subnet };
                    prop_assert!(engine.insert(bridge.engine_name, made).is_none());
                }
            }
        }
        prop_assert_eq!(bridges::diff(&desired, &list(&engine)), vec![]);
        prop_assert_eq!(engine.len(), desired.len());
    }
}

#[test]
fn regression_bridge_with_wrong_subnet_is_recreated() {
    let desired = bridges::desired(&node(1).state, &only_node());
    let bridge = desired.values().next().unwrap();
    let seen = ObservedBridge {
        engine_name: bridge.engine_name.clone(),
        interface: bridge.interface.clone(),
        subnet: "172.18.0.0/16".to_owned(),
    };
    let removal = bridges::BridgeAction::Remove(bridge.engine_name.clone());
    let making = bridges::BridgeAction::Ensure(bridge.clone());
    assert_eq!(bridges::diff(&desired, &[seen]), [removal, making]);
}

fn replica(cluster: &Cluster, id: &str) -> Replica {
    Replica::clone(cluster.state.replica(&id.into()).unwrap())
}

fn state_at(
    millis: u64,
    container: &ObservedContainer,
    ports: &[u16],
    probes: &Probes,
) -> ReplicaState {
    let cluster = node(1);
    let replica = replica(&cluster, "d-web-1");
    let spec = service(1, "a");
    let ports = ports.iter().copied().collect();
    readiness::assess(
        &replica,
        &spec,
        container,
        &ports,
        probes,
        Timestamp(millis),
    )
    .state
}

#[test]
fn container_with_a_start_in_the_future_becomes_ready() {
    let mut replica = Replica::clone(&replica(&node(1), "d-web-1"));
    let mut one = container("d-web-1", "a", 1);
    one.started_at = Some(Timestamp(3_600_000));

    let states = [1_000, 5_999, 6_000].map(|millis| {
        let now = Timestamp(millis);
        replica.observed = readiness::assess(
            &replica,
            &service(1, "a"),
            &one,
            &BTreeSet::new(),
            &Probes::new(),
            now,
        );
        replica.observed.state
    });

    assert_eq!(
        states,
        [
            ReplicaState::Starting,
            ReplicaState::Starting,
            ReplicaState::Running
        ]
    );
}

#[test]
fn only_the_current_generation_has_a_log_to_archive() {
    let mut replica = Replica::clone(&replica(&node(1), "d-web-1"));
    replica.observed.generation = replica.generation;
    replica.observed.container_id = Some("c0ffee".to_owned());
    assert_eq!(
        containers::log_archive::current_container(&replica),
        Some("c0ffee")
    );

    replica.generation += 1;
    assert_eq!(containers::log_archive::current_container(&replica), None);
}

#[test]
fn regression_running_count_survives_redispatch() {
    let settled = u64::try_from(ASSUMED_HEALTHY_AFTER.as_millis()).unwrap();
    let one = container("d-web-1", "a", 1);
    let fresh = Probes::new();
    assert_eq!(
        state_at(settled - 1, &one, &[], &fresh),
        ReplicaState::Starting
    );
    assert_eq!(state_at(settled, &one, &[], &fresh), ReplicaState::Running);

    // A daemon that has just started has no probe results, but the container still counts as
    // running.
    let mut cluster = Cluster::of(1);
    let mut web = service(1, "a");
    web.container.healthcheck = Some(Healthcheck::Disabled);
    cluster.deploy(deployment("d", [("web", web)])).unwrap();
    cluster.schedule();
    let desired = containers::desired(&cluster.state, &only_node());
    let restarted = LocalReportInputs {
        containers: BTreeMap::from([(one.replica.clone(), one)]),
        ..LocalReportInputs::default()
    };
    let seen = report::changes(&desired, &restarted, Timestamp(settled));
    assert_eq!(seen[0].observation.state, ReplicaState::Running);
}

#[test]
fn running_replicas_survive_daemon_restart() {
    let mut cluster = node(1);
    let one = container("d-web-1", "a", 1);
    let mut running = seen(&replica(&cluster, "d-web-1"), ReplicaState::Running);
    running.observation.container_id = Some(one.id.clone());
    let (node, observations) = (only_node(), vec![running]);
    cluster.must(Command::Observe { node, observations });
    let desired = containers::desired(&cluster.state, &only_node());
    // No port has been probed yet, and the container started recently or was paused.
    for health in [None, Some(HealthStatus::Unchecked)] {
        let same = ObservedContainer {
            health,
            ..one.clone()
        };
        let local = LocalReportInputs {
            containers: BTreeMap::from([(one.replica.clone(), same)]),
            ..LocalReportInputs::default()
        };
        assert_eq!(reported_state(&desired, &local), None);
    }
    let another = ObservedContainer {
        id: "another".to_owned(),
        ..one
    };
    let restarted = LocalReportInputs {
        containers: BTreeMap::from([(another.replica.clone(), another)]),
        ..LocalReportInputs::default()
    };
    assert_eq!(
        reported_state(&desired, &restarted),
        Some(ReplicaState::Starting)
    );
}

/// Returns the state that the node reports for its only replica one second after the container
/// started, if it differs from the stored state.
fn reported_state(
    desired: &BTreeMap<ReplicaId, DesiredReplica>,
    local: &LocalReportInputs,
) -> Option<ReplicaState> {
    let changes = report::changes(desired, local, Timestamp(1_000));
    let state = changes.first().map(|change| change.observation.state);
    state.filter(|state| *state != ReplicaState::Running)
}

#[test]
fn engine_health_check_takes_precedence() {
    let late = 1_000_000;
    for (health, expect) in [
        (HealthStatus::Starting, ReplicaState::Starting),
        (HealthStatus::Healthy, ReplicaState::Running),
        (HealthStatus::Unhealthy, ReplicaState::Degraded),
        (HealthStatus::Unchecked, ReplicaState::Starting),
    ] {
        let mut one = container("d-web-1", "a", 1);
        one.health = Some(health);
        assert_eq!(state_at(late, &one, &[], &Probes::new()), expect);
    }
}

#[test]
fn two_successful_port_probes_shorten_the_wait() {
    let one = container("d-web-1", "a", 1);
    let mut probe = ProbeHistory::default();
    for (answered, expect) in [
        (true, ReplicaState::Starting),
        (false, ReplicaState::Starting),
        (true, ReplicaState::Starting),
        (true, ReplicaState::Running),
    ] {
        probe.note(answered);
        let probes = Probes::from([(80, probe)]);
        assert_eq!(state_at(600, &one, &[80], &probes), expect);
    }
}

#[test]
fn only_successful_jobs_count_as_completed() {
    let cluster = node(1);
    let replica = replica(&cluster, "d-web-1");
    let assess = |kind, exit_code| {
        let mut spec = service(1, "a");
        spec.kind = kind;
        let mut one = container("d-web-1", "a", 1);
        (one.status, one.exit_code) = (ContainerStatus::Exited, exit_code);
        let (ports, probes) = (BTreeSet::new(), Probes::new());
        let seen = readiness::assess(&replica, &spec, &one, &ports, &probes, Timestamp(9));
        (seen.state, seen.cause.and_then(|cause| cause.code))
    };
    let failed = (ReplicaState::Failed, Some(ErrorCode::ContainerExited));
    assert_eq!(assess(ServiceKind::Job, 0), (ReplicaState::Completed, None));
    assert_eq!(assess(ServiceKind::Job, 1), failed);
    assert_eq!(assess(ServiceKind::Service, 0), failed);
}

#[test]
fn replica_waits_for_its_dependencies() {
    let mut cluster = Cluster::of(1);
    let mut web = service(1, "a");
    let condition = Condition::ServiceHealthy;
    web.depends_on.insert(
        "db".into(),
        Dependency {
            condition,
            required: true,
        },
    );
    let both = [("db", service(1, "b")), ("web", web)];
    cluster.deploy(deployment("d", both)).unwrap();
    cluster.schedule();
    let startable = |cluster: &Cluster| {
        let desired = containers::desired(&cluster.state, &only_node());
        let actions = containers::diff(&desired, &[]);
        actions
            .iter()
            .map(|a| a.replica().to_string())
            .collect::<Vec<_>>()
    };
    assert_eq!(startable(&cluster), ["d-db-1"]);
    cluster.obey();
    assert_eq!(startable(&cluster), ["d-db-1", "d-web-1"]);
}

#[test]
fn regression_failed_pull_is_reported_and_backs_off() {
    let mut cluster = Cluster::of(1);
    cluster
        .deploy(deployment("d", [("web", service(1, "a"))]))
        .unwrap();
    cluster.schedule();
    let desired = containers::desired(&cluster.state, &only_node());
    let wanted = &desired[&ReplicaId::new("d-web-1")];
    let mut local = LocalReportInputs::default();
    local.pulls.failed("image:a", 1, "no route", Timestamp(0));
    assert!(!report::may_start(wanted, &local, Timestamp(999)));
    let seen = report::changes(&desired, &local, Timestamp(999));
    let cause = seen[0].observation.cause.clone().unwrap();
    assert_eq!(cause.code, Some(ErrorCode::ImagePullFailed));
    assert_eq!(
        cause.message,
        "pulling \"image:a\" failed (attempt 1): no route"
    );
    assert!(report::may_start(wanted, &local, Timestamp(1_000)));
}

#[test]
fn container_uses_its_first_gateway_for_dns() {
    let mut cluster = Cluster::of(1);
    let mut both = service(1, "a");
    both.networks = ["back", "front"]
        .map(|name| (name.into(), NetworkAttachment::default()))
        .into();
    let mut own = service(1, "b");
    own.container.dns = vec!["192.0.2.7".to_owned()];
    let mut beside = service(1, "c");
    beside.networks.clear();
    beside.network_mode = NetworkMode::Service("both".into());
    let mut alone = beside.clone();
    alone.network_mode = NetworkMode::None;
    let services = [
        ("both", both),
        ("own", own),
        ("beside", beside),
        ("alone", alone),
    ];
    cluster.deploy(deployment("shop", services)).unwrap();
    cluster.settle();
    let desired = containers::desired(&cluster.state, &only_node());
    let gateway = |network: &str| {
        let scope = Scope::new(&"shop".into(), &network.into());
        vec![cluster.state.subnets[&scope].gateway().to_string()]
    };
    for (name, expected) in [
        ("both", gateway("back")),
        // The gateway's resolver forwards to the servers listed in `dns`.
        ("own", gateway("_default")),
        // Docker rejects DNS settings for a container without its own network.
        ("beside", vec![]),
        ("alone", vec![]),
    ] {
        let of_service = |wanted: &&DesiredReplica| wanted.replica.service.as_str() == name;
        let wanted = desired.values().find(of_service).unwrap();
        let request = containers::request(
            &"cluster".into(),
            &desired,
            &wanted.replica.id,
            &Default::default(),
        );
        assert_eq!(request.unwrap().spec.dns, expected, "{name}");
    }
}
