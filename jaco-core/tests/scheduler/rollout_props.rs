//! Tests start-first rollouts, the drain barrier, automatic rollbacks and node drains.

use std::assert_matches;
use std::time::Duration;

use jaco_core::cluster::Command;
use jaco_core::cluster::audit::{Event, EventType};
use jaco_core::cluster::command::Step;
use jaco_core::cluster::deployment::{Deployment, Observation, Phase, Replica, ReplicaState};
use jaco_core::cluster::node::NodeStatus;
use jaco_core::cluster::rollout::RolloutStatus;
use jaco_core::error::ErrorCode;
use jaco_core::health::view::cluster::nodes;
use jaco_core::id::{DeploymentName, NodeName};
use jaco_core::manifest::spec::{FailureAction, Resources, ServiceSpec, UpdateOrder};
use jaco_core::scheduler::{barrier, drain, plan};
use jaco_testkit::builders::{Cluster, data_mount, deployment, seen, service};
use proptest::prelude::*;

use crate::support::shop::rollback_target;

fn web(cluster: &mut Cluster, service: ServiceSpec) {
    cluster.deploy(deployment("d", [("web", service)])).unwrap();
}

fn of(cluster: &Cluster) -> &Deployment {
    &cluster.state.deployments[&DeploymentName::new("d")]
}

fn all(cluster: &Cluster) -> Vec<&Replica> {
    of(cluster).replicas.values().map(AsRef::as_ref).collect()
}

fn status(cluster: &Cluster) -> RolloutStatus {
    of(cluster).rollouts.values().next().unwrap().status
}

/// Simulates nodes that follow the plan, except that replicas with `hash` fail.
fn execute_with_failures(cluster: &mut Cluster, hash: &str) {
    let nodes: Vec<NodeName> = cluster.state.nodes.keys().cloned().collect();
    cluster.obey();
    for node in nodes {
        let bad = all(cluster).into_iter().filter(|r| {
            r.spec_hash.as_str() == hash && r.node == node && r.phase != Phase::Stopping
        });
        let observations = bad.map(|r| seen(r, ReplicaState::Failed)).collect();
        cluster.must(Command::Observe { node, observations });
    }
}

/// Advances the cluster until it is stable.
fn run(cluster: &mut Cluster, fails: &str) {
    for _ in 0..100 {
        if !cluster.schedule() {
            return;
        }
        execute_with_failures(cluster, fails);
    }
    panic!("the rollout did not finish");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn rollout_keeps_replica_count_within_bounds(
        replicas in 1..7u32,
        parallelism in 1..4u32,
        stop_first in any::<bool>(),
    ) {
        let mut cluster = Cluster::of(3);
        let spec = |hash| {
            let mut spec = service(replicas, hash);
            spec.update.parallelism = parallelism;
            spec.update.order = stop_first.then_some(UpdateOrder::StopFirst);
            spec
        };
        web(&mut cluster, spec("a"));
        cluster.settle();
        web(&mut cluster, spec("b"));
        let (least, most) = if stop_first {
            (replicas.saturating_sub(parallelism), replicas)
        } else {
            (replicas, replicas + parallelism)
        };
        for _ in 0..1_000 {
            cluster.schedule();
            let serving = all(&cluster).iter().filter(|r| r.is_serving()).count();
            prop_assert!(serving >= least as usize, "{serving} replicas are serving, expected at \
                least {least}");
            prop_assert!(all(&cluster).len() <= most as usize);
            cluster.obey();
            cluster.now.0 += 1_000;
            if status(&cluster) == RolloutStatus::Completed {
                break;
            }
        }
        prop_assert_eq!(status(&cluster), RolloutStatus::Completed);
        prop_assert_eq!(all(&cluster).len(), replicas as usize);
        prop_assert!(all(&cluster).iter().all(|r| r.spec_hash.as_str() == "b"));
    }

    #[test]
    fn failed_rollout_follows_its_policy_and_keeps_serving(
        replicas in 1..5u32,
        action in prop::sample::select(vec![FailureAction::Pause, FailureAction::Rollback]),
    ) {
        let mut cluster = Cluster::of(3);
        web(&mut cluster, service(replicas, "a"));
        cluster.settle();
        let before: Vec<_> = all(&cluster).iter().map(|r| r.id.clone()).collect();
        let mut bad = service(replicas, "b");
        bad.update.failure_action = action;
        web(&mut cluster, bad);
        run(&mut cluster, "b");
        let serving = all(&cluster).into_iter().filter(|r| r.is_serving());
        let serving: Vec<_> = serving.map(|r| r.id.clone()).collect();
        prop_assert_eq!(&serving, &before);
        let paused = action == FailureAction::Pause;
        prop_assert_eq!(of(&cluster).current, if paused { 2 } else { 3 });
        if paused {
            prop_assert_eq!(status(&cluster), RolloutStatus::Paused);
            // Applying the same files again starts a new attempt.
            let mut again = service(replicas, "b");
            again.update.failure_action = action;
            web(&mut cluster, again);
            prop_assert_eq!(status(&cluster), RolloutStatus::InProgress);
        }
        let aborted = |kind: EventType| kind == EventType::RolloutAborted;
        prop_assert!(cluster.state.audit.iter().any(|event| aborted(event.kind)));
    }
}

