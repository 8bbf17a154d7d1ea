//! Tests that `plan` comes to rest, proceeds in small steps and never separates a replica from its
//! data.

use std::collections::BTreeMap;
use std::time::Duration;

use jaco_core::cluster::addresses::{ADDRESS_COOLDOWN, ADDRESSES_PER_NETWORK};
use jaco_core::cluster::command::Step;
use jaco_core::cluster::deployment::{Phase, Replica, ReplicaState};
use jaco_core::cluster::node::{Isolation, NodeCondition};
use jaco_core::cluster::queries::restart;
use jaco_core::cluster::rollout::RolloutStatus;
use jaco_core::cluster::{ClusterState, Command};
use jaco_core::id::{DeploymentName, NodeName, ReplicaId, ServiceName};
use jaco_core::manifest::spec::{
    Attribute, Constraint, NetworkMode, Placement, Resources, ServiceKind, ServiceSpec,
};
use jaco_core::scheduler::{floor, plan};
use jaco_testkit::builders::{Cluster, capacity, data_mount, deployment, seen, service};
use proptest::prelude::*;

/// An event in a cluster with four nodes and two deployments.
#[derive(Clone, Debug)]
enum Act {
    Deploy(u8, Kind, u32, u8),
    Delete(u8),
    Lose(u8),
    Return(u8),
    Report(usize, ReplicaState),
    Obey,
    Schedule,
    Wait(u64),
}

#[derive(Clone, Copy, Debug)]
enum Kind {
    Spread,
    Pack,
    Hosts,
    Global,
    Stateful,
    Beside,
    Job,
    Large,
}

fn kinds() -> impl Strategy<Value = Kind> {
    use Kind::{Beside, Global, Hosts, Job, Large, Pack, Spread, Stateful};
    prop::sample::select(vec![
        Spread, Pack, Hosts, Global, Stateful, Beside, Job, Large,
    ])
}

fn states() -> impl Strategy<Value = ReplicaState> {
    use ReplicaState::{Completed, Degraded, Failed, Running, Starting};
    prop::sample::select(vec![Running, Failed, Degraded, Starting, Completed])
}

fn acts() -> impl Strategy<Value = Vec<Act>> {
    let act = prop_oneof![
        4 => (0..2u8, kinds(), 0..6u32, 0..3u8).prop_map(|(d, k, n, h)| Act::Deploy(d, k, n, h)),
        1 => (0..2u8).prop_map(Act::Delete),
        1 => (1..5u8).prop_map(Act::Lose),
        2 => (1..5u8).prop_map(Act::Return),
        3 => (0..12usize, states()).prop_map(|(i, state)| Act::Report(i, state)),
        5 => Just(Act::Obey),
        6 => Just(Act::Schedule),
        2 => (0..70_000u64).prop_map(Act::Wait),
    ];
    prop::collection::vec(act, 1..50)
}

fn stateful(replicas: u32, hash: &str) -> ServiceSpec {
    let mut service = service(replicas, hash);
    service.container.mounts.push(data_mount());
    service
}

fn of_kind(kind: Kind, replicas: u32, hash: &str) -> ServiceSpec {
    let mut spec = service(replicas, hash);
    match kind {
        Kind::Spread => {}
        Kind::Pack => spec.placement = Placement::Pack,
        Kind::Hosts => {
            spec.placement = Placement::Hosts(vec!["n1".into(), "n3".into()]);
            spec.replicas = replicas.min(2);
        }
        Kind::Global => spec.placement = Placement::Global,
        Kind::Stateful => return stateful(replicas, hash),
        Kind::Beside => {
            spec.network_mode = NetworkMode::Service("base".into());
            spec.networks.clear();
        }
        Kind::Job => spec.kind = ServiceKind::Job,
        Kind::Large => {
            spec.reservations.cpu_millis = 900;
            spec.replicas = replicas.min(3);
        }
    }
    spec
}

fn node(number: u8) -> NodeName {
    NodeName::new(format!("n{number}"))
}

