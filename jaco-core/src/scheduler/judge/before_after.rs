//! Compares the responses of a service before and after an update, for versions that the
//! ingress never sees side by side: a service stops first, or is behind another one.
//!
//! An outage elsewhere looks like a bad version here. So this counts only while all of the
//! deployment's replicas are up, and only errors that last.

use super::verdict::{LASTING, ResponseVerdict};
use super::window::RecentResponses;
use crate::cluster::deployment::{Deployment, Phase, Replica, RevisionCause};
use crate::cluster::state::ClusterState;
use crate::id::{Identity, ServiceName};
use crate::ingress::response_samples::{ErrorCount, ServiceSample};
use crate::ingress::view::failing_routes;
use crate::manifest::spec::{Healthcheck, ServiceKind};
use crate::time::Timestamp;

const MIN_ERRORS: u64 = 10;

/// The share of failed requests below which a version is accepted.
const TOLERATED_RATE: f64 = 0.1;

/// The share of failed requests that an earlier outage can still excuse after its end.
const RATE_AFTER_OUTAGE: f64 = 0.5;

#[derive(Debug, Default)]
pub(super) struct BeforeAfter {
    /// The responses in the nodes' last reports before the update.
    reported: ErrorCount,
    /// The responses from the start of the update until it could affect them.
    waiting: ErrorCount,
    /// True if a superseded update has run. Errors in the next wait may be its own.
    follows_update: bool,
    /// The responses while both versions ran, or a replica was down. They prove nothing.
    meanwhile: ErrorCount,
    pub(super) after: ErrorCount,
    /// The consecutive good responses since the end of `waiting`: the latest, and the most.
    good_run: u64,
    best_run: u64,
    recent: RecentResponses,
    /// The start of the time in which the rate has been too high.
    doubted_since: Option<Timestamp>,
    /// The responses since that time has become long.
    late: ErrorCount,
    /// The time at which a doubt could no longer be checked, as during a restart of the database.
    /// It stays open until the next response that counts, or for [`LASTING`].
    suspended_at: Option<Timestamp>,
}

impl BeforeAfter {
    pub(super) fn new(
        state: &ClusterState,
        deployment: &Deployment,
        service: &ServiceName,
    ) -> Self {
        let mut reported = ErrorCount::default();
        for route in deployment
            .spec()
            .routes
            .iter()
            .filter(|route| route.service == *service)
        {
            let responses = failing_routes::responses(state, route);
            reported.add(ErrorCount {
                requests: responses.count(),
                errors: responses.errors,
            });
        }

        // Those errors are from a rejected version, and would excuse its return.
        if has_interrupted_rollback(deployment) {
            reported.errors = 0;
        }

        Self {
            reported,
            ..Self::default()
        }
    }

    /// Drops the evidence, but not the responses from before the update.
    pub(super) fn restart(&mut self) {
        *self = Self {
            reported: self.before(),
            follows_update: self.follows_update
                || self.meanwhile.requests + self.after.requests > 0,
            ..Self::default()
        };
    }

    pub(super) fn add(&mut self, phase: UpdatePhase, sample: &ServiceSample, now: Timestamp) {
        self.suspended_at.take_if(|at| now.since(*at) > LASTING);
        if phase != UpdatePhase::Waiting {
            self.good_run = match sample.all.errors {
                0 => self.good_run + sample.all.requests,
                _ => 0,
            };
            self.best_run = self.best_run.max(self.good_run);
        }

        let UpdatePhase::Updated { is_checked } = phase else {
            if phase == UpdatePhase::Waiting && !self.follows_update {
                self.waiting.add(sample.all);
            } else {
                self.meanwhile.add(sample.all);
            }
            self.recent = RecentResponses::default();
            if self.doubted_since.take().is_some() {
                self.suspended_at = Some(now);
            }
            return;
        };
        if sample.all.requests > 0 {
            self.suspended_at = None;
        }

        let mut count = sample.all;
        self.after.add(count);
        if !is_checked {
            count.errors = count.errors.saturating_sub(sample.unavailable);
        }
        self.recent.add(count, now);

        if self.recent.count().rate() <= self.tolerated_rate(TOLERATED_RATE) {
            self.doubted_since = None;
        } else if now.since(*self.doubted_since.get_or_insert(now)) < LASTING {
            self.late = ErrorCount::default();
        } else {
            self.late.add(count);
        }
    }

    pub(super) fn verdict(&self) -> ResponseVerdict {
        if self.suspended_at.is_some() {
            ResponseVerdict::Doubtful
        } else if self.doubted_since.is_none() {
            ResponseVerdict::Acceptable
        } else if self.late.errors >= MIN_ERRORS
            && self.late.rate() > self.tolerated_rate(RATE_AFTER_OUTAGE)
        {
            ResponseVerdict::Worse(self.summary())
        } else {
            ResponseVerdict::Doubtful
        }
    }

