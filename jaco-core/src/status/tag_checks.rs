//! Decides when the leader checks a watched tag, and when it rolls out the image behind it. See
//! `docs/guides/image-updates.md`.
//!
//! Invariants (`tests/images/updates.rs`): an image rolls out only if a check has just confirmed
//! it, and never again once it was rolled back. An apply of the same files then changes nothing.
//!
//! Example, with `after: 24h`: a check on Monday at 06:00 finds a new digest, and the next ones
//! return the same. On Tuesday at 06:00 the update is due, but the deployment is under maintenance.
//! When that ends at 07:30, the leader checks again, and creates the revision.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::verdict::change;
use crate::cluster::command::Command;
use crate::cluster::deployment::{Deployment, RevisionCause};
use crate::cluster::files::bind;
use crate::cluster::image_updates::{TagCommand, TagRecord, TagRecords, TagStep};
use crate::cluster::queries::holds::AutomaticChange;
use crate::cluster::queries::unprotected::unsaved_path;
use crate::cluster::rollout::Rollout;
use crate::cluster::state::ClusterState;
use crate::id::DeploymentName;
use crate::images::digests;
use crate::images::reference::Digest;
use crate::manifest::extras::ImageUpdatePolicy;
use crate::manifest::parse;
use crate::manifest::used_tags::UsedTag;
use crate::time::Timestamp;
use crate::volumes::view::volume_copies;

/// The interval at which the leader looks for work.
pub const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// The time between two checks of a tag. A registry may count each as a pull.
const CHECK_INTERVAL: Duration = Duration::from_secs(6 * 3_600);
/// Maximum age of the check that confirms an update, and the first delay after a failed check.
const CONFIRMED_FOR: Duration = Duration::from_secs(60);
/// The time after each instant of a schedule in which an update may begin.
const WINDOW: Duration = Duration::from_secs(3_600);
/// Maximum time for which the update of one deployment delays those of others.
const TURN: Duration = Duration::from_secs(600);

/// The leader's next piece of work.
#[derive(Debug)]
pub enum TagWork {
    Check(TagCheck),
    Roll(Box<Command>),
}

/// The tags of one deployment to look up.
#[derive(Debug)]
pub struct TagCheck {
    pub images: BTreeSet<String>,
    deployment: DeploymentName,
    revision: u64,
}

impl TagCheck {
    /// Returns the command that records the digest or the error of each image.
    pub fn outcome(&self, mut results: BTreeMap<String, Result<String, String>>) -> Command {
        for reason in results
            .values_mut()
            .filter_map(|result| result.as_mut().err())
        {
            *reason = format!("{reason:.300}");
        }

        let command = TagCommand {
            revision: self.revision,
            step: TagStep::Checked(results),
        };
        Command::FollowTags(self.deployment.clone(), command)
    }
}

/// Returns true if any deployment watches a tag.
pub fn is_used(state: &ClusterState) -> bool {
    state
        .deployments
        .values()
        .flat_map(|deployment| deployment.spec().services.values())
        .any(|service| service.image_update.is_some())
}

/// Returns an update that can begin, or else the check that has waited longest.
pub fn next_work(state: &ClusterState, now: Timestamp) -> Option<TagWork> {
    if state.is_drill() {
        return None;
    }

    let mut checks = BTreeMap::new();

    for deployment in state.deployments.values().filter(|found| !found.deleting) {
        let records = deployment.revision().tags.clone();
        let mut confirmed = BTreeMap::new();
        let mut unchecked = BTreeMap::new();

        for tag in deployment.spec().watched_tags() {
            let (Some(policy), Some(_)) = (&tag.policy, tag.running) else {
                continue;
            };
            let Some(record) = records.of(&tag) else {
                unchecked.insert(tag.image, deployment.revision().at);
                continue;
            };

            let is_due = policy.rolls
                && has_candidate(&records, record)
                && delay(state, deployment, &tag, record, now).is_none();
            if needs_check(record, policy, is_due, now) {
                unchecked.insert(tag.image, record.checked_at);
            } else if is_due {
                confirmed.insert(tag.image, record.latest.as_str());
            }
        }

        if let Some(oldest) = unchecked.values().min().copied() {
            let check = TagCheck {
                images: unchecked.into_keys().map(str::to_owned).collect(),
                deployment: deployment.name.clone(),
                revision: deployment.current,
            };
            checks.insert(oldest, check);
        } else if !confirmed.is_empty() {
            return Some(TagWork::Roll(Box::new(roll(deployment, &confirmed))));
        }
    }

    checks.into_values().next().map(TagWork::Check)
}

fn has_candidate(records: &TagRecords, record: &TagRecord) -> bool {
    record.failure.is_none()
        && record.latest != record.running
        && !records.skipped.contains(&record.latest)
}