#[test]
fn regression_rollback_skips_reverted_revisions() {
    let mut cluster = Cluster::of(3);
    for hash in ["a", "b"] {
        web(&mut cluster, service(1, hash));
        cluster.settle();
    }
    let mut bad = service(1, "c");
    bad.update.failure_action = FailureAction::Rollback;
    web(&mut cluster, bad);
    run(&mut cluster, "c");
    // The fourth revision is a copy of the second.
    assert_eq!(of(&cluster).current, 4);
    assert_eq!(rollback_target(&cluster, "d"), 1);
}

#[test]
fn restart_replaces_every_replica_once() {
    let mut cluster = Cluster::of(2);
    web(&mut cluster, service(3, "a"));
    cluster.settle();
    cluster.now.0 += 1;
    let service = Some("web".into());
    let deployment = DeploymentName::new("d");
    cluster.must(Command::Restart {
        deployment,
        service,
        recreate: true,
    });
    cluster.settle();
    assert_eq!(status(&cluster), RolloutStatus::Completed);
    let numbers: Vec<u64> = all(&cluster).iter().map(|r| r.number).collect();
    assert_eq!(numbers, [4, 5, 6]);
    assert_eq!(of(&cluster).current, 2);
}

#[test]
fn new_node_is_filled_one_move_at_a_time() {
    let mut cluster = Cluster::of(2);
    web(&mut cluster, service(6, "a"));
    cluster.settle();
    cluster.join("n3");
    cluster.report("n3", jaco_testkit::builders::capacity());
    for _ in 0..100 {
        if !cluster.schedule() {
            break;
        }
        let moving = all(&cluster).iter().filter(|r| r.move_to.is_some()).count();
        let serving = all(&cluster).iter().filter(|r| r.is_serving()).count();
        assert!(moving <= 1 && serving >= 6);
        cluster.obey();
    }
    for number in 1..=3 {
        let node = NodeName::new(format!("n{number}"));
        let here = all(&cluster).iter().filter(|r| r.node == node).count();
        assert_eq!(here, 2, "on {node}");
    }
}

#[test]
fn continue_policy_proceeds_down_to_the_minimum() {
    let mut cluster = Cluster::of(2);
    web(&mut cluster, service(3, "a"));
    cluster.settle();
    let mut bad = service(3, "b");
    bad.update.failure_action = FailureAction::Continue;
    bad.update.parallelism = 2;
    web(&mut cluster, bad);
    run(&mut cluster, "b");
    let serving = all(&cluster).iter().filter(|r| r.is_serving()).count();
    assert_eq!((serving, status(&cluster)), (1, RolloutStatus::Paused));
    let events = cluster.state.audit.iter();
    let held = events.filter(|event| event.kind == EventType::RolloutInvariantHold);
    assert_eq!(held.count(), 1);
}

#[test]
fn step_timeout_fails_the_rollout() {
    let mut cluster = Cluster::of(2);
    web(&mut cluster, service(1, "a"));
    cluster.settle();
    web(&mut cluster, service(1, "b"));
    cluster.schedule();
    cluster.now.0 += 59_000;
    assert_eq!(plan(&cluster.state, cluster.now), Vec::new());
    cluster.now.0 += 1_000;
    let steps = plan(&cluster.state, cluster.now);
    assert_matches!(&steps[..], [Step::RollBack { .. }]);
}

#[test]
fn new_replica_must_survive_the_monitor_period() {
    let mut cluster = Cluster::of(2);
    web(&mut cluster, service(1, "a"));
    cluster.settle();
    web(&mut cluster, service(1, "b"));
    cluster.schedule();
    let new = all(&cluster)
        .into_iter()
        .find(|r| r.number == 2)
        .unwrap()
        .clone();
    let mut running = seen(&new, ReplicaState::Running);
    running.observation = Observation {
        since: Some(cluster.now),
        ..running.observation
    };
    cluster.must(Command::Observe {
        node: new.node.clone(),
        observations: vec![running],
    });
    cluster.now.0 += 4_000;
    assert_eq!(plan(&cluster.state, cluster.now), Vec::new());
    cluster.now.0 += 1_000;
    let steps = plan(&cluster.state, cluster.now);
    assert_matches!(&steps[..], [Step::Drain { .. }]);
}

