//! Invariants of services with data and of replacements: one node, one writer, and an old replica
//! that runs until the new one can start. Shares no code with the planner.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use jaco_core::cluster::ClusterState;
use jaco_core::cluster::deployment::{Deployment, Phase, Replica, ReplicaState};
use jaco_core::cluster::node::NodeStatus;
use jaco_core::id::{DeploymentName, NodeName, ReplicaId, ServiceName};
use jaco_core::manifest::spec::{Condition, ServiceKind, ServiceSpec};
use jaco_core::ports::container_runtime::ContainerStatus;

use super::node::SimNode;
use super::rule::{Broken, hold};

/// The stateful services, with one replica each. The first two are the same service before and
/// after a rename.
const SERVICES: [(&str, &str); 3] = [("data", "store"), ("data", "base"), ("ledger", "book")];

/// Deployments whose replicas stop before their replacements start.
const STOP_FIRST: [&str; 3] = ["data", "ledger", "agent"];

/// The scheduler waits this long for a node to report on its images.
const SILENCE: Duration = Duration::from_secs(30);

/// The node and the volumes that hold a deployment's data.
#[derive(Debug, PartialEq, Eq)]
struct Home {
    node: NodeName,
    volumes: BTreeSet<String>,
}

/// The data observed so far.
#[derive(Debug, Default)]
pub(super) struct Data {
    homes: BTreeMap<&'static str, Home>,
    /// The last stateful replica that each forcibly removed host abandoned. The host can keep
    /// running it until it learns of its removal.
    given_up: BTreeMap<(NodeName, usize), u64>,
}

impl Data {
    /// Records that the data on a removed host is abandoned.
    pub(super) fn note_removals(&mut self, before: &ClusterState, state: &ClusterState) {
        for node in before.nodes.values() {
            let now = state.nodes.get(&node.name).map(|node| node.member);
            if now == Some(node.member) {
                continue;
            }
            for (i, (deployment, service)) in SERVICES.iter().enumerate() {
                let deployment = state.deployments.get(&DeploymentName::new(deployment));
                let last = deployment.and_then(|it| it.counters.get(&ServiceName::new(service)));
                let key = (node.name.clone(), i);
                self.given_up.insert(key, last.copied().unwrap_or(0));
            }
            self.homes.retain(|_, home| home.node != node.name);
        }
    }

    /// Checks that a single-replica service stays on one node with the same volumes, and that no
    /// volume has two writers.
    pub(super) fn check_homes(&mut self, nodes: &[SimNode]) -> Result<(), Broken> {
        for node in nodes {
            let mut writers: BTreeMap<&String, &ReplicaId> = BTreeMap::new();
            for container in node.engine.containers.values() {
                let known = SERVICES.iter().enumerate().find_map(|(i, (of, service))| {
                    let id = container.replica.as_str();
                    let number = id.strip_prefix(&format!("{of}-{service}-"))?;
                    Some((i, *of, number.parse::<u64>().ok()?))
                });
                let Some((i, deployment, number)) = known else {
                    continue;
                };
                if container.status != ContainerStatus::Running {
                    continue;
                }
                let volumes = node.engine.volumes_of(&container.id);
                for volume in volumes {
                    let other = writers.insert(volume, &container.replica);
                    hold!(
                        other.is_none(),
                        "{} and {other:?} write to {volume}",
                        container.replica
                    );
                }
                let given_up = self.given_up.get(&(node.name.clone(), i));
                if number <= given_up.copied().unwrap_or(0) {
                    continue;
                }
                let here = Home {
                    node: node.name.clone(),
                    volumes: volumes.clone(),
                };
                hold!(!volumes.is_empty(), "{} has no volume", container.replica);
                match self.homes.get(deployment) {
                    Some(home) => hold!(
                        *home == here,
                        "the data of {deployment} moved from {home:?} to {here:?}"
                    ),
                    None => drop(self.homes.insert(deployment, here)),
                }
            }
        }
        Ok(())
    }
}

