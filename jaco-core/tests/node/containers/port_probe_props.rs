//! Tests routed or published ports that nothing listens on. They are probed until they open, and a
//! rollout stops if new replicas do not listen where the old ones did.

use std::collections::{BTreeMap, BTreeSet};

use jaco_core::cluster::Command;
use jaco_core::cluster::deployment::{Cause, Deployment, Replica, ReplicaState};
use jaco_core::cluster::rollout::RolloutStatus;
use jaco_core::error::ErrorCode;
use jaco_core::id::{DeploymentName, NodeName, ReplicaId};
use jaco_core::manifest::spec::FailureAction;
use jaco_core::node::containers;
use jaco_core::node::containers::readiness::{
    self, ProbeHistory, Probes, SILENT_PORT_PROBE_INTERVAL,
};
use jaco_core::node::containers::report::{self, LocalReportInputs};
use jaco_core::node::health::intervals::RESYNC_INTERVAL;
use jaco_core::ports::container_runtime::{ContainerStatus, ObservedContainer};
use jaco_core::time::Timestamp;
use jaco_testkit::builders::{Cluster, deployment, seen, service};
use proptest::prelude::*;

fn of(cluster: &Cluster) -> &Deployment {
    &cluster.state.deployments[&DeploymentName::new("d")]
}

fn deploy(cluster: &mut Cluster, hash: &str, replicas: u32, action: FailureAction) {
    let mut web = service(replicas, hash);
    web.update.failure_action = action;
    cluster.deploy(deployment("d", [("web", web)])).unwrap();
}

fn nothing_listens(ports: &str) -> Cause {
    Cause {
        code: Some(ErrorCode::PortNotListening),
        message: format!("nothing listens on port {ports}"),
        details: BTreeMap::from([("ports".to_owned(), ports.to_owned())]),
        kind: None,
    }
}

/// Reports every replica with `hash` as running but not listening on `ports`.
fn close_ports(cluster: &mut Cluster, hash: &str, ports: &str) {
    let nodes: Vec<NodeName> = cluster.state.nodes.keys().cloned().collect();
    for node in nodes {
        let closed =
            |r: &&Replica| r.spec_hash.as_str() == hash && r.node == node && r.is_serving();
        let replicas = of(cluster).replicas.values().map(AsRef::as_ref);
        let observations = replicas.filter(closed).map(|replica| {
            let mut observed = seen(replica, ReplicaState::Running);
            observed.observation.cause = Some(nothing_listens(ports));
            observed
        });
        let observations = observations.collect();
        cluster.must(Command::Observe { node, observations });
    }
}

/// Runs the cluster for two minutes, during which each listed spec does not listen on its listed
/// ports.
fn two_minutes(cluster: &mut Cluster, closed: &[(&str, &str)]) {
    for _ in 0..120 {
        cluster.schedule();
        cluster.obey();
        for (hash, ports) in closed {
            close_ports(cluster, hash, ports);
        }
        cluster.now.0 += 1_000;
    }
}

