//! Decides whether the current revision is complete, on its way or blocked.

use std::time::Duration;

use super::model::{ChangeEffect, ChangeState, ConditionKind, DeploymentCondition, Severity};
use super::{blockers, ports, replicas, rollouts};
use crate::cluster::deployment::{Deployment, Phase, RevisionCause};
use crate::cluster::releases::ReleaseEntry;
use crate::cluster::state::ClusterState;
use crate::id::ServiceName;
use crate::scheduler::plan::outlook;
use crate::status::service_progress::progress;
use crate::time::Timestamp;

/// The time without progress after which a change is a problem, beyond the waits in its files.
const STALL_LIMIT: Duration = Duration::from_secs(5 * 60);

/// Returns true if nothing holds up the current revision.
pub(crate) fn is_complete(state: &ClusterState, deployment: &Deployment) -> bool {
    summarize(deployment, &conditions(state, deployment)) == ChangeState::Complete
}

/// Returns the conditions of the current revision's rollouts, stages and replicas.
pub(crate) fn conditions(
    state: &ClusterState,
    deployment: &Deployment,
) -> Vec<DeploymentCondition> {
    let outlook = outlook(state, deployment);
    let mut conditions = rollouts::failures(state, deployment);
    conditions.extend(blockers::conditions(state, deployment, &outlook.blockers));
    conditions.extend(replicas::closed_ports(deployment));
    conditions.extend(ports::conditions(state, deployment));

    for progress in progress(state, deployment) {
        conditions.extend(replicas::failures(state, deployment, &progress));

        let is_explained = conditions.iter().any(|condition| {
            condition.service.as_ref() == Some(&progress.service)
                && (condition.kind.effect() != ChangeEffect::None
                    || condition.kind == ConditionKind::JobFailed)
        });
        if !is_explained {
            conditions.extend(replicas::outstanding(state, deployment, &progress));
        }
    }

    if summarize(deployment, &conditions) == ChangeState::Complete {
        conditions.extend(blockers::abandoned_step(state, deployment));
        conditions.extend(replicas::of_removed_service(state, deployment));
    }

    let since = last_progress(deployment);
    for condition in &mut conditions {
        if condition.kind.effect() != ChangeEffect::None {
            condition.since = Some(since);
        }
    }

    if outlook.is_idle && state.clock.since(since) >= stall_limit(deployment) {
        mark_stalled(deployment, &mut conditions);
    }
    conditions
}

pub(super) fn summarize(
    deployment: &Deployment,
    conditions: &[DeploymentCondition],
) -> ChangeState {
    use ConditionKind::{AwaitsPromotion, AwaitsTurn};

    let open: Vec<ConditionKind> = conditions
        .iter()
        .map(|condition| condition.kind)
        .filter(|kind| kind.effect() != ChangeEffect::None)
        .collect();
    let is_idle = |kind: &ConditionKind| matches!(kind, AwaitsPromotion | AwaitsTurn);

    if deployment.deleting {
        ChangeState::Deleting
    } else if open.is_empty() {
        ChangeState::Complete
    } else if open
        .iter()
        .any(|kind| kind.effect() == ChangeEffect::Blocks)
    {
        ChangeState::Blocked
    } else if conditions.iter().any(DeploymentCondition::is_stuck) {
        ChangeState::Stalled
    } else if open.contains(&AwaitsPromotion) && open.iter().all(is_idle) {
        ChangeState::AwaitsPromotion
    } else {
        ChangeState::InProgress
    }
}

