//! Tests that a failed rollout rolls back to the last healthy revision, if there is one.

use jaco_core::cluster::Command;
use jaco_core::cluster::deployment::{Deployment, Phase, ReplicaState};
use jaco_core::cluster::rollout::RolloutStatus;
use jaco_core::id::{DeploymentName, NodeName};
use jaco_testkit::builders::{Cluster, deployment, seen, service};
use proptest::prelude::*;

fn of(cluster: &Cluster) -> &Deployment {
    &cluster.state.deployments[&DeploymentName::new("d")]
}

/// Advances time until the cluster is stable. Replicas of bad revisions fail.
fn run(cluster: &mut Cluster) {
    let mut idle = 0;
    for _ in 0..500 {
        // Failed replicas are restarted without end, so only rollouts count as activity.
        cluster.schedule();
        let mut rollouts = of(cluster).rollouts.values();
        let is_moving = rollouts.any(|rollout| rollout.is_moving());
        idle = if is_moving { 0 } else { idle + 1 };
        if idle > 70 {
            return;
        }
        cluster.obey();
        let nodes: Vec<NodeName> = cluster.state.nodes.keys().cloned().collect();
        for node in nodes {
            let replicas = of(cluster).replicas.values();
            let bad = replicas.filter(|replica| {
                let is_bad = replica.spec_hash.as_str().starts_with("bad");
                is_bad && replica.node == node && replica.phase != Phase::Stopping
            });
            let observations = bad.map(|r| seen(r, ReplicaState::Failed)).collect();
            cluster.must(Command::Observe { node, observations });
        }
        cluster.now.0 += 1_000;
    }
    panic!("the cluster did not converge");
}

/// Applies a revision, runs its rollout to the end and returns the resulting spec hash.
fn roll(cluster: &mut Cluster, replicas: u32, hash: &str) -> String {
    let web = service(replicas, hash);
    cluster.deploy(deployment("d", [("web", web)])).unwrap();
    run(cluster);
    of(cluster).spec().services["web"].spec_hash.to_string()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn failed_rollout_returns_to_last_healthy_revision_if_any(
        revisions in prop::collection::vec(any::<bool>(), 1..6),
        replicas in 1..4u32,
    ) {
        let mut cluster = Cluster::of(3);
        let mut whole = None;
        for (number, is_good) in revisions.into_iter().enumerate() {
            let hash = format!("{}{number}", if is_good { "good" } else { "bad" });
            let ends_at = roll(&mut cluster, replicas, &hash);
            if is_good {
                whole = Some(hash.clone());
            }
            prop_assert_eq!(&ends_at, whole.as_ref().unwrap_or(&hash));
            if whole.is_none() && number > 0 {
                let rollout = &of(&cluster).rollouts["web"];
                prop_assert_eq!(rollout.status, RolloutStatus::Paused);
                let cause = &rollout.cause.as_ref().unwrap().message;
                prop_assert!(cause.contains("no earlier revision"), "{}", cause);
            }
        }
    }
}

#[test]
fn rollback_prefers_last_healthy_revision() {
    let mut cluster = Cluster::of(2);
    roll(&mut cluster, 2, "good");
    let one = of(&cluster).replicas.values().next().unwrap().clone();
    cluster.must(Command::Observe {
        node: one.node.clone(),
        observations: vec![seen(&one, ReplicaState::Failed)],
    });
    assert_eq!(roll(&mut cluster, 2, "bad"), "good");
}

#[test]
fn last_healthy_revision_is_never_pruned() {
    let mut cluster = Cluster::of(2);
    roll(&mut cluster, 1, "good");
    for number in 0..15 {
        assert_eq!(roll(&mut cluster, 1, &format!("bad{number}")), "good");
    }
}