fn needs_check(
    record: &TagRecord,
    policy: &ImageUpdatePolicy,
    is_due: bool,
    now: Timestamp,
) -> bool {
    let last = record.checked_at;
    let interval = match &record.failure {
        // The delay doubles with each failure.
        Some((since, _)) => last.since(*since).clamp(CONFIRMED_FOR, CHECK_INTERVAL),
        None if is_due => CONFIRMED_FOR,
        None => CHECK_INTERVAL,
    };
    let scheduled = policy.schedule.as_ref().and_then(|times| times.next(last));
    let predates_wait = is_due && last < record.latest_since + policy.after;

    now.since(last) >= interval
        || scheduled.is_some_and(|at| at <= now)
        || predates_wait
        // The clock was wrong then.
        || last > now + CONFIRMED_FOR
}

/// Returns the earliest time from `from` on at which the schedule lets an update begin.
pub(crate) fn next_window(policy: &ImageUpdatePolicy, from: Timestamp) -> Timestamp {
    let schedule = policy.schedule.as_ref();
    let opening = schedule.and_then(|times| times.next(from - WINDOW));

    opening.map_or(from, |at| at.max(from))
}

/// Returns the reason why the latest image of a tag with `roll` cannot roll out now.
pub(crate) fn delay(
    state: &ClusterState,
    deployment: &Deployment,
    tag: &UsedTag<'_>,
    record: &TagRecord,
    now: Timestamp,
) -> Option<String> {
    let policy = tag.policy.as_ref()?;
    let begins_at = next_window(policy, now.max(record.latest_since + policy.after));

    service_obstacle(state, deployment, tag.image)
        .or_else(|| (begins_at > now).then(|| format!("it is due at {begins_at}")))
        .or_else(|| deployment_obstacle(state, deployment).map(str::to_owned))
        .or_else(|| awaits_turn(state, now).then(|| "another update is in progress".to_owned()))
}

pub(crate) fn service_obstacle(
    state: &ClusterState,
    deployment: &Deployment,
    image: &str,
) -> Option<String> {
    let spec = deployment.spec();

    if let Some(hold) = deployment.hold_on(AutomaticChange::Update) {
        return Some(hold.to_string());
    }
    if let Some(token) = deployment.ended_update_token(state) {
        return Some(format!(
            "the token \"{token}\" that applied `update` is no longer valid; deploy the files again"
        ));
    }

    spec.services_with_image(image).find_map(|(name, _)| {
        let path = unsaved_path(state, spec, name)?;
        Some(format!(
            "no snapshot would include {path} of {name}; it needs a volume with backups and a \
             store, or must be `disposable`"
        ))
    })
}

fn deployment_obstacle(state: &ClusterState, deployment: &Deployment) -> Option<&'static str> {
    let volumes = volume_copies::rows(state, deployment);
    let spec = deployment.spec();

    if !change::is_complete(state, deployment) {
        Some("the deployment has not converged")
    } else if volumes.iter().any(|row| row.transfer.is_some()) {
        Some("a volume is being moved or restored")
    } else if bind(&state.files, spec).as_ref() != Ok(spec) {
        // The new revision would bring that version back.
        Some("a secret or config was rolled back")
    } else {
        None
    }
}

fn awaits_turn(state: &ClusterState, now: Timestamp) -> bool {
    state.deployments.values().any(|deployment| {
        let revision = deployment.revision();

        revision.cause == RevisionCause::ImageUpdate
            && now.since(revision.at) < TURN
            && deployment.update().canaries.is_empty()
            && deployment.rollouts.values().any(Rollout::is_moving)
    })
}

/// Returns the command that pins images to new digests. It takes the hashes from the files, so that
/// they equal those of the next apply.
fn roll(deployment: &Deployment, latest: &BTreeMap<&str, &str>) -> Command {
    // If this version rejects the files, the next apply merely replaces the containers again.
    let mut spec =
        parse(&deployment.revision().bundle).unwrap_or_else(|_| deployment.spec().as_ref().clone());

    let new_digest = |image: &str| Some(Digest::Index((*latest.get(image)?).to_owned()));
    for service in spec.services.values_mut() {
        if let Some(digest) = new_digest(&service.container.image) {
            service.pin_image(digest);
        }
    }
    digests::pin(Some(deployment), &mut spec, false, &BTreeMap::new());

    let pins = spec.services.into_iter().filter_map(|(name, service)| {
        let digest = new_digest(&service.container.image)?;
        Some((name, (digest, service.spec_hash)))
    });
    let command = TagCommand {
        revision: deployment.current,
        step: TagStep::Roll(pins.collect()),
    };
    Command::FollowTags(deployment.name.clone(), command)
}