/// Marks a node as lost, or brings it back without stale containers.
fn condition(cluster: &mut Cluster, node: NodeName, condition: NodeCondition) {
    let name = node.clone();
    cluster.must(Command::NodeCondition { node, condition });
    let (node, index) = (name, cluster.state.index);
    cluster.must(Command::Swept { node, index });
}

fn report(cluster: &mut Cluster, replica: &Replica, state: ReplicaState) {
    let observations = vec![seen(replica, state)];
    let node = replica.node.clone();
    cluster.must(Command::Observe { node, observations });
}

/// Returns `state` adjusted so that only jobs can complete.
fn possible(cluster: &Cluster, replica: &Replica, state: ReplicaState) -> ReplicaState {
    let deployment = &cluster.state.deployments[&replica.deployment];
    let kind = deployment.service_of(replica).map(|service| service.kind);
    match (state, kind) {
        (ReplicaState::Completed, Some(ServiceKind::Service)) => ReplicaState::Running,
        _ => state,
    }
}

fn perform(cluster: &mut Cluster, act: &Act) {
    match act {
        Act::Deploy(name, kind, replicas, hash) => {
            let web = of_kind(*kind, *replicas, &format!("h{hash}"));
            let services = [("base", service(2, "base")), ("web", web)];
            let _ = cluster.deploy(deployment(&format!("d{name}"), services));
        }
        Act::Delete(name) => {
            let deployment = DeploymentName::new(format!("d{name}"));
            let _ = cluster.apply(Command::Delete { deployment });
        }
        Act::Lose(number) => condition(cluster, node(*number), NodeCondition::Unreachable),
        Act::Return(number) => condition(cluster, node(*number), NodeCondition::Reachable),
        Act::Report(i, state) => {
            let replica = cluster.state.replicas().nth(*i).cloned();
            if let Some(replica) = replica.filter(|r| r.phase == Phase::Active) {
                report(cluster, &replica, possible(cluster, &replica, *state));
            }
        }
        Act::Obey => cluster.obey(),
        Act::Schedule => drop(cluster.schedule()),
        Act::Wait(millis) => cluster.now.0 += millis,
    }
}

fn replicas_of<'a>(state: &'a ClusterState, name: &str, service: &str) -> Vec<&'a Replica> {
    let deployment = &state.deployments[&DeploymentName::new(name)];
    let service = ServiceName::new(service);
    let replicas = deployment.replicas.values().map(AsRef::as_ref);
    replicas.filter(|r| r.service == service).collect()
}

/// Asserts that at most one desired replica, the one being replaced, is out of service.
fn check_minimum(state: &ClusterState, steps: &[Step]) {
    let mut outgoing: BTreeMap<_, Vec<&Replica>> = BTreeMap::new();
    for step in steps {
        if let Step::Stop {
            deployment,
            replica,
        }
        | Step::Drain {
            deployment,
            replica,
        } = step
        {
            let deployment = &state.deployments[deployment];
            let replica = &deployment.replicas[replica];
            let services = outgoing.entry((&deployment.name, &replica.service));
            services.or_default().push(replica);
        }
    }
    for ((name, service), outgoing) in outgoing {
        let deployment = &state.deployments[name];
        let spec = deployment.spec().services.get(service);
        let Some(spec) = spec.filter(|spec| {
            spec.placement != Placement::Global && spec.kind == ServiceKind::Service
        }) else {
            continue;
        };
        let stays = |r: &&std::sync::Arc<Replica>| {
            r.is_serving() && outgoing.iter().all(|out| out.id != r.id)
        };
        let floor = spec.replicas.saturating_sub(1) as usize;
        let taken = outgoing.iter().any(|replica| replica.is_serving());
        let serving = deployment.replicas_of(service).filter(stays).count();
        assert!(
            deployment.deleting || !taken || serving >= floor,
            "{service} of {name} drops to {serving} of {floor}"
        );
    }
}