fn serving(cluster: &Cluster, hash: &str) -> BTreeSet<ReplicaId> {
    let replicas = of(cluster).replicas.values();
    let serving = replicas.filter(|r| r.is_serving() && r.spec_hash.as_str() == hash);
    serving.map(|replica| replica.id.clone()).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn non_listening_replicas_do_not_replace_old_ones(
        replicas in 1..5u32,
        action in prop::sample::select(vec![FailureAction::Pause, FailureAction::Rollback]),
    ) {
        let mut cluster = Cluster::of(3);
        deploy(&mut cluster, "a", replicas, action);
        cluster.settle();
        let before = serving(&cluster, "a");
        deploy(&mut cluster, "b", replicas, action);
        two_minutes(&mut cluster, &[("b", "80")]);
        prop_assert_eq!(serving(&cluster, "a"), before);
        let rollout = of(&cluster).rollouts.values().next().unwrap();
        let (status, current) = match action {
            FailureAction::Pause => (RolloutStatus::Paused, 2),
            _ => (RolloutStatus::RolledBack, 3),
        };
        prop_assert_eq!((rollout.status, of(&cluster).current), (status, current));
        let why = &rollout.cause.as_ref().unwrap().message;
        prop_assert!(why.ends_with(": nothing listens on port 80"), "{}", why);
    }

    #[test]
    fn port_that_was_never_open_does_not_block_a_rollout(
        replicas in 1..5u32,
        more in any::<bool>(),
    ) {
        let mut cluster = Cluster::of(3);
        deploy(&mut cluster, "a", replicas, FailureAction::Pause);
        cluster.settle();
        close_ports(&mut cluster, "a", "80, 81");
        deploy(&mut cluster, "b", replicas, FailureAction::Pause);
        let now = if more { "80, 82" } else { "80" };
        two_minutes(&mut cluster, &[("a", "80, 81"), ("b", now)]);
        let (status, left) = if more {
            (RolloutStatus::Paused, replicas as usize)
        } else {
            (RolloutStatus::Completed, 0)
        };
        prop_assert_eq!(of(&cluster).rollouts.values().next().unwrap().status, status);
        prop_assert_eq!(serving(&cluster, "a").len(), left);
    }

    #[test]
    fn port_that_opens_late_completes_the_rollout(opens in 1..60u64) {
        let mut cluster = Cluster::of(3);
        deploy(&mut cluster, "a", 1, FailureAction::Rollback);
        cluster.settle();
        deploy(&mut cluster, "b", 1, FailureAction::Rollback);
        for second in 0..120 {
            cluster.schedule();
            cluster.obey();
            if second < opens {
                close_ports(&mut cluster, "b", "80");
            }
            cluster.now.0 += 1_000;
        }
        prop_assert_eq!(of(&cluster).current, 2);
        prop_assert_eq!(serving(&cluster, "b").len(), 1);
        prop_assert_eq!(serving(&cluster, "a").len(), 0);
    }

    #[test]
    fn closed_ports_are_parsed_from_the_cause(
        ports in prop::collection::btree_set(any::<u16>(), 1..5),
    ) {
        let mut cluster = Cluster::of(1);
        deploy(&mut cluster, "a", 1, FailureAction::Pause);
        cluster.settle();
        let reported: Vec<String> = ports.iter().map(u16::to_string).collect();
        close_ports(&mut cluster, "a", &reported.join(", "));
        let replica = of(&cluster).replicas.values().next().unwrap();
        prop_assert_eq!(replica.observed.silent_ports(), ports);
    }
}

/// Returns a long-running container for `replica`.
fn container(replica: &Replica) -> ObservedContainer {
    ObservedContainer {
        id: replica.observed.container_id.clone().unwrap(),
        replica: replica.id.clone(),
        generation: replica.generation,
        spec_hash: replica.spec_hash.to_string(),
        status: ContainerStatus::Running,
        exit_code: 0,
        oom_killed: false,
        health: None,
        started_at: Some(Timestamp(0)),
        finished_at: None,
        error: String::new(),
    }
}

#[test]
fn closed_port_is_reported_once_the_container_is_up() {
    let mut cluster = Cluster::of(1);
    deploy(&mut cluster, "a", 1, FailureAction::Pause);
    cluster.settle();
    let replica = cluster.state.replicas().next().unwrap();
    let mut refuses = ProbeHistory::default();
    (0..2).for_each(|_| refuses.note(false));
    let probes = Probes::from([(80, refuses)]);
    let (container, ports) = (container(replica), BTreeSet::from([80]));
    let (web, later) = (service(1, "a"), Timestamp(60_000));
    let seen = readiness::assess(replica, &web, &container, &ports, &probes, later);
    assert_eq!(seen.state, ReplicaState::Running);
    assert_eq!(seen.cause, Some(nothing_listens("80")));
}

#[test]
fn closed_port_is_probed_until_it_opens() {
    let mut cluster = Cluster::of(1);
    deploy(&mut cluster, "a", 1, FailureAction::Pause);
    cluster.settle();
    let node = cluster.state.nodes.keys().next().unwrap().clone();
    let asked = |cluster: &Cluster| {
        let desired = containers::desired(&cluster.state, &node);
        let replica = &desired.values().next().unwrap().replica;
        let again = report::next_check(&desired, &LocalReportInputs::default(), cluster.now);
        (readiness::needs_probe(replica, &container(replica)), again)
    };
    assert_eq!(asked(&cluster), (false, RESYNC_INTERVAL));
    close_ports(&mut cluster, "a", "80");
    assert_eq!(asked(&cluster), (true, SILENT_PORT_PROBE_INTERVAL));
    cluster.obey();
    assert_eq!(asked(&cluster), (false, RESYNC_INTERVAL));
}

#[test]
fn only_a_refusal_closes_an_open_port() {
    let mut history = ProbeHistory::default();
    history.note(true);

    history.note_no_response();
    assert_eq!(history.misses, 0);

    history.note(false);
    history.note_no_response();
    assert_eq!(history.misses, 2);
}
