//! Checks that a rollout keeps enough replicas, and stops one only when its successor can start.

use std::sync::Arc;
use std::time::Duration;

use jaco_core::cluster::ClusterState;
use jaco_core::cluster::deployment::{Deployment, Phase, Replica, ReplicaState};
use jaco_core::cluster::node::NodeStatus;
use jaco_core::id::ServiceName;
use jaco_core::manifest::spec::{Condition, Placement, ServiceKind, ServiceSpec};

use super::rule::{Broken, hold};
use crate::sim::world::host::SimHost;

/// Deployments whose replicas stop before their replacements start.
const STOP_FIRST: [&str; 4] = ["db", "store", "ledger", "agent"];

/// The scheduler waits this long for a node to report on its images.
const SILENCE: Duration = Duration::from_secs(30);

/// Checks that a scheduler step leaves the desired number of serving replicas, minus those being
/// replaced.
pub(crate) fn check_floor(before: &ClusterState, after: &ClusterState) -> Result<(), Broken> {
    for (name, was) in &before.deployments {
        let Some(now) = after
            .deployments
            .get(name)
            .filter(|deployment| !deployment.deleting)
        else {
            continue;
        };
        // A deployment's only service can have been renamed; replicas of the old name count too.
        let is_single = now.spec().services.len() == 1;
        for (service, spec) in &now.spec().services {
            let belongs =
                |replica: &&std::sync::Arc<Replica>| is_single || replica.service == *service;
            let taken = was.replicas.values().filter(belongs);
            let taken = taken.filter(|replica| {
                let left = now.replicas.get(&replica.id);
                runs(replica) && left.is_some_and(|left| left.phase != Phase::Active)
            });
            let serving = now.replicas.values().filter(belongs);
            let serving = serving.filter(|replica| runs(replica)).count();
            let floor = match spec.update.parallelism {
                0 => 0,
                some => spec.replicas.saturating_sub(some) as usize,
            };
            let free = spec.placement == Placement::Global || spec.kind == ServiceKind::Job;
            hold!(
                free || taken.count() == 0 || serving >= floor,
                "{name}/{service} falls to {serving} of {floor}"
            );
        }
    }
    Ok(())
}

/// Checks that a serving replica stops only when its replacement can start: its node has the image,
/// and its jobs are complete. Also checks that a rollback does not stop a running job.
pub(crate) fn check_stops(
    before: &ClusterState,
    state: &ClusterState,
    nodes: &[Arc<SimHost>],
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
            if STOP_FIRST.contains(&deployment.name.as_str()) {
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
    let returns = deployment.is_rolled_back();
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
    nodes: &[Arc<SimHost>],
) -> Result<(), Broken> {
    let lasting = |(_, spec): &(&ServiceName, &ServiceSpec)| spec.kind == ServiceKind::Service;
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
    let has_image =
        node.is_some_and(|host| host.machine.runtime.holds(&next.container.reference()));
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