/// Asserts that a stateful service stays on the nodes where its replicas have run.
fn check_data(before: &ClusterState, after: &ClusterState) {
    for (name, deployment) in &after.deployments {
        let Some(was) = before.deployments.get(name) else {
            continue;
        };
        let (now, then) = (deployment.spec(), was.spec());
        for (service, spec) in &now.services {
            let kept = then.services.get(service).is_some_and(|then| {
                then.is_stateful() && then.replicas == spec.replicas && spec.replicas > 0
            });
            let count = was.replicas_of(service).count();
            if !kept || !spec.is_stateful() || was.deleting || count != spec.replicas as usize {
                continue;
            }
            let nodes = |deployment: &jaco_core::cluster::deployment::Deployment| {
                let mut nodes: Vec<NodeName> = deployment
                    .replicas_of(service)
                    .map(|r| r.node.clone())
                    .collect();
                nodes.sort();
                nodes
            };
            assert_eq!(
                nodes(was),
                nodes(deployment),
                "{name}/{service} moved away from its data"
            );
        }
    }
}

/// Plans until nothing is left to do, while no node reports and no time passes.
fn check_follow_ups(mut cluster: Cluster) {
    let known = Vec::from_iter(cluster.state.replicas().map(|replica| replica.id.clone()));
    let mut taken: Vec<Step> = Vec::new();
    let mut is_unblocked = true;

    for _ in 0..5 {
        let steps = plan(&cluster.state, cluster.now);
        let Some(first) = steps.first() else {
            return;
        };
        let history = format!("{taken:?} then {steps:?}");
        assert!(
            is_unblocked || matches!(first, Step::Move { .. }),
            "{history}"
        );

        let is_rolled_back = taken
            .iter()
            .any(|step| matches!(step, Step::RollBack { .. }));
        for step in &steps {
            let is_repeated = taken.contains(step) && !matches!(step, Step::Place { .. });
            let is_undone = removed_by(step).is_some_and(|id| !known.contains(id));
            assert!(!is_repeated && (!is_undone || is_rolled_back), "{history}");
        }

        is_unblocked = steps.iter().any(|step| {
            removed_by(step).is_some()
                || matches!(step, Step::RollBack { .. } | Step::EndRollout { .. })
        });
        taken.extend(steps);
        cluster.schedule();
    }
    panic!("the plans do not end: {taken:?}");
}

fn removed_by(step: &Step) -> Option<&ReplicaId> {
    match step {
        Step::Drain { replica, .. } | Step::Stop { replica, .. } | Step::Forget { replica, .. } => {
            Some(replica)
        }
        _ => None,
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(256))]

    #[test]
    fn plans_never_repeat_or_undo_each_other(acts in acts()) {
        let mut cluster = Cluster::of(4);
        for act in &acts {
            perform(&mut cluster, act);
            check_follow_ups(cluster.clone());
        }
    }

    #[test]
    fn serving_replicas_stay_above_the_minimum(acts in acts()) {
        let mut cluster = Cluster::of(4);
        for act in &acts {
            let steps = plan(&cluster.state, cluster.now);
            check_minimum(&cluster.state, &steps);
            // The independent guard must accept the plan.
            let passed = floor::guard(&cluster.state, steps.clone(), cluster.now);
            prop_assert_eq!(passed, steps);
            perform(&mut cluster, act);
        }
    }

    #[test]
    fn stateful_replica_stays_with_its_data(acts in acts()) {
        let mut cluster = Cluster::of(4);
        for act in &acts {
            let before = cluster.state.clone();
            cluster.schedule();
            check_data(&before, &cluster.state);
            perform(&mut cluster, act);
        }
    }

    #[test]
    fn plan_converges(acts in acts()) {
        let mut cluster = Cluster::of(4);
        for act in &acts {
            perform(&mut cluster, act);
        }
        for number in 1..=4 {
            condition(&mut cluster, node(number), NodeCondition::Reachable);
        }
        cluster.now.0 += u64::try_from(ADDRESS_COOLDOWN.as_millis()).unwrap();
        cluster.obey();
        cluster.settle();
        for (name, deployment) in &cluster.state.deployments {
            prop_assert!(!deployment.deleting, "{name} is still being deleted");
            let spec = deployment.spec();
            for replica in deployment.replicas.values() {
                // A paused rollout waits for the next apply.
                let rollout = deployment.rollouts.get(&replica.service);
                if rollout.is_some_and(|rollout| rollout.status == RolloutStatus::Paused) {
                    continue;
                }
                let wanted = spec.services.get(&replica.service).map(|s| &s.spec_hash);
                prop_assert_eq!(wanted, Some(&replica.spec_hash));
                let service = deployment.service_of(replica).unwrap();
                prop_assert!(!replica.has_completed() || replica.is_done(service));
            }
            let base = deployment.replicas_of(&"base".into()).count();
            prop_assert_eq!(base, 2);
        }
    }
}