/// Checks that a serving replica stops only when its replacement can start: its node has the image,
/// and its jobs are complete. Also checks that a rollback does not stop a running job.
pub(super) fn check_stops(
    before: &ClusterState,
    state: &ClusterState,
    nodes: &[SimNode],
) -> Result<(), Broken> {
    for deployment in state.deployments.values().filter(|it| !it.deleting) {
        let Some(was) = before.deployments.get(&deployment.name) else {
            continue;
        };
        let stopped = was.replicas.values().filter(|replica| {
            let now = deployment.replicas.get(&replica.id);
            let node = before.nodes.get(&replica.node).map(|node| node.status());
            runs(replica)
                && now.is_some_and(|now| now.phase != Phase::Active)
                && node == Some(NodeStatus::Ready)
        });
        for replica in stopped {
            check_job(deployment, replica)?;
            if STOP_FIRST.contains(&deployment.name.as_str())
                && replica.service.as_str() != "client"
            {
                check_replaceable(state, deployment, replica, nodes)?;
            }
        }
        for (name, rollout) in &deployment.rollouts {
            let cause = rollout.cause.as_ref().map_or("", |cause| &cause.message);
            let is_late = cause.contains("did not start in time: waits for");
            // A partitioned node might not know yet that the jobs are complete.
            let waited = was.spec().services.get(name);
            let is_open = waited.is_some_and(|service| !are_jobs_done(was, service));
            hold!(!is_late || !is_open, "waiting counts as a failure: {cause}");
        }
    }
    Ok(())
}

fn runs(replica: &Replica) -> bool {
    replica.phase == Phase::Active
        && replica.observed.generation == replica.generation
        && replica.observed.state == ReplicaState::Running
}

fn check_job(deployment: &Deployment, replica: &Replica) -> Result<(), Broken> {
    let Some(job) = deployment.spec().services.get(&replica.service) else {
        return Ok(());
    };
    let of_it = deployment.replicas_of(&replica.service);
    let is_surplus = of_it.count() > job.replicas as usize;
    let returns = deployment.revision().cause.starts_with("rollback");
    hold!(
        job.kind != ServiceKind::Job || !returns || is_surplus,
        "a rollback stops {}, which runs",
        replica.id
    );
    Ok(())
}

fn check_replaceable(
    state: &ClusterState,
    deployment: &Deployment,
    replica: &Replica,
    nodes: &[SimNode],
) -> Result<(), Broken> {
    let lasting = |(name, spec): &(&ServiceName, &ServiceSpec)| {
        spec.kind == ServiceKind::Service && name.as_str() != "client"
    };
    let Some((name, next)) = deployment.spec().services.iter().find(lasting) else {
        return Ok(());
    };
    let of = deployment.service_of(replica).map(|service| service.kind);
    let rollout = deployment.rollouts.get(name).filter(|it| it.is_moving());
    let rollout = rollout.filter(|_| of == Some(ServiceKind::Service));
    let Some(rollout) = rollout.filter(|_| next.spec_hash != replica.spec_hash) else {
        return Ok(());
    };
    let node = nodes.iter().find(|node| node.name == replica.node);
    let has_image = node.is_some_and(|it| it.engine.has_image(&next.container.image));
    let is_silent = state.clock.since(rollout.started_at) >= SILENCE;
    hold!(
        has_image || is_silent,
        "{} stops before its node has {}",
        replica.id,
        next.container.image
    );
    hold!(
        are_jobs_done(deployment, next),
        "{} stops before its jobs are done",
        replica.id
    );
    Ok(())
}

/// Returns true if the jobs that a service depends on are complete in the current revision.
fn are_jobs_done(deployment: &Deployment, service: &ServiceSpec) -> bool {
    let awaited = service
        .depends_on
        .iter()
        .filter(|(_, on)| on.condition == Condition::ServiceCompletedSuccessfully);
    let mut jobs = awaited.filter_map(|(name, _)| deployment.spec().services.get_key_value(name));
    jobs.all(|(name, job)| {
        let is_done = |it: &Replica| it.has_completed() && it.spec_hash == job.spec_hash;
        deployment.replicas_of(name).any(|it| is_done(it))
    })
}
