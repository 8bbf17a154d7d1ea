//! Runs a job again once its work has ended with the containers of a dependency.
//!
//! Suppose that a job creates the topics of a broker without a volume. An update, a stop or the
//! loss of a host leaves the broker empty, so the job must run again, as it does at each `up` of
//! docker compose. A job that can reach a volume may be a migration, and is not repeated.

use crate::cluster::deployment::{Deployment, Observation, Phase, Replica, ReplicaState};
use crate::cluster::queries::kept_data::keeps_data;
use crate::cluster::state::ClusterState;
use crate::id::{DeploymentName, ServiceName};
use crate::manifest::spec::ServiceKind;
use crate::volumes::decide::retries;

/// Reruns the jobs that were placed before all of the service's new replicas.
pub(super) fn after_rollout(
    state: &mut ClusterState,
    name: &DeploymentName,
    service: &ServiceName,
) {
    let oldest = state.deployments[name]
        .replicas_of(service)
        .filter(|replica| replica.phase == Phase::Active)
        .map(|replica| replica.placed_at)
        .min();

    rerun(state, name, service, |job| Some(job.placed_at) < oldest);
}

/// Reruns the jobs if `replica` has just started, and is the only one of its service that runs.
pub(crate) fn after_observation(state: &mut ClusterState, before: &Observation, replica: &Replica) {
    let now = &replica.observed;
    let is_same_run = (is_up(before) || now.started_at.is_some())
        && (&before.container_id, before.started_at) == (&now.container_id, now.started_at);
    let deployment = &state.deployments[&replica.deployment];
    if !is_up(now) || is_same_run || deployment.is_rolling_out(&replica.service) {
        return;
    }

    let has_survivor = || {
        deployment.replicas_of(&replica.service).any(|other| {
            other.id != replica.id && is_up(&other.observed) && !state.is_lost(&other.node)
        })
    };
    if dependents(deployment, &replica.service).next().is_some() && !has_survivor() {
        rerun(state, &replica.deployment, &replica.service, |_| true);
    }
}

fn is_up(seen: &Observation) -> bool {
    use ReplicaState::{Degraded, Running, Starting};

    matches!(seen.state, Starting | Running | Degraded)
}

/// Returns the services that depend on `service`, and can complete.
fn dependents<'a>(
    deployment: &'a Deployment,
    service: &'a ServiceName,
) -> impl Iterator<Item = &'a ServiceName> {
    let services = deployment.spec().services.iter();

    services
        .filter(move |(_, job)| job.may_complete() && job.depends_on.contains_key(service))
        .map(|(job, _)| job)
}

fn rerun(
    state: &mut ClusterState,
    name: &DeploymentName,
    replaced: &ServiceName,
    is_earlier: impl Fn(&Replica) -> bool,
) {
    let deployment = &state.deployments[name];
    let services = &deployment.spec().services;

    // The start of another job loses nothing.
    if services
        .get(replaced)
        .is_none_or(|service| service.kind == ServiceKind::Job)
    {
        return;
    }

    let has_completed = |job: &ServiceName| {
        let mut replicas = deployment.replicas_of(job);
        replicas.any(|replica| replica.has_completed() && is_earlier(replica))
    };
    let reaches_data = |job: &ServiceName| {
        let mut used = deployment.spec().needed_by(job).into_iter().chain([job]);
        used.any(|other| {
            let service = services.get(other);
            service.is_some_and(|service| keeps_data(state, name, service))
        })
    };

    let jobs = Vec::from_iter(
        dependents(deployment, replaced)
            .filter(|job| has_completed(job) && !reaches_data(job))
            // A later version may have changed a database outside the cluster.
            .filter(|job| !deployment.is_overtaken(job))
            .cloned(),
    );
    for job in &jobs {
        retries::rerun_job(state, name, job);
    }
}
