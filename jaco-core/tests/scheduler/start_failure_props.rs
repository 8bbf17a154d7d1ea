//! Tests how a node handles a container that Docker failed to start.

use std::time::Duration;

use jaco_core::cluster::Command;
use jaco_core::cluster::deployment::ReplicaState;
use jaco_core::error::ErrorCode;
use jaco_core::id::{DeploymentName, NodeName, ReplicaId};
use jaco_core::manifest::spec::{DeploymentSpec, Placement};
use jaco_core::node::containers;
use jaco_core::node::containers::report::{self, LocalReportInputs};
use jaco_core::ports::RuntimeError;
use jaco_testkit::builders::{Cluster, deployment, service};

fn no_space() -> RuntimeError {
    RuntimeError::Refused("no space".to_owned())
}

#[test]
fn failed_start_is_retried_only_as_a_new_generation() {
    let mut cluster = Cluster::of(1);
    cluster
        .deploy(deployment("d", [("web", service(1, "a"))]))
        .unwrap();
    cluster.schedule();
    let (id, node) = (ReplicaId::new("d-web-1"), NodeName::new("n1"));
    let mut local = LocalReportInputs::default();
    let desired = containers::desired(&cluster.state, &node);
    local.note_refusal(&desired[&id].replica, no_space());
    assert!(!report::may_start(&desired[&id], &local, cluster.now));
    let observations = report::changes(&desired, &local, cluster.now);
    cluster.must(Command::Observe {
        node: node.clone(),
        observations,
    });
    cluster.now = cluster.now + Duration::from_secs(1);
    assert!(cluster.schedule(), "the scheduler restarts it");
    let desired = containers::desired(&cluster.state, &node);
    assert!(report::may_start(&desired[&id], &local, cluster.now));
}

#[test]
fn unanswered_start_is_repeated_before_it_counts() {
    let mut cluster = Cluster::of(1);
    cluster.deploy(agent("a")).unwrap();
    cluster.schedule();
    let desired = containers::desired(&cluster.state, &NodeName::new("n1"));
    let wanted = &desired[&ReplicaId::new("d-agent-n1")];
    let mut local = LocalReportInputs::default();

    for state in [
        ReplicaState::Pending,
        ReplicaState::Pending,
        ReplicaState::Failed,
    ] {
        assert!(report::may_start(wanted, &local, cluster.now));
        let error = RuntimeError::Unreachable("no response within 10 s".to_owned());
        local.note_refusal(&wanted.replica, error);

        let seen = report::changes(&desired, &local, cluster.now);
        assert_eq!(seen[0].observation.state, state);
    }
    assert!(!report::may_start(wanted, &local, cluster.now));
}

#[test]
fn failed_start_is_reported_with_its_code() {
    let mut cluster = Cluster::of(1);
    cluster.deploy(agent("a")).unwrap();
    cluster.schedule();
    let desired = containers::desired(&cluster.state, &NodeName::new("n1"));
    let volume = || "data".to_owned();
    for (refusal, code) in [
        (no_space(), ErrorCode::DockerError),
        (
            RuntimeError::ExternalVolumeMissing(volume()),
            ErrorCode::ExternalVolumeMissing,
        ),
        (
            RuntimeError::VolumeNotOwned(volume()),
            ErrorCode::VolumeNotOwned,
        ),
    ] {
        let mut local = LocalReportInputs::default();
        local.note_refusal(&desired[&ReplicaId::new("d-agent-n1")].replica, refusal);
        let seen = report::changes(&desired, &local, cluster.now);
        let cause = seen[0].observation.cause.as_ref().unwrap();
        assert_eq!(cause.code, Some(code));
    }
}

fn agent(hash: &str) -> DeploymentSpec {
    let mut agent = service(0, hash);
    agent.placement = Placement::Global;
    deployment("d", [("agent", agent)])
}

#[test]
fn global_replacement_increments_the_generation() {
    let mut cluster = Cluster::of(2);
    for (hash, generation) in [("a", 1), ("b", 2), ("c", 3)] {
        cluster.deploy(agent(hash)).unwrap();
        cluster.settle();
        let replicas: Vec<_> = cluster.state.replicas().collect();
        assert_eq!(replicas.len(), 2);
        for replica in replicas {
            assert_eq!(replica.id.as_str(), format!("d-agent-{}", replica.node));
            assert_eq!(
                (replica.spec_hash.as_str(), replica.generation),
                (hash, generation)
            );
        }
    }
}

#[test]
fn failed_start_does_not_affect_a_later_replica() {
    let mut cluster = Cluster::of(1);
    let (id, node) = (ReplicaId::new("d-agent-n1"), NodeName::new("n1"));
    cluster.deploy(agent("a")).unwrap();
    cluster.schedule();
    let mut local = LocalReportInputs::default();
    let desired = containers::desired(&cluster.state, &node);
    local.note_refusal(&desired[&id].replica, no_space());
    assert!(!report::may_start(&desired[&id], &local, cluster.now));
    let seen = report::changes(&desired, &local, cluster.now);
    assert_eq!(seen[0].observation.state, ReplicaState::Failed);

    // After the deployment is deleted, its successor reuses both the name and the generation.
    cluster.now = cluster.now + Duration::from_secs(1);
    cluster.must(Command::Delete {
        deployment: DeploymentName::new("d"),
    });
    cluster.settle();
    cluster.deploy(agent("b")).unwrap();
    cluster.schedule();
    let desired = containers::desired(&cluster.state, &node);
    assert_eq!(desired[&id].replica.generation, 1);
    assert!(report::may_start(&desired[&id], &local, cluster.now));
    let seen = report::changes(&desired, &local, cluster.now);
    assert_eq!(seen[0].observation.state, ReplicaState::Pending);
}