fn web(cluster: &mut Cluster, service: ServiceSpec) {
    cluster.deploy(deployment("d", [("web", service)])).unwrap();
}

fn hashes(cluster: &Cluster) -> Vec<String> {
    let replicas = replicas_of(&cluster.state, "d", "web");
    replicas.iter().map(|r| r.spec_hash.to_string()).collect()
}

#[test]
fn removed_service_is_stopped_and_deletion_finishes() {
    let mut cluster = Cluster::of(2);
    let both = [("web", service(2, "a")), ("old", service(2, "b"))];
    cluster.deploy(deployment("d", both)).unwrap();
    cluster.settle();
    web(&mut cluster, service(2, "a"));
    cluster.settle();
    assert!(replicas_of(&cluster.state, "d", "old").is_empty());
    assert_eq!(hashes(&cluster), ["a", "a"]);
    let deployment = DeploymentName::new("d");
    cluster.must(Command::Delete { deployment });
    cluster.settle();
    assert!(cluster.state.deployments.is_empty() && cluster.state.subnets.is_empty());
}

#[test]
fn replicas_of_a_lost_node_are_replaced() {
    let mut cluster = Cluster::of(3);
    web(&mut cluster, service(6, "a"));
    cluster.settle();
    condition(&mut cluster, node(2), NodeCondition::Unreachable);
    cluster.settle();
    let replicas = replicas_of(&cluster.state, "d", "web");
    assert_eq!(replicas.len(), 6);
    assert!(replicas.iter().all(|replica| replica.node != node(2)));
}

#[test]
fn regression_daemon_restart_keeps_running_replicas() {
    for isolation in [Isolation::Pending, Isolation::Verified] {
        let mut cluster = Cluster::of(3);
        web(&mut cluster, service(6, "a"));
        cluster.settle();
        let mut report = Box::new(cluster.state.nodes[&node(2)].report.clone().unwrap());
        report.isolation = isolation;
        let node = node(2);
        cluster.must(Command::NodeReport { node, report });
        assert_eq!(plan(&cluster.state, cluster.now), Vec::new());
    }
}

#[test]
fn stateful_replica_waits_for_its_node_to_update() {
    let mut cluster = Cluster::of(3);
    web(&mut cluster, stateful(1, "a"));
    cluster.settle();
    let home = replicas_of(&cluster.state, "d", "web")[0].node.clone();
    condition(&mut cluster, home.clone(), NodeCondition::Unreachable);
    web(&mut cluster, stateful(1, "b"));
    assert!(
        !cluster.schedule(),
        "the replica must not be placed elsewhere"
    );
    condition(&mut cluster, home.clone(), NodeCondition::Reachable);
    cluster.settle();
    assert_eq!(hashes(&cluster), ["b"]);
    assert_eq!(replicas_of(&cluster.state, "d", "web")[0].node, home);
}

#[test]
fn stateful_update_waits_if_its_node_is_lost_midway() {
    let mut cluster = Cluster::of(3);
    web(&mut cluster, stateful(1, "a"));
    cluster.settle();
    let home = replicas_of(&cluster.state, "d", "web")[0].node.clone();
    web(&mut cluster, stateful(1, "b"));
    cluster.schedule();
    cluster.obey();
    condition(&mut cluster, home.clone(), NodeCondition::Unreachable);
    assert!(!cluster.schedule(), "the data is on the lost node");
    condition(&mut cluster, home.clone(), NodeCondition::Reachable);
    cluster.settle();
    assert_eq!(replicas_of(&cluster.state, "d", "web")[0].node, home);
}

