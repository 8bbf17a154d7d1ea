//! Compares the responses of a deployment before and after an update, for versions that the
//! ingress never sees side by side: a service stops first, or is behind another one.
//!
//! An outage elsewhere looks like a bad version here. So this counts only while all of the
//! deployment's replicas are up, and only errors that last.

use std::collections::VecDeque;
use std::time::Duration;

use super::verdict::{DOUBT_LASTS, ResponseVerdict};
use crate::cluster::deployment::{Deployment, Phase, Replica};
use crate::cluster::state::ClusterState;
use crate::manifest::spec::ServiceKind;
use crate::node::ingress::response_samples::ErrorCount;
use crate::time::Timestamp;
use crate::view::failing_routes;

/// The time for which errors must last, and the end of it over which they are counted.
const MIN_SPAN: Duration = Duration::from_secs(30);
const WINDOW: Duration = Duration::from_secs(15);

const MIN_ERRORS: u64 = 5;

/// The share of failed requests below which a version is accepted.
const TOLERATED_RATE: f64 = 0.05;

#[derive(Debug, Default)]
pub(super) struct BeforeAfter {
    /// The responses in the nodes' last reports before the update.
    reported: ErrorCount,
    /// The responses from the start of the update until a new replica ran.
    waiting: ErrorCount,
    pub(super) after: ErrorCount,
    recent: VecDeque<(Timestamp, ErrorCount)>,
    first_error_at: Option<Timestamp>,
    last_error_at: Timestamp,
}

impl BeforeAfter {
    pub(super) fn new(state: &ClusterState, deployment: &Deployment) -> Self {
        let mut reported = ErrorCount::default();
        for route in &deployment.spec().routes {
            let responses = failing_routes::responses(state, route);
            reported.add(ErrorCount {
                requests: responses.count(),
                errors: responses.errors,
            });
        }

        Self {
            reported,
            ..Self::default()
        }
    }

    pub(super) fn add(
        &mut self,
        state: &ClusterState,
        deployment: &Deployment,
        count: ErrorCount,
        now: Timestamp,
    ) {
        if !has_new_version(deployment) {
            self.waiting.add(count);
        }
        if !is_updated_and_up(state, deployment) {
            self.recent.clear();
            self.first_error_at = None;
            return;
        }

        self.after.add(count);
        self.recent.push_back((now, count));
        self.recent.retain(|(at, _)| now.since(*at) < WINDOW);
        if count.errors > 0 {
            self.first_error_at.get_or_insert(now);
            self.last_error_at = now;
        }
    }

    pub(super) fn verdict(&self, now: Timestamp) -> ResponseVerdict {
        let mut recent = ErrorCount::default();
        for (_, count) in &self.recent {
            recent.add(*count);
        }

        let Some(first_error_at) = self.first_error_at else {
            return ResponseVerdict::Acceptable;
        };
        if recent.rate() <= self.tolerated_rate() || now >= self.last_error_at + DOUBT_LASTS {
            ResponseVerdict::Acceptable
        } else if recent.errors >= MIN_ERRORS && self.last_error_at >= first_error_at + MIN_SPAN {
            ResponseVerdict::Worse(self.summary())
        } else {
            ResponseVerdict::Doubtful
        }
    }

    /// Returns twice the rate before the update. Two imagined errors in four requests raise it
    /// after a quiet time, so that without any requests no rate exceeds it.
    fn tolerated_rate(&self) -> f64 {
        let mut before = self.before();
        before.add(ErrorCount {
            requests: 4,
            errors: 2,
        });

        TOLERATED_RATE.max(2.0 * before.rate())
    }

    /// Returns the responses before the update, or only the latest if an outage had begun by then.
    pub(super) fn before(&self) -> ErrorCount {
        let mut before = self.waiting;
        if before.errors < 2 {
            before.add(self.reported);
        }

        before
    }

    pub(super) fn summary(&self) -> String {
        let before = self.before();

        format!(
            "{} of {} requests failed with status 500 after the update, and {} of {} before it",
            self.after.errors, self.after.requests, before.errors, before.requests
        )
    }
}

fn has_new_version(deployment: &Deployment) -> bool {
    let services = deployment.rollouts.keys();

    services
        .flat_map(|name| deployment.replicas_of(name))
        .any(|replica| deployment.is_up_to_date(replica) && replica.is_started())
}

/// Returns true if no old replica is in use, and no service is missing, starting or cut off.
fn is_updated_and_up(state: &ClusterState, deployment: &Deployment) -> bool {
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
                deployment.is_up_to_date(replica) && (replica.is_done(service) || serves(replica))
            })
    })
}
