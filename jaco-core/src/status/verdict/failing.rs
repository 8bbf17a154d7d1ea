//! Detects services that keep failing although their deployment looks healthy: crash loops,
//! processes that are killed for memory, and scheduled jobs whose last run failed or hangs.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use super::model::{ConditionKind, DeploymentCondition};
use crate::cluster::crash::crash_loop;
use crate::cluster::deployment::{Deployment, Phase, Replica, ReplicaState};
use crate::cluster::incidents::{ProblemKind, Topic};
use crate::cluster::state::ClusterState;
use crate::error::ErrorCode;
use crate::id::ServiceName;
use crate::manifest::schedule::Concurrency;
use crate::status::replica;
use crate::time::format_duration;

/// Number of restarts in a row, which take half a minute, that count as a loop.
const LOOP_RESTARTS: u32 = 6;

/// A scheduled run hangs if it has displaced this many runs, and has taken [`MIN_HANG`].
const SKIPPED_RUNS: usize = 3;
const MIN_HANG: Duration = Duration::from_secs(5 * 60);

/// Returns the crash loops and failing jobs of a deployment, at most one of each per service.
pub(super) fn conditions(
    state: &ClusterState,
    deployment: &Deployment,
) -> Vec<DeploymentCondition> {
    let mut failing = crash_loops(state, deployment);
    let services = deployment.spec().services.keys();
    failing.extend(services.filter_map(|service| oom_kill(deployment, service)));

    let scheduled = deployment.scheduled.keys();
    failing.extend(scheduled.filter_map(|service| {
        hanging_job(state, deployment, service).or_else(|| failing_job(deployment, service))
    }));
    failing
}

fn crash_loops(state: &ClusterState, deployment: &Deployment) -> Vec<DeploymentCondition> {
    let mut services: BTreeMap<&ServiceName, Vec<String>> = BTreeMap::new();
    for replica in deployment.replicas.values() {
        let Some(text) = describe_loop(state, replica) else {
            continue;
        };
        // A replica that is no longer restarted is a different problem.
        let code = replica::row(state, deployment, replica).code;
        let has_ended = replica.has_completed() || code == Some(ErrorCode::RestartExhausted);
        if replica.phase == Phase::Active && !has_ended {
            services.entry(&replica.service).or_default().push(text);
        }
    }
    let failing = services.into_iter().map(|(service, replicas)| {
        let target = format!("{}/{service}", deployment.name);
        let problem = match replicas.as_slice() {
            [one] => one.clone(),
            all => format!("{} replicas of {target} crash; {}", all.len(), all[0]),
        };
        let advice = format!("see `jaco logs {target} --previous --tail 50`");
        let topic = Topic::of(ProblemKind::CrashLoop, &target);

        DeploymentCondition {
            service: Some(service.clone()),
            ..DeploymentCondition::of_problem(ConditionKind::CrashLoop, topic, problem, advice)
        }
    });
    failing.collect()
}

/// A server that restarts its workers, such as gunicorn, hides their deaths from the engine.
fn oom_kill(deployment: &Deployment, service: &ServiceName) -> Option<DeploymentCondition> {
    let replica = deployment
        .replicas_of(service)
        .find(|replica| replica.is_started() && replica.observed.has_oom_kill)?;
    let target = format!("{}/{service}", deployment.name);

    Some(DeploymentCondition {
        service: Some(service.clone()),
        ..DeploymentCondition::of_problem(
            ConditionKind::OutOfMemory,
            Topic::of(ProblemKind::OutOfMemory, &target),
            format!("a process in {} was killed for lack of memory", replica.id),
            format!(
                "see `jaco top` and `jaco logs {target}`; raise its memory limit, or reset this \
                 report with `jaco restart {target}`"
            ),
        )
    })
}

fn describe_loop(state: &ClusterState, replica: &Replica) -> Option<String> {
    let id = &replica.id;
    if let Some(crashes @ [first, .., last]) = crash_loop(&replica.crashes, state.clock) {
        let span = format_duration(last.at.since(first.at));
        let count = crashes.len();
        return Some(format!(
            "{id} crashed {count} times in {span}: {}",
            last.reason
        ));
    }

    // A container that Docker refuses to start has no crashes.
    let restarts = replica.failures();
    let cause = replica.observed.cause.as_ref();
    let reason = cause.map_or_else(String::new, |cause| format!(": {}", cause.message));
    (restarts >= LOOP_RESTARTS && !replica.is_serving())
        .then(|| format!("{id} does not run after {restarts} restarts{reason}"))
}

fn hanging_job(
    state: &ClusterState,
    deployment: &Deployment,
    service: &ServiceName,
) -> Option<DeploymentCondition> {
    let schedule = deployment.spec().services.get(service)?.schedule.as_ref()?;
    let run = deployment
        .runs_of(service)
        .filter_map(|run| deployment.replicas.get(&run.replica))
        .find(|run| run.is_started() && state.clock.since(run.placed_at) >= MIN_HANG)?;

    let last_skipped = (0..SKIPPED_RUNS).try_fold(run.placed_at, |at, _| schedule.next(at))?;
    if schedule.concurrency != Concurrency::Forbid || last_skipped > state.clock {
        return None;
    }

    let target = format!("{}/{service}", deployment.name);
    let id = &run.id;
    Some(DeploymentCondition::of_problem(
        ConditionKind::ScheduledJobFailing,
        Topic::of(ProblemKind::JobFailing, &target),
        format!(
            "the runs of {target} are skipped: {id} has run since {}",
            run.placed_at
        ),
        format!(
            "see `jaco logs {id}`; if it hangs, run `jaco run {target} --cancel {id}`, and \
             set a `timeout`"
        ),
    ))
}

fn failing_job(deployment: &Deployment, service: &ServiceName) -> Option<DeploymentCondition> {
    let runs = deployment.runs_of(service);
    let runs = runs.filter_map(|run| deployment.replicas.get(&run.replica));
    let mut ended: Vec<_> = runs.filter(|replica| replica.has_ended()).collect();
    ended.sort_by_key(|replica| Reverse(replica.number));
    let failed = ended.iter();
    let failed = failed.take_while(|replica| replica.state() == ReplicaState::Failed);
    let target = format!("{}/{service}", deployment.name);
    let runs = match failed.count() {
        0 => return None,
        1 => "the last run".to_owned(),
        count => format!("the last {count} runs"),
    };
    let last = ended[0];
    let cause = last.observed.cause.as_ref();
    let reason = cause.map_or_else(String::new, |cause| format!(": {}", cause.message));

    Some(DeploymentCondition::of_problem(
        ConditionKind::ScheduledJobFailing,
        Topic::of(ProblemKind::JobFailing, &target),
        format!("{runs} of {target} failed{reason}"),
        format!(
            "see `jaco logs {}`, fix the cause, then run `jaco run --now {target}`",
            last.id
        ),
    ))
}
