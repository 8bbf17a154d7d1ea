//! Tests that a failed rollout rolls back to the last healthy revision, if there is one.

use std::time::Duration;

use jaco_core::cluster::Command;
use jaco_core::cluster::deployment::{Deployment, Phase, ReplicaState};
use jaco_core::cluster::rollout::RolloutStatus;
use jaco_core::health::doctor::diagnose;
use jaco_core::id::{DeploymentName, NodeName};
use jaco_core::ports::consensus::ConsensusStatus;
use jaco_core::status::overview::status;
use jaco_core::status::progress::RolloutProgress;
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

#[test]
fn rollback_names_the_failed_service_once() {
    let mut cluster = Cluster::of(2);
    for (others, web) in [("good1", "good1"), ("good2", "bad")] {
        let services = [
            ("beat", service(1, others)),
            ("web", service(1, web)),
            ("worker", service(1, others)),
        ];
        cluster.deploy(deployment("d", services)).unwrap();
        run(&mut cluster);
    }

    let failure = crate::support::updates::details(&cluster);
    assert!(failure.starts_with("web: rolled back: d-web-"), "{failure}");

    let findings = diagnose(&cluster.state, &ConsensusStatus::default(), None).findings;
    let mut problems = findings.iter().map(|finding| &finding.problem);
    assert!(
        problems.any(|problem| problem.contains("was rolled back: web: ")),
        "{findings:?}"
    );
}

#[test]
fn rollout_logs_only_its_start_and_its_end() {
    let mut cluster = Cluster::of(3);
    roll(&mut cluster, 3, "good1");
    cluster
        .deploy(deployment("d", [("web", service(3, "good2"))]))
        .unwrap();

    let mut progress = RolloutProgress::default();
    let mut lines = Vec::new();
    for second in 0..100 {
        let seen = status(&cluster.state, None, None).unwrap();
        lines.extend(progress.update(&seen, Duration::from_secs(second)));

        cluster.schedule();
        cluster.obey();
        cluster.now.0 += 1_000;
    }

    assert_eq!(lines.len(), 2, "{lines:?}");
    assert_eq!(lines[0], "  web: 3 running (0 s)");
    assert_eq!(progress.lines(), lines[1..]);
}
