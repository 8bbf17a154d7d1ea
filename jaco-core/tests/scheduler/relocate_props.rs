//! Tests that a replica that fails only on its node is relocated once.

use std::assert_matches;
use std::collections::BTreeSet;

use jaco_core::cluster::Command;
use jaco_core::cluster::audit::EventType;
use jaco_core::cluster::deployment::{Replica, ReplicaState};
use jaco_core::id::NodeName;
use jaco_core::manifest::spec::{NetworkMode, Placement, ServiceKind, ServiceSpec};
use jaco_testkit::builders::{Cluster, data_mount, deployment, seen, service};
use proptest::prelude::*;

use crate::support::updates::{WaitOutcome, outcome};

fn web(cluster: &mut Cluster, service: ServiceSpec) {
    let base = jaco_testkit::builders::service(1, "base");
    let services = [("base", base), ("web", service)];
    cluster.deploy(deployment("d", services)).unwrap();
}

fn replicas(cluster: &Cluster) -> Vec<Replica> {
    let of_web = |replica: &&std::sync::Arc<Replica>| replica.service.as_str() == "web";
    let replicas = cluster.state.replicas().filter(of_web);
    replicas.map(|replica| (**replica).clone()).collect()
}

/// Simulates nodes that follow the plan, except that replicas on the `bad` nodes fail.
fn execute_with_failures(cluster: &mut Cluster, bad: &BTreeSet<NodeName>) {
    cluster.obey();
    for replica in replicas(cluster) {
        if bad.contains(&replica.node) && !replica.is_stopped() {
            let observations = vec![seen(&replica, ReplicaState::Failed)];
            let node = replica.node.clone();
            cluster.must(Command::Observe { node, observations });
        }
    }
}

/// Advances the cluster minute by minute for an hour. Failed replicas are restarted without end.
fn run(cluster: &mut Cluster, bad: &BTreeSet<NodeName>) {
    for _ in 0..60 {
        cluster.schedule();
        execute_with_failures(cluster, bad);
        cluster.now.0 += 60_000;
    }
}

fn bad(nodes: &[usize]) -> BTreeSet<NodeName> {
    let name = |number: &usize| NodeName::new(format!("n{number}"));
    nodes.iter().map(name).collect()
}

fn moves(cluster: &Cluster) -> usize {
    let events = cluster.state.audit.iter();
    let moved = |kind: EventType| kind == EventType::RebalanceMoved;
    events.filter(|event| moved(event.kind)).count()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn replica_failing_on_one_node_ends_up_elsewhere(
        replicas_wanted in 1..7u32,
        sick in 1..4usize,
    ) {
        let mut cluster = Cluster::of(3);
        web(&mut cluster, service(replicas_wanted, "a"));
        run(&mut cluster, &bad(&[sick]));
        let all = replicas(&cluster);
        prop_assert_eq!(all.len(), replicas_wanted as usize);
        prop_assert!(all.iter().all(Replica::is_serving), "{all:?}");
        // Each replica moved once, and none is moved back to the failing node.
        let fled = all.iter().filter(|replica| replica.fled_from.is_some()).count();
        prop_assert_eq!(moves(&cluster), fled);
    }

    #[test]
    fn replica_is_relocated_at_most_once(
        replicas_wanted in 1..7u32,
        sick in prop::sample::subsequence(vec![1, 2, 3, 4], 0..=4),
    ) {
        let mut cluster = Cluster::of(4);
        web(&mut cluster, service(replicas_wanted, "a"));
        run(&mut cluster, &bad(&sick));
        prop_assert!(moves(&cluster) <= replicas_wanted as usize);
    }
}

#[test]
fn replica_failing_everywhere_is_not_moved() {
    let mut cluster = Cluster::of(3);
    web(&mut cluster, service(3, "a"));
    run(&mut cluster, &bad(&[1, 2, 3]));
    assert_eq!(moves(&cluster), 0);
    assert_matches!(outcome(&cluster), WaitOutcome::Stuck(_));
}

#[test]
fn replica_about_to_relocate_is_not_shown_as_exhausted() {
    let mut cluster = Cluster::of(2);
    web(&mut cluster, service(1, "a"));
    cluster.schedule();
    let sick = BTreeSet::from([replicas(&cluster)[0].node.clone()]);
    while moves(&cluster) == 0 {
        execute_with_failures(&mut cluster, &sick);
        assert_eq!(outcome(&cluster), WaitOutcome::Moving);
        cluster.now.0 += 60_000;
        cluster.schedule();
    }
    run(&mut cluster, &sick);
    assert_eq!(outcome(&cluster), WaitOutcome::Steady);
    assert!(!sick.contains(&replicas(&cluster)[0].node));
}

#[test]
fn apply_resets_relocation_history() {
    let mut cluster = Cluster::of(2);
    web(&mut cluster, service(2, "a"));
    run(&mut cluster, &bad(&[2]));
    assert!(replicas(&cluster).iter().all(|r| r.node.as_str() == "n1"));
    web(&mut cluster, service(2, "a"));
    assert_eq!(moves(&cluster), 1);
    web(&mut cluster, service(3, "a"));
    run(&mut cluster, &bad(&[]));
    let here = |r: &&Replica| r.node.as_str() == "n2";
    assert!(replicas(&cluster).iter().filter(here).count() > 0);
}

#[test]
fn pinned_replicas_are_not_relocated() {
    let bind: [fn(&mut ServiceSpec); 5] = [
        |spec| spec.container.mounts.push(data_mount()),
        |spec| spec.placement = Placement::Global,
        |spec| spec.placement = Placement::Hosts(vec!["n1".into()]),
        |spec| spec.kind = ServiceKind::Job,
        |spec| {
            spec.network_mode = NetworkMode::Service("base".into());
            spec.networks.clear();
        },
    ];
    for bind in bind {
        let mut cluster = Cluster::of(3);
        let mut spec = service(1, "a");
        bind(&mut spec);
        web(&mut cluster, spec);
        cluster.schedule();
        let sick = BTreeSet::from([replicas(&cluster)[0].node.clone()]);
        run(&mut cluster, &sick);
        assert_eq!(moves(&cluster), 0);
    }
}
