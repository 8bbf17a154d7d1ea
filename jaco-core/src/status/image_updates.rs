//! The images whose tags have moved, for `jaco image outdated` and `jaco doctor`.

use std::collections::BTreeMap;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::tag_checks::{delay, next_window, service_obstacle};
use crate::cluster::deployment::Deployment;
use crate::cluster::image_updates::TagRecords;
use crate::cluster::incidents::{ProblemKind, Topic};
use crate::cluster::state::ClusterState;
use crate::id::{DeploymentName, ServiceName};
use crate::manifest::used_tags::UsedTag;

/// The time for which checks can fail, or an update can be late, before that is a problem.
const TOLERANCE: Duration = Duration::from_secs(86_400);

const UNPINNED: &str = "the running image is not pinned to a digest of a registry";

/// The output of `jaco image outdated`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TagList {
    pub images: Vec<TagRow>,
}

/// An image of a deployment, compared with its tag in the registry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TagRow {
    pub deployment: DeploymentName,
    pub image: String,
    pub services: Vec<ServiceName>,
    pub state: TagState,
    /// The digest in the current revision.
    pub running: Option<String>,
    /// The digest in the registry.
    pub latest: Option<String>,
    pub reason: Option<String>,
}

/// The result of that comparison.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum TagState {
    Current,
    /// The tag has moved, and only an operator updates the service.
    Outdated,
    /// The tag has moved, and the cluster will update the service.
    Waiting,
    /// The tag points to an image that was rolled back.
    Skipped,
    Unknown,
}

/// Compares the images of a deployment with the `results` of their lookups. Images that are not
/// pinned to a digest of a registry are listed only if they have `update`.
pub(crate) fn rows(
    state: &ClusterState,
    deployment: &Deployment,
    results: &BTreeMap<String, Result<String, String>>,
) -> Vec<TagRow> {
    let spec = deployment.spec();
    let mut records = deployment.revision().tags.clone();

    spec.used_tags()
        .filter(|tag| tag.running.is_some() || tag.policy.is_some())
        .map(|tag| {
            let result = results.get(tag.image);
            let seen = records.of(&tag).map(|record| record.latest.clone());
            if let Some(result) = result {
                records.record_check(&tag, result, state.clock);
            }

            let latest = result.and_then(|result| result.clone().ok());
            let (tag_state, mut reason) = compare(state, deployment, &tag, &records);
            if tag_state == TagState::Waiting && seen != latest {
                let unseen = "the waiting period begins at the cluster's next check";
                reason = service_obstacle(state, deployment, tag.image).or(Some(unseen.to_owned()));
            }

            let services = spec.services_with_image(tag.image);
            TagRow {
                deployment: deployment.name.clone(),
                image: tag.image.to_owned(),
                services: services.map(|(name, _)| name.clone()).collect(),
                state: tag_state,
                running: tag.running.map(str::to_owned),
                latest,
                reason,
            }
        })
        .collect()
}

fn compare(
    state: &ClusterState,
    deployment: &Deployment,
    tag: &UsedTag<'_>,
    records: &TagRecords,
) -> (TagState, Option<String>) {
    let Some(record) = records.of(tag) else {
        return (TagState::Unknown, Some(UNPINNED.to_owned()));
    };

    if let Some((_, reason)) = &record.failure {
        (TagState::Unknown, Some(reason.clone()))
    } else if record.latest == record.running {
        (TagState::Current, None)
    } else if records.skipped.contains(&record.latest) {
        (TagState::Skipped, Some("it was rolled back".to_owned()))
    } else if tag.policy.as_ref().is_some_and(|policy| policy.rolls) {
        let reason = delay(state, deployment, tag, record, state.clock);
        (TagState::Waiting, reason)
    } else {
        (TagState::Outdated, None)
    }
}

/// Returns the topic, the problem and the advice for the watched tags that need an operator. A
/// deployment has one problem of each kind, so that its images cannot crowd out outages.
pub(super) fn problems(
    state: &ClusterState,
    deployment: &Deployment,
) -> Vec<(Topic, String, String)> {
    let name = &deployment.name;
    let records = deployment.revision().tags.clone();
    let mut problems = Vec::new();

    for tag in deployment.spec().watched_tags() {
        let image = tag.image;
        let topic = |kind: ProblemKind| Topic::of(kind, name.as_str());

        if let Some((reason, advice)) = unchecked(state, &tag, &records) {
            let problem = format!("{image} of {name} is not checked for updates: {reason}");
            problems.push((
                topic(ProblemKind::ImageUnchecked),
                problem,
                advice.to_owned(),
            ));
        }
        if let Some(detail) = outdated(state, deployment, &tag, &records) {
            let problem = format!("the registry has another image for {image} of {name}{detail}");
            let advice = format!(
                "see `jaco image outdated {name}`; `jaco image update {name}/<service>` deploys \
                 one image"
            );
            problems.push((topic(ProblemKind::ImageOutdated), problem, advice));
        }
    }

    problems.sort_by(|one, other| one.0.cmp(&other.0));
    problems
        .chunk_by(|one, other| one.0 == other.0)
        .map(|alike| {
            let (topic, mut problem, advice) = alike[0].clone();
            if alike.len() > 1 {
                problem += &format!(" (one of {} images)", alike.len());
            }
            (topic, problem, advice)
        })
        .collect()
}

fn unchecked<'a>(
    state: &ClusterState,
    tag: &UsedTag<'_>,
    records: &'a TagRecords,
) -> Option<(&'a str, &'static str)> {
    if tag.running.is_none() {
        return Some((UNPINNED, "run `jaco deploy --pull`, or remove `update`"));
    }

    let (since, reason) = records.of(tag)?.failure.as_ref()?;
    let advice = "check that the tag still exists, and see `jaco registry list`";
    (state.clock.since(*since) >= TOLERANCE).then_some((reason, advice))
}

/// Returns the end of the problem's sentence, if the tag has one.
fn outdated(
    state: &ClusterState,
    deployment: &Deployment,
    tag: &UsedTag<'_>,
    records: &TagRecords,
) -> Option<String> {
    let policy = tag.policy.as_ref()?;
    let record = records.of(tag)?;
    let due_at = record.outdated_since? + policy.after;
    if records.skipped.contains(&record.latest) {
        return None;
    }
    if !policy.rolls {
        return (state.clock >= due_at).then(String::new);
    }

    // A tag that moves once during the wait is not a problem.
    if state.clock < next_window(policy, due_at + policy.after) + TOLERANCE {
        return None;
    }
    let reason = if state.clock < record.latest_since + policy.after {
        "the tag moves more often than `update.after` allows".to_owned()
    } else {
        delay(state, deployment, tag, record, state.clock)?
    };
    Some(format!(", whose update is late: {reason}"))
}