    /// Returns twice the rate before the update. Two imagined errors in four requests raise it
    /// after a quiet time, so that without any requests no rate exceeds it.
    ///
    /// A long run of good responses shows that the earlier errors came from an outage that has
    /// ended. It lowers the result to the rate that it rules out, but not below `floor`.
    fn tolerated_rate(&self, floor: f64) -> f64 {
        let mut before = self.before();
        before.add(ErrorCount {
            requests: 4,
            errors: 2,
        });

        let ruled_out = ErrorCount {
            requests: self.best_run,
            errors: MIN_ERRORS,
        }
        .rate();
        TOLERATED_RATE
            .max(2.0 * before.rate())
            .min(ruled_out.max(floor))
    }

    /// Returns the responses before the update, or only the latest if an outage had begun by then.
    pub(super) fn before(&self) -> ErrorCount {
        let mut before = self.waiting;
        if before.errors < 3 || before.rate() < TOLERATED_RATE {
            before.add(self.reported);
        }

        before
    }

    pub(super) fn summary(&self) -> String {
        let before = self.before();
        let mut summary = format!(
            "{} of {} requests failed after the update, and {} of {} before it",
            self.after.errors, self.after.requests, before.errors, before.requests
        );

        let ErrorCount { requests, errors } = self.meanwhile;
        if errors > 0 {
            summary += &format!("; {errors} of {requests} failed while it ran");
        }
        summary
    }
}

/// The version that a deployment's responses come from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum UpdatePhase {
    /// No new replica has started, and the old ones are undisturbed.
    Waiting,
    /// Both versions run, a replica is down, or the old version runs on migrated data.
    Unsettled,
    /// Only new replicas run. Without health checks they may still be starting.
    Updated { is_checked: bool },
}

impl UpdatePhase {
    pub(super) fn of(state: &ClusterState, deployment: &Deployment) -> Self {
        let mut changed = deployment
            .rollouts
            .keys()
            .filter_map(|name| deployment.spec().services.get(name));
        let is_checked = changed.all(|service| {
            matches!(
                service.container.healthcheck,
                Some(Healthcheck::Test { .. })
            )
        });

        let has_new_version = has_new_version(deployment);

        if has_new_version && is_updated_and_up(state, deployment) {
            Self::Updated { is_checked }
        } else if has_new_version || has_disturbed_old_version(state, deployment) {
            Self::Unsettled
        } else {
            Self::Waiting
        }
    }
}

/// Returns true if the current revision came before an automatic rollback had ended.
fn has_interrupted_rollback(deployment: &Deployment) -> bool {
    let previous = deployment.current.saturating_sub(1);

    deployment.ran_whole != Some(previous)
        && deployment.revisions.get(&previous).is_some_and(|revision| {
            matches!(revision.cause, RevisionCause::Rollback(_))
                && revision.identity == Identity::system()
        })
}

fn has_new_version(deployment: &Deployment) -> bool {
    let services = deployment.rollouts.keys();

    services
        .flat_map(|name| deployment.replicas_of(name))
        .any(|replica| deployment.is_up_to_date(replica) && replica.is_started())
}

/// Returns true once the update has stopped a service or begun a migration. The errors that follow
/// are its own, and must not excuse those of the new version.
fn has_disturbed_old_version(state: &ClusterState, deployment: &Deployment) -> bool {
    let hooks = &deployment.update().hooks;
    let has_migrated = |name: &ServiceName| {
        let mut ended = hooks.iter().filter(|hook| hook.outcome.is_some());
        ended.any(|hook| hook.service == *name) || deployment.completed_job(name).is_some()
    };
    let has_old_replica = |name: &ServiceName| {
        deployment
            .replicas_of(name)
            .any(|replica| replica.phase == Phase::Active && !deployment.is_up_to_date(replica))
    };

    !deployment.running_migrations(state).is_empty()
        || deployment.rollouts.iter().any(|(name, rollout)| {
            has_migrated(name) || rollout.was_running && !has_old_replica(name)
        })
}

/// Returns true if no old replica is in use, and no service is missing, starting or cut off.
/// The old replicas beside a canary are allowed while a service without one awaits its verdict.
fn is_updated_and_up(state: &ClusterState, deployment: &Deployment) -> bool {
    let update = deployment.update();
    let has_canary = |name: &ServiceName| update.canaries.contains_key(name);
    let is_other_judged = !deployment.judged_services().all(has_canary);

    deployment.spec().services.iter().all(|(name, service)| {
        let mut active = deployment
            .replicas_of(name)
            .filter(|replica| replica.phase == Phase::Active)
            .peekable();
        let is_present =
            active.peek().is_some() || service.replicas == 0 && !deployment.is_stopped(name);
        let serves = |replica: &Replica| {
            service.kind == ServiceKind::Service
                && replica.is_serving()
                && !state.is_lost(&replica.node)
        };

        is_present
            && active.all(|replica| {
                let is_final =
                    deployment.is_up_to_date(replica) || is_other_judged && has_canary(name);
                is_final && (replica.is_done(service) || serves(replica))
            })
    })
}
