//! The conditions of replicas that the planner has placed, and that do not serve yet.

use super::model::{ConditionKind, DeploymentCondition};
use crate::cluster::deployment::{Deployment, ReplicaState, RevisionCause};
use crate::cluster::incidents::{ProblemKind, Topic};
use crate::cluster::rollout::Rollout;
use crate::cluster::state::ClusterState;
use crate::error::ErrorCode;
use crate::id::ServiceName;
use crate::ingress::view::failing_routes;
use crate::manifest::spec::ServiceKind;
use crate::status::replica::{self, ReplicaRow};
use crate::status::service_progress::ServiceProgress;

/// Returns the condition of a service whose replicas have failed, or cannot get their image.
pub(super) fn failures(
    state: &ClusterState,
    deployment: &Deployment,
    progress: &ServiceProgress,
) -> Option<DeploymentCondition> {
    let name = &progress.service;
    let idle = idle_rows(state, deployment, name);
    // A restart is about to replace these, so their failures are not its outcome.
    let is_renewed = |row: &ReplicaRow| {
        let rollout = deployment
            .rollouts
            .get(name)
            .filter(|rollout| rollout.is_moving());
        rollout.is_some_and(|rollout| rollout.renews(&deployment.replicas[&row.id]))
    };
    let stuck = idle
        .iter()
        .filter(|row| !is_renewed(row))
        .find_map(|row| row.stuck_reason(deployment.current));

    // A failed job is about to fail the rollouts that wait for it, whose outcome is more useful.
    let is_overtaken = deployment.spec().services[name].may_complete()
        && idle
            .iter()
            .any(|row| row.code == Some(ErrorCode::RestartExhausted))
        && !deployment.is_rolling_out(name)
        && deployment.rollouts.values().any(Rollout::is_moving);
    let kind = if stuck.is_some() && is_unrelated_job(deployment, name) {
        ConditionKind::JobFailed
    } else if stuck.is_some() && !is_overtaken {
        ConditionKind::ReplicaStuck
    } else {
        ConditionKind::ReplicaFailed
    };

    let failed = idle.iter().find(|row| row.state == ReplicaState::Failed);
    let reason = stuck.or_else(|| failed.map(describe))?;
    let message = match progress.failed {
        0 => reason,
        failed => format!("{failed} of {} replicas failed: {reason}", progress.wanted),
    };

    let mut condition = DeploymentCondition::of_service(kind, name, message);
    report_exhausted(
        &mut condition,
        &format!("{}/{name}", deployment.name),
        &idle,
    );
    Some(condition)
}

/// Returns true for a job that no service needs, and that had failed before a scale or restart.
fn is_unrelated_job(deployment: &Deployment, name: &ServiceName) -> bool {
    let revision = deployment.revision();
    let services = &revision.spec.services;

    matches!(
        revision.cause,
        RevisionCause::Scale { .. } | RevisionCause::Restart(_)
    ) && services[name].kind == ServiceKind::Job
        && services
            .values()
            .all(|service| !service.depends_on.contains_key(name))
        && deployment
            .replicas_of(name)
            .all(|replica| replica.state() == ReplicaState::Failed && replica.seen_at < revision.at)
}

fn report_exhausted(condition: &mut DeploymentCondition, target: &str, rows: &[ReplicaRow]) {
    let exhausted: Vec<String> = rows
        .iter()
        .filter(|row| row.code == Some(ErrorCode::RestartExhausted))
        .map(describe)
        .collect();

    let problem = match exhausted.as_slice() {
        [] => return,
        [one] => one.clone(),
        all => format!("{} replicas of {target} failed; {}", all.len(), all[0]),
    };
    let advice =
        format!("see `jaco logs {target}`, fix the cause, then run `jaco restart {target}`");
    condition.report_as(
        Topic::of(ProblemKind::ReplicaGivenUp, target),
        problem,
        advice,
    );
}

/// Returns what remains to be done for a service that nothing blocks.
pub(super) fn outstanding(
    state: &ClusterState,
    deployment: &Deployment,
    progress: &ServiceProgress,
) -> Option<DeploymentCondition> {
    let name = &progress.service;
    if progress.is_converged() && !deployment.is_rolling_out(name) {
        return running_job(deployment, name).or_else(|| ended_server(deployment, name));
    }

    if let Some(stop) = super::copies::stop(state, deployment, name) {
        return Some(stop);
    }

    let idle = idle_rows(state, deployment, name);
    let message = match idle.iter().find(|row| row.message.is_some()) {
        Some(row) => describe(row),
        None if progress.ready < progress.wanted => {
            format!(
                "{} of {} replicas are ready",
                progress.ready, progress.wanted
            )
        }
        None if progress.is_converged() => "watching its replicas".to_owned(),
        None => "waiting for replicas to stop".to_owned(),
    };
    Some(DeploymentCondition::of_service(
        ConditionKind::AwaitsReplicas,
        name,
        message,
    ))
}

