//! The failures, pauses and drift of git sources, for `status`, `doctor` and notifications.

use std::time::Duration;

use crate::cluster::ClusterState;
use crate::cluster::commit_log::{CommitLog, CommitStage};
use crate::cluster::incidents::{ProblemKind, Topic};
use crate::cluster::registry_logins::RegistryFault;
use crate::cluster::sources::{SourceDrift, SourceFailure, SourceRecord};
use crate::id::{DeploymentName, Identity};

/// The subject of a source's entry in the details of a deployment's status.
pub(crate) const LABEL: &str = "git source";

const UNREACHABLE_TOLERANCE: Duration = Duration::from_secs(5 * 60);
const IMAGE_TOLERANCE: Duration = Duration::from_secs(30 * 60);
const DRIFT_TOLERANCE: Duration = Duration::from_secs(86_400);

/// Returns the reasons why a deployment does not follow its branch, if there are any.
pub(crate) fn describe(
    state: &ClusterState,
    name: &DeploymentName,
    record: &SourceRecord,
) -> Option<String> {
    let log = CommitLog::of(state, name);
    let building = log
        .head()
        .filter(|_| log.is_building(record.step))
        .map(|head| {
            format!(
                "building commit {:.12}; see `jaco source logs {name}`",
                head.id
            )
        });
    let failure = building
        .or_else(|| Some(record.failure.as_ref()?.0.to_string()))
        .or_else(|| rolled_back_head(state, name))
        .into_iter();
    let paused = record
        .is_paused
        .then(|| "paused until `jaco source resume`".to_owned());
    let skipped = record.is_skipped.then(|| {
        "an apply by hand has overtaken the last commit; `jaco source sync` applies it".to_owned()
    });
    let parts: Vec<String> = failure
        .chain(paused)
        .chain(
            record
                .hold(state, name)
                .map(|hold| format!("commits wait, because {hold}")),
        )
        .chain(record.drift.iter().map(drift))
        .chain(skipped)
        .collect();

    (!parts.is_empty()).then(|| parts.join("; "))
}

/// Describes the failed rollout of the branch's head, unless its files run after all.
pub(crate) fn rolled_back_head(state: &ClusterState, name: &DeploymentName) -> Option<String> {
    let log = CommitLog::of(state, name);
    let head = log.head()?;
    let CommitStage::Applied(applied) = &head.stage else {
        return None;
    };

    let failure = applied.failure.as_ref()?;
    let is_older = state.deployments.get(name)?.release().files < applied.files;
    is_older.then(|| format!("commit {:.12} has failed: {failure}", head.id))
}

/// Returns the time for which a failure is not a problem yet, and the advice for it.
fn treatment(failure: &SourceFailure, log: &CommitLog, name: &str) -> (Duration, String) {
    let stage = log.head().map(|head| &head.stage);
    let (tolerance, advice) = match (failure, stage) {
        (SourceFailure::Unreachable(_), _) => (
            UNREACHABLE_TOLERANCE,
            "check the server; `jaco source add` replaces the settings",
        ),
        (
            SourceFailure::AwaitsImage(_),
            Some(CommitStage::AwaitsImage {
                fault: RegistryFault::Denied | RegistryFault::Limited,
                ..
            }),
        ) => (
            Duration::ZERO,
            "check the image's name, and run `jaco registry login`",
        ),
        (SourceFailure::AwaitsImage(_), _) => (
            IMAGE_TOLERANCE,
            "check the pipeline that builds it, and `jaco registry list`",
        ),
        (SourceFailure::Rejected { .. }, _) => {
            (Duration::ZERO, "push a fix, or correct the variables")
        }
        (SourceFailure::Held { .. }, _) => {
            return (
                Duration::ZERO,
                format!("push a fix; if this is intended, run `jaco source approve {name}`"),
            );
        }
    };

    (tolerance, advice.to_owned())
}

/// Returns true if the deployment's own finding has the failure of its last rollout.
fn shows_rollback(state: &ClusterState, name: &DeploymentName) -> bool {
    let deployment = state.deployments.get(name);

    deployment.is_some_and(|found| found.rollouts.values().any(|rollout| rollout.is_rollback))
}

fn drift(SourceDrift { cause, by, at }: &SourceDrift) -> String {
    format!("differs from git since {at} ({cause} by {by})")
}

/// Returns each problem with its topic and advice.
pub(crate) fn problems(state: &ClusterState) -> Vec<(Topic, String, String)> {
    let mut problems = Vec::new();

    for (deployment, record) in &state.sources {
        let name = deployment.as_str();
        let token = Identity::of_source(deployment);
        if state.active_token(&token).is_none() && !record.is_paused {
            problems.push((
                Topic::of(ProblemKind::SourceFailing, name),
                format!("{name} is not updated from git: the token {token} was revoked"),
                "run `jaco source add` again, or `jaco source remove`".to_owned(),
            ));
        } else if let Some((failure, since)) = &record.failure
            && !record.is_paused
        {
            let (tolerance, advice) = treatment(failure, &CommitLog::of(state, deployment), name);
            if state.clock.since(*since) >= tolerance {
                let problem = format!("{name} is not updated from git: {failure}");
                problems.push((Topic::of(ProblemKind::SourceFailing, name), problem, advice));
            }
        } else if let Some(failure) = rolled_back_head(state, deployment)
            && !record.is_paused
            && !shows_rollback(state, deployment)
        {
            problems.push((
                Topic::of(ProblemKind::SourceFailing, name),
                format!("{name} is not updated from git: {failure}"),
                format!("push a fix, or correct the cause and run `jaco source sync {name}`"),
            ));
        }

        if let Some(change) = record.drift.clone()
            && state.clock.since(change.at) >= DRIFT_TOLERANCE
        {
            let advice = if record.is_paused {
                "run `jaco source resume` once the branch has what should run"
            } else {
                "commit what runs now, since the next change in git replaces it"
            };
            problems.push((
                Topic::of(ProblemKind::SourceDrift, name),
                format!("{name} {}", drift(&change)),
                advice.to_owned(),
            ));
        }
    }

    problems
}
