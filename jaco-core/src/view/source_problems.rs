//! The failures, pauses and drift of git sources, for `status`, `doctor` and notifications.

use std::time::Duration;

use crate::cluster::ClusterState;
use crate::cluster::incident_kind::IncidentKind;
use crate::cluster::incidents::Topic;
use crate::cluster::sources::{SourceDrift, SourceFailure, SourceRecord};
use crate::id::{DeploymentName, Identity};

/// The subject of a source's entry in the details of a deployment's status.
pub(crate) const LABEL: &str = "git source";

const UNREACHABLE_TOLERANCE: Duration = Duration::from_secs(5 * 60);
const IMAGE_TOLERANCE: Duration = Duration::from_secs(30 * 60);
const DRIFT_TOLERANCE: Duration = Duration::from_secs(86_400);

/// Returns the reasons why a deployment does not follow its branch, if there are any.
pub(super) fn describe(
    state: &ClusterState,
    name: &DeploymentName,
    record: &SourceRecord,
) -> Option<String> {
    let failure = record
        .failure
        .iter()
        .map(|(failure, _)| failure.to_string());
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

fn drift(SourceDrift { cause, by, at }: &SourceDrift) -> String {
    format!("differs from git since {at} ({cause} by {by})")
}

/// Returns each problem with its topic and advice.
pub(super) fn problems(state: &ClusterState) -> Vec<(Topic, String, String)> {
    let mut problems = Vec::new();

    for (name, record) in state.records::<SourceRecord>() {
        let token = Identity::of_source(&name.as_str().into());
        if state.active_token(&token).is_none() && !record.is_paused {
            problems.push((
                IncidentKind::SourceFailing.topic(&name),
                format!("{name} is not updated from git: the token {token} was revoked"),
                "run `jaco source add` again, or `jaco source remove`".to_owned(),
            ));
        } else if let Some((failure, since)) = &record.failure
            && !record.is_paused
        {
            let (tolerance, advice) = match failure {
                SourceFailure::Unreachable(_) => (
                    UNREACHABLE_TOLERANCE,
                    "check the server; `jaco source add` replaces the settings",
                ),
                SourceFailure::AwaitsImage(_) => (
                    IMAGE_TOLERANCE,
                    "check the pipeline that builds it, and `jaco registry list`",
                ),
                SourceFailure::Rejected { .. } => (
                    Duration::ZERO,
                    "run `jaco plan` on that commit, and push a fix",
                ),
            };
            if state.clock.since(*since) >= tolerance {
                let problem = format!("{name} is not updated from git: {failure}");
                problems.push((
                    IncidentKind::SourceFailing.topic(&name),
                    problem,
                    advice.to_owned(),
                ));
            }
        }

        if let Some(change) = record.drift
            && state.clock.since(change.at) >= DRIFT_TOLERANCE
        {
            let advice = if record.is_paused {
                "run `jaco source resume` once the branch has what should run"
            } else {
                "commit what runs now, since the next change in git replaces it"
            };
            problems.push((
                IncidentKind::SourceDrift.topic(&name),
                format!("{name} {}", drift(&change)),
                advice.to_owned(),
            ));
        }
    }

    problems
}