/// Returns the condition of a service that the files no longer have, while a container of it runs.
pub(super) fn of_removed_service(
    state: &ClusterState,
    deployment: &Deployment,
) -> Option<DeploymentCondition> {
    let replica = deployment.replicas.values().find(|replica| {
        deployment.next(&replica.service).is_none()
            && !replica.service.is_one_off()
            && !state.is_lost(&replica.node)
    })?;

    let message = "waiting for the replicas of this removed service to stop";
    let subject = replica.service.as_str();
    Some(DeploymentCondition::new(
        ConditionKind::AwaitsReplicas,
        subject,
        message,
    ))
}

/// Returns the condition of a job that has started since the last update. An older run is not part
/// of the change, and may take hours.
fn running_job(deployment: &Deployment, name: &ServiceName) -> Option<DeploymentCondition> {
    if deployment.spec().services[name].kind != ServiceKind::Job {
        return None;
    }

    let mut newest_first = deployment.revisions.values().rev();
    let update = newest_first.find(|revision| revision.is_update())?;
    let running = deployment
        .replicas_of(name)
        .find(|replica| !replica.has_completed() && replica.seen_at >= update.at)?;

    let message = format!("the job {} has not completed", running.id);
    Some(DeploymentCondition::of_service(
        ConditionKind::AwaitsJob,
        name,
        message,
    ))
}

/// Returns the condition of a routed service whose replicas have all completed, as they do if the
/// server forks into the background.
fn ended_server(deployment: &Deployment, name: &ServiceName) -> Option<DeploymentCondition> {
    let first = deployment.replicas_of(name).next()?;
    let has_ended = deployment
        .replicas_of(name)
        .all(|replica| replica.has_completed());

    (has_ended && deployment.is_routed(name)).then(|| {
        let message = format!("{} exited with code 0, so its routes answer 502", first.id);
        DeploymentCondition::of_service(ConditionKind::ReplicaStuck, name, message)
    })
}

/// Returns a condition for each route or service whose replicas all run, and refuse connections.
pub(super) fn closed_ports(deployment: &Deployment) -> Vec<DeploymentCondition> {
    let closed = failing_routes::open_routes(deployment)
        .filter(|route| is_closed(deployment, &route.service, route.port));

    closed
        .map(|route| {
            let message = format!(
                "nothing listens on port {} of {}",
                route.port, route.service
            );
            let label = failing_routes::label(route);
            let mut condition =
                DeploymentCondition::new(ConditionKind::PortClosed, &label, message);

            let advice = "correct the route's `port`, or make the service listen on 0.0.0.0";
            let topic = Topic::of(ProblemKind::RouteFailing, &failing_routes::name(route));
            condition.report_as(topic, condition.sentence(), advice.to_owned());
            condition
        })
        .chain(closed_services(deployment))
        .collect()
}

/// Returns a condition for each service without a route that refuses all its published ports. One
/// of several may be closed on purpose, like that of a debugger.
fn closed_services(deployment: &Deployment) -> impl Iterator<Item = DeploymentCondition> {
    let services = deployment.spec().services.iter();

    services.filter_map(|(name, service)| {
        let port = service.ports.first()?.container;
        let mut ports = service.ports.iter();
        if deployment.is_routed(name)
            || !ports.all(|port| is_closed(deployment, name, port.container))
        {
            return None;
        }

        let message = format!("nothing listens on its published port {port}");
        let mut condition =
            DeploymentCondition::new(ConditionKind::PortClosed, name.as_str(), message);
        let advice = "correct its `ports`, or make it listen on 0.0.0.0";
        let topic = Topic::of(
            ProblemKind::ServiceDown,
            &format!("{}/{name}", deployment.name),
        );
        condition.report_as(topic, condition.sentence(), advice.to_owned());
        Some(condition)
    })
}

fn is_closed(deployment: &Deployment, service: &ServiceName, port: u16) -> bool {
    let replicas = deployment.replicas_of(service);
    let mut serving = replicas.filter(|replica| replica.is_serving()).peekable();

    serving.peek().is_some()
        && serving.all(|replica| replica.observed.silent_ports().contains(&port))
}

/// Returns the current replicas of a service that neither run nor have completed.
fn idle_rows(state: &ClusterState, deployment: &Deployment, name: &ServiceName) -> Vec<ReplicaRow> {
    use ReplicaState::{Completed, Running};

    deployment
        .replicas_of(name)
        .filter(|replica| !matches!(replica::visible_state(state, replica), Running | Completed))
        .map(|replica| replica::row(state, deployment, replica))
        .filter(ReplicaRow::counts)
        .collect()
}

fn describe(row: &ReplicaRow) -> String {
    format!(
        "{}: {}",
        row.id,
        row.message.as_deref().unwrap_or("it failed")
    )
}