#[test]
fn falls_back_to_stop_first_without_capacity() {
    let mut cluster = Cluster::of(1);
    let full = |hash| {
        let mut spec = service(1, hash);
        spec.reservations = Resources {
            cpu_millis: 1_500,
            memory_bytes: 0,
        };
        spec
    };
    web(&mut cluster, full("a"));
    cluster.settle();
    web(&mut cluster, full("b"));
    cluster.settle();
    assert!(all(&cluster).iter().all(|r| r.spec_hash.as_str() == "b"));
    assert_eq!(all(&cluster).len(), 1);
}

#[test]
fn replica_stops_only_after_the_drain_barrier() {
    let mut cluster = Cluster::of(3);
    web(&mut cluster, service(2, "a"));
    cluster.settle();
    web(&mut cluster, service(1, "a"));
    cluster.schedule();
    let at = cluster.state.index;
    for number in 1..=2 {
        let node = NodeName::new(format!("n{number}"));
        assert_eq!(barrier::awaited_index(&cluster.state, &node), Some(at));
        cluster.must(Command::Published {
            node,
            index: at,
            in_use: Default::default(),
        });
    }
    assert_eq!(plan(&cluster.state, cluster.now), Vec::new());
    let mut silent = cluster.clone();
    silent.now = silent.now + barrier::BARRIER_TIMEOUT;
    let stops = |steps: &[Step]| matches!(steps, [Step::Stop { .. }]);
    assert!(stops(&plan(&silent.state, silent.now)));
    let node = NodeName::new("n3");
    cluster.must(Command::Published {
        node,
        index: at,
        in_use: Default::default(),
    });
    assert!(stops(&plan(&cluster.state, cluster.now)));
}

#[test]
fn drain_empties_the_node_or_is_abandoned() {
    let mut cluster = Cluster::of(3);
    web(&mut cluster, service(3, "a"));
    cluster.settle();
    let node = NodeName::new("n2");
    let wish = |drain| Command::NodeDrain {
        node: NodeName::new("n2"),
        drain,
    };
    let mut stuck = cluster.clone();
    cluster.must(wish(true));
    cluster.settle();
    assert!(all(&cluster).iter().all(|r| r.node != node));
    assert_eq!(all(&cluster).len(), 3);
    cluster.must(wish(false));
    assert_eq!(cluster.state.nodes[&node].status(), NodeStatus::Ready);

    // The old replica stays if its replacement never starts.
    stuck.must(wish(true));
    stuck.schedule();
    stuck.now = stuck.now + drain::DRAIN_TIMEOUT - Duration::from_millis(1);
    stuck.schedule();
    assert_eq!(stuck.state.nodes[&node].status(), NodeStatus::Draining);
    let failure = |cluster: &Cluster| nodes(&cluster.state).nodes[1].drain_failure();
    assert_eq!(failure(&stuck), None);
    stuck.now.0 += 1;
    stuck.schedule();
    assert_eq!(stuck.state.nodes[&node].status(), NodeStatus::DrainTimeout);
    assert_eq!(failure(&stuck).unwrap().code, ErrorCode::DrainTimeout);
    assert!(all(&stuck).iter().any(|r| r.node == node && r.is_serving()));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn scale_down_removes_from_the_fullest_node(
        nodes in 2..5usize,
        replicas in 2..9u32,
        added in 1..3usize,
        left in 1..8u32,
    ) {
        let mut cluster = Cluster::of(nodes);
        web(&mut cluster, service(replicas, "a"));
        cluster.settle();
        for number in nodes + 1..=nodes + added {
            cluster.join(&format!("n{number}"));
            cluster.report(&format!("n{number}"), jaco_testkit::builders::capacity());
        }
        cluster.settle();
        web(&mut cluster, service(left.min(replicas), "a"));
        let numbers = |cluster: &Cluster| of(cluster).counters["web"];
        let before = numbers(&cluster);
        cluster.settle();
        prop_assert_eq!(all(&cluster).len(), left.min(replicas) as usize);
        prop_assert_eq!(numbers(&cluster), before, "a replica was moved");
    }
}

