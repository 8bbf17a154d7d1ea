//! Updates of `shop` on nodes that respect gates, and whose hooks run until a test ends them.

use std::sync::Arc;
use std::time::Duration;

use jaco_core::cluster::deployment::{Phase, Replica, ReplicaState};
use jaco_core::cluster::update_action::UpdateAction;
use jaco_core::cluster::{Applied, Command};
use jaco_core::node::containers::gates::gates;
use jaco_core::node::containers::replacement;
use jaco_core::status::overview::{report, status};
use jaco_core::status::verdict::{ChangeState, DeploymentCondition};
use jaco_testkit::builders::{Cluster, seen, serving_images};

use super::copies::set_store;
use super::shop;

/// Runs the cluster for half a minute.
pub fn run(cluster: &mut Cluster) {
    for _ in 0..30 {
        cluster.schedule();
        run_nodes(cluster);
    }
}

/// Simulates the nodes for one second.
pub fn run_nodes(cluster: &mut Cluster) {
    let deployment = Arc::clone(&cluster.state.deployments["shop"]);

    for replica in deployment.replicas.values() {
        let may_start = gates(&deployment, replica)
            .iter()
            .all(|gate| gate.satisfied);
        let state = match replica.state() {
            _ if cluster.state.is_lost(&replica.node) => continue,
            _ if replica.phase == Phase::Stopping => ReplicaState::Stopped,
            ReplicaState::Pending if may_start => ReplicaState::Running,
            ReplicaState::Pending => continue,
            _ => replica.observed.state,
        };

        let mut seen = seen(replica, state);
        seen.observation.replacement = replacement::fetched(&deployment, replica);
        cluster.must(Command::Observe {
            node: replica.node.clone(),
            observations: vec![seen],
        });
    }
    cluster.now = cluster.now + Duration::from_secs(1);
}

pub fn update(cluster: &mut Cluster, settings: &str, compose: &str, tag: u32) {
    shop::apply(cluster, settings, &compose.replace("TAG", &tag.to_string())).unwrap();
    run(cluster);
}

/// Returns a cluster that runs version 1.
pub fn deployed(settings: &str, compose: &str) -> Cluster {
    let mut cluster = Cluster::of(3);
    if settings.contains("on_update") {
        set_store(&mut cluster);
    }
    update(&mut cluster, settings, compose, 1);
    while !hooks(&cluster).is_empty() {
        end_hook(&mut cluster, ReplicaState::Completed);
    }

    assert_eq!(outcome(&cluster), WaitOutcome::Steady);
    cluster
}

pub fn hooks(cluster: &Cluster) -> Vec<Arc<Replica>> {
    cluster
        .state
        .replicas()
        .filter(|replica| replica.service.is_one_off() && replica.is_serving())
        .cloned()
        .collect()
}

/// Ends the only running hook.
pub fn end_hook(cluster: &mut Cluster, state: ReplicaState) {
    let [hook] = hooks(cluster).try_into().unwrap();

    shop::observe(cluster, &hook, state);
    run(cluster);
}

/// Returns the sorted images of a service's serving replicas.
pub fn serving(cluster: &Cluster, service: &str) -> Vec<String> {
    serving_images(&cluster.state, Some(service))
}

/// The state of a change, as a waiting client sees it.
#[derive(Debug, PartialEq, Eq)]
pub enum WaitOutcome {
    Steady,
    Moving,
    Stuck(String),
}

/// Returns the outcome in the verdict on the first deployment.
pub fn outcome(cluster: &Cluster) -> WaitOutcome {
    let report = report(&cluster.state, &Default::default(), None, None).unwrap();
    let verdict = &report.verdicts[0];

    match verdict.change {
        ChangeState::Complete => WaitOutcome::Steady,
        ChangeState::Blocked => {
            let obstacle = verdict.obstacle().or(verdict.conditions.first());
            WaitOutcome::Stuck(obstacle.map(DeploymentCondition::sentence).unwrap())
        }
        _ => WaitOutcome::Moving,
    }
}

pub fn details(cluster: &Cluster) -> String {
    let status = status(&cluster.state, None, None).unwrap();
    let details = status.deployments[0].status_details.iter();

    Vec::from_iter(details.map(|(subject, why)| format!("{subject}: {why}"))).join("; ")
}

pub fn act(cluster: &mut Cluster, action: UpdateAction) -> Applied {
    let applied = cluster.apply(Command::SteerUpdate("shop".into(), action));
    run(cluster);

    applied
}