/// Returns the earlier revisions that no later one has overridden, newest first.
pub(super) fn included_revisions(deployment: &Deployment) -> Vec<u64> {
    let mut later = vec![&deployment.revision().cause];
    let mut included = Vec::new();

    // A pruned revision may have overridden all before it, but no operation ends its release.
    let earlier = (1..deployment.current).rev();
    let mut kept = Vec::from_iter(earlier.map_while(|number| deployment.revisions.get(&number)));
    let record = deployment.release();
    if record.entry == ReleaseEntry::Applied
        && kept
            .last()
            .is_some_and(|oldest| oldest.number > record.release)
    {
        kept.extend(deployment.revisions.get(&record.release));
    }

    for revision in kept {
        let cause = &revision.cause;
        // A commit that has waited for `jaco start` follows it at once, and keeps its size.
        let is_kept = |later: &RevisionCause| match (later, cause) {
            (RevisionCause::Apply, RevisionCause::Scale { service, replicas }) => {
                let current = deployment.spec().services.get(service);
                current.is_some_and(|current| current.replicas == *replicas)
            }
            _ => !overrides(later, cause),
        };

        if later.iter().copied().all(is_kept) {
            included.push(revision.number);
        }
        later.push(cause);
    }
    included
}

/// Returns true if what was asked for in an `earlier` revision may not run after a `later` one.
fn overrides(later: &RevisionCause, earlier: &RevisionCause) -> bool {
    use RevisionCause::{Apply, ImageUpdate, NewFile, Restart, Scale};

    match (later, earlier) {
        (Scale { service, .. }, Scale { service: other, .. }) => service == other,
        // These have the newest version of each file too.
        (Apply | ImageUpdate | Scale { .. }, NewFile { .. }) => false,
        (Scale { replicas, .. }, _) => *replicas == 0,
        (NewFile { name, .. }, NewFile { name: other, .. }) => name == other,
        (NewFile { .. } | Restart(_), _) => false,
        _ => true,
    }
}

/// Returns the time at which the change last took a step.
fn last_progress(deployment: &Deployment) -> Timestamp {
    // Later revisions queue behind a running step, and do not count as progress.
    if let Some(at) = deployment.running_steps().map(|step| step.placed_at).min() {
        return at;
    }

    let replicas = deployment.replicas.values();
    replicas
        .filter(|replica| !replica.service.is_one_off() || replica.service.hook_kind().is_some())
        .map(|replica| match replica.phase {
            Phase::Draining { since, .. } => since,
            _ => replica.seen_at.max(replica.placed_at),
        })
        .chain([deployment.update().passed_at])
        .fold(deployment.revision().at, Timestamp::max)
}

fn stall_limit(deployment: &Deployment) -> Duration {
    let waits = deployment.spec().services.values().flat_map(|service| {
        let hook_timeout = service.hook_timeout.unwrap_or_default();
        [service.update.monitor, service.update.delay, hook_timeout]
    });

    STALL_LIMIT.saturating_add(waits.max().unwrap_or_default())
}

/// Turns progress into failure. A canary may take as long as it needs, and so may a job unless a
/// stopped service could not start without it.
fn mark_stalled(deployment: &Deployment, conditions: &mut [DeploymentCondition]) {
    use ConditionKind::{
        AwaitsDependency, AwaitsJob, AwaitsPromotion, AwaitsReplicas, AwaitsStage, AwaitsTurn,
        CanaryInDoubt, CanaryOnTrial,
    };

    let has_canary = conditions.iter().any(|condition| {
        matches!(
            condition.kind,
            AwaitsPromotion | CanaryOnTrial | CanaryInDoubt
        )
    });

    let is_needed = |job: &ServiceName| {
        deployment.spec().is_migration_job(job)
            && deployment.spec().services.iter().any(|(name, service)| {
                service.depends_on.contains_key(job) && deployment.is_stopped(name)
            })
    };

    for condition in conditions {
        let is_stalled = match condition.kind {
            AwaitsStage | AwaitsReplicas | AwaitsDependency => true,
            AwaitsTurn => !has_canary,
            AwaitsJob => condition.service.as_ref().is_some_and(is_needed),
            _ => false,
        };
        if is_stalled && let Some(since) = condition.since {
            condition.severity = Severity::Failure;
            condition.message += &format!("; no progress since {since}");
        }
    }
}