#[test]
fn scale_down_of_stateful_service_removes_highest_numbers() {
    let mut cluster = Cluster::of(2);
    let mut store = service(4, "a");
    store.container.mounts.push(data_mount());
    web(&mut cluster, store.clone());
    cluster.settle();
    store.replicas = 2;
    web(&mut cluster, store);
    cluster.settle();
    let numbers: Vec<u64> = all(&cluster).iter().map(|r| r.number).collect();
    assert_eq!(numbers, [1, 2]);
}

#[test]
fn superseded_rollout_is_audited() {
    let mut cluster = Cluster::of(3);
    let both = |web, api| {
        let services = [("web", service(2, web)), ("api", service(1, api))];
        deployment("d", services)
    };
    cluster.deploy(both("a", "a")).unwrap();
    cluster.settle();
    let aborted = |cluster: &Cluster| -> Vec<(String, String)> {
        let events = cluster.state.audit.iter();
        let events = events.filter(|event| event.kind == EventType::RolloutAborted);
        let reported = |key: &str, event: &Event| event.payload[key].clone();
        events
            .map(|e| (reported("service", e), reported("reason", e)))
            .collect()
    };
    let ended = |service: &str| (service.to_owned(), "superseded".to_owned());
    cluster.deploy(both("b", "b")).unwrap();
    cluster.deploy(both("a", "c")).unwrap();
    assert_eq!(aborted(&cluster), [ended("api"), ended("web")]);
    // No replica of `web` was replaced yet, so it no longer needs a rollout.
    let rollouts = &of(&cluster).rollouts;
    assert_eq!(rollouts["web"].status, RolloutStatus::Aborted);
    assert_eq!(rollouts["api"].status, RolloutStatus::InProgress);
    let deployment = DeploymentName::new("d");
    cluster.must(Command::Delete { deployment });
    assert_eq!(aborted(&cluster)[2..], [ended("api")]);
}

#[test]
fn rollout_failure_is_audited_once() {
    let mut cluster = Cluster::of(2);
    web(&mut cluster, service(1, "a"));
    cluster.settle();
    web(&mut cluster, service(1, "b"));
    run(&mut cluster, "b");
    let events = cluster.state.audit.iter();
    let aborted = events.filter(|event| event.kind == EventType::RolloutAborted);
    let reasons: Vec<&String> = aborted.map(|event| &event.payload["reason"]).collect();
    assert_eq!(reasons.len(), 1, "{reasons:?}");
    assert!(reasons[0].starts_with("d-web-2: "), "{reasons:?}");
}

#[test]
fn only_surplus_replicas_are_removed() {
    let mut cluster = Cluster::of(3);
    web(&mut cluster, service(5, "a"));
    cluster.settle();
    let before: Vec<_> = all(&cluster).iter().map(|r| r.id.clone()).collect();
    web(&mut cluster, service(2, "a"));
    cluster.settle();
    let after: Vec<_> = all(&cluster).iter().map(|r| r.id.clone()).collect();
    assert_eq!(after, before[..2]);
}

#[test]
fn regression_swapped_replica_counts_are_not_converged() {
    let mut cluster = Cluster::of(2);
    let both = |a, b| deployment("d", [("a", service(a, "a")), ("b", service(b, "b"))]);
    cluster.deploy(both(3, 1)).unwrap();
    cluster.settle();
    cluster.deploy(both(1, 3)).unwrap();
    cluster.settle();
    let count = |name: &str| {
        let of_service = |r: &&&Replica| r.service.as_str() == name;
        all(&cluster).iter().filter(of_service).count()
    };
    assert_eq!((count("a"), count("b")), (1, 3));
}

#[test]
fn unserving_replica_is_replaced_despite_an_unfilled_slot() {
    let mut cluster = Cluster::of(1);
    let mut single = service(2, "a");
    single.max_replicas_per_node = Some(1);
    single.update.order = Some(UpdateOrder::StopFirst);
    web(&mut cluster, single);
    cluster.settle();
    let old = all(&cluster)[0].id.clone();
    cluster.now.0 += 1;
    cluster.must(Command::Restart {
        deployment: DeploymentName::new("d"),
        service: None,
        recreate: true,
    });
    for _ in 0..20 {
        cluster.obey();
        let fails = all(&cluster)
            .into_iter()
            .filter(|replica| replica.id == old && replica.phase != Phase::Stopping);
        let observations = fails.map(|r| seen(r, ReplicaState::Failed)).collect();
        let node = NodeName::new("n1");
        cluster.must(Command::Observe { node, observations });
        cluster.schedule();
        cluster.now.0 += 1_000;
    }
    let left = all(&cluster);
    let renewed = left.len() == 1 && left[0].id != old && left[0].is_serving();
    assert!(renewed, "{left:?}");
}