#[test]
fn completed_job_is_not_rerun_after_node_loss() {
    let mut cluster = Cluster::of(2);
    web(&mut cluster, of_kind(Kind::Job, 1, "a"));
    cluster.schedule();
    let job = replicas_of(&cluster.state, "d", "web")[0].clone();
    report(&mut cluster, &job, ReplicaState::Completed);
    condition(&mut cluster, job.node.clone(), NodeCondition::Unreachable);
    assert!(!cluster.schedule());
}

#[test]
fn restarts_back_off_until_the_budget_is_exhausted() {
    let mut cluster = Cluster::of(1);
    let mut limited = service(1, "a");
    limited.restart.max_attempts = restart::RESTART_BUDGET;
    web(&mut cluster, limited);
    cluster.schedule();
    let mut waits = Vec::new();
    for _ in 0..restart::RESTART_BUDGET {
        let replica = replicas_of(&cluster.state, "d", "web")[0].clone();
        report(&mut cluster, &replica, ReplicaState::Failed);
        let failed_at = cluster.now;
        while !cluster.schedule() {
            cluster.now = cluster.now + Duration::from_millis(500);
        }
        waits.push(cluster.now.since(failed_at).as_millis());
    }
    assert_eq!(waits, [0, 1_000, 2_000]);
    let replica = replicas_of(&cluster.state, "d", "web")[0].clone();
    report(&mut cluster, &replica, ReplicaState::Failed);
    cluster.now = cluster.now + Duration::from_secs(3_600);
    assert!(!cluster.schedule(), "the restart budget is exhausted");
    web(&mut cluster, service(1, "a"));
    let retried = &replicas_of(&cluster.state, "d", "web")[0];
    assert_eq!(retried.state(), ReplicaState::Pending);
}

#[test]
fn regression_global_service_leaves_ineligible_node() {
    let mut cluster = Cluster::of(3);
    let mut agent = of_kind(Kind::Global, 0, "a");
    web(&mut cluster, agent.clone());
    cluster.settle();
    agent.constraints.push(Constraint {
        attribute: Attribute::Hostname,
        equal: false,
        value: "n1".to_owned(),
    });
    web(&mut cluster, agent);
    cluster.settle();
    let nodes: Vec<_> = replicas_of(&cluster.state, "d", "web")
        .iter()
        .map(|r| r.node.to_string())
        .collect();
    assert_eq!(nodes, ["n2", "n3"]);
}

#[test]
fn regression_switch_to_global_leaves_one_replica_per_node() {
    let mut cluster = Cluster::of(2);
    condition(&mut cluster, node(2), NodeCondition::Unreachable);
    web(&mut cluster, service(2, "a"));
    cluster.settle();
    condition(&mut cluster, node(2), NodeCondition::Reachable);
    web(&mut cluster, of_kind(Kind::Global, 0, "a"));
    cluster.settle();
    let replicas = replicas_of(&cluster.state, "d", "web");
    let nodes: Vec<_> = replicas.iter().map(|r| r.node.to_string()).collect();
    assert_eq!(nodes, ["n1", "n2"]);
}

#[test]
fn regression_full_network_stops_planning() {
    let mut cluster = Cluster::of(2);
    let full = u32::try_from(ADDRESSES_PER_NETWORK).unwrap();
    web(&mut cluster, service(full, "a"));
    cluster.settle();
    condition(&mut cluster, node(1), NodeCondition::Unreachable);
    cluster.schedule();
    assert!(
        !cluster.schedule(),
        "freed addresses are in quarantine, so nothing can be planned"
    );
    cluster.now = cluster.now + ADDRESS_COOLDOWN;
    cluster.settle();
    assert_eq!(hashes(&cluster).len(), ADDRESSES_PER_NETWORK);
}

#[test]
fn freed_capacity_is_reused_in_the_same_plan() {
    let mut cluster = Cluster::of(1);
    let mut whole = service(1, "a");
    whole.reservations = Resources {
        cpu_millis: capacity().cpu_millis,
        memory_bytes: 0,
    };
    web(&mut cluster, whole.clone());
    cluster.settle();
    whole.spec_hash = "b".into();
    web(&mut cluster, whole);
    cluster.settle();
    assert_eq!(hashes(&cluster), ["b"]);
}
