//! Keeps the health checks of a container going while copies of its volumes pause it.
//!
//! Docker restarts the timer of a check after each pause, so it never checks a container that is
//! paused more often than its `interval`. The node runs the check itself until Docker has a result.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::cluster::engine::{ContainerStatus, HealthStatus, ObservedContainer};
use crate::manifest::spec::{Healthcheck, ServiceSpec};
use crate::time::Timestamp;

/// Docker's defaults, which are also used if only the image sets a value.
const DEFAULT_INTERVAL: Duration = Duration::from_secs(30);
const DEFAULT_RETRIES: u32 = 3;

/// Returns the health of a container that Docker calls unhealthy after a check has timed out.
///
/// If containerd does not respond, or did not earlier in this streak of failures, the node's own
/// checks determine the health. Returns `None` if the caller must first find out `is_responding`.
pub fn health_after_timeout(
    before: Option<HealthStatus>,
    is_responding: Option<bool>,
) -> Option<HealthStatus> {
    if before == Some(HealthStatus::Unchecked) || !is_responding? {
        return Some(HealthStatus::Unchecked);
    }
    Some(HealthStatus::Unhealthy)
}

/// The checks that the node has run in Docker's place, by container ID.
#[derive(Debug, Default)]
pub struct PausedChecks {
    containers: BTreeMap<String, CheckHistory>,
}

#[derive(Debug)]
struct CheckHistory {
    /// The time of the last result or the first pause, or `None` while a check runs.
    idle_since: Option<Timestamp>,
    has_passed: bool,
    /// The number of consecutive failures that count toward `retries`.
    failures: u32,
}

struct CheckSettings {
    interval: Duration,
    start_period: Duration,
    retries: u32,
}

impl CheckSettings {
    fn of(service: &ServiceSpec) -> Self {
        let (interval, start_period, retries) = match &service.container.healthcheck {
            Some(Healthcheck::Test {
                interval,
                start_period,
                retries,
                ..
            }) => (*interval, *start_period, *retries),
            _ => (None, None, None),
        };

        Self {
            interval: interval
                .filter(|time| !time.is_zero())
                .unwrap_or(DEFAULT_INTERVAL),
            start_period: start_period.unwrap_or_default(),
            retries: retries
                .filter(|count| *count > 0)
                .unwrap_or(DEFAULT_RETRIES),
        }
    }
}

impl PausedChecks {
    /// Forgets the containers that are gone, or for which Docker has a result again.
    pub fn retain(&mut self, observed: &[ObservedContainer]) {
        self.containers.retain(|id, _| {
            let mut same = observed.iter().filter(|container| container.id == *id);
            same.any(|container| container.health == Some(HealthStatus::Unchecked))
        });
    }

    /// Returns true if the caller should run the container's check now, and report its result.
    pub fn begin(
        &mut self,
        service: &ServiceSpec,
        container: &ObservedContainer,
        now: Timestamp,
    ) -> bool {
        if container.health != Some(HealthStatus::Unchecked) {
            return false;
        }

        let history = self.containers.entry(container.id.clone());
        let history = history.or_insert(CheckHistory {
            idle_since: Some(now),
            has_passed: false,
            failures: 0,
        });
        let interval = CheckSettings::of(service).interval;

        let is_due = container.status == ContainerStatus::Running
            && history
                .idle_since
                .is_some_and(|at| now.since(at) >= interval);
        if is_due {
            history.idle_since = None;
        }
        is_due
    }

    /// Records the result of a check, or `None` if it could not run because of the next pause.
    pub fn finish(
        &mut self,
        service: &ServiceSpec,
        container: &ObservedContainer,
        has_passed: Option<bool>,
        now: Timestamp,
    ) {
        let Some(history) = self.containers.get_mut(&container.id) else {
            return;
        };
        history.idle_since = Some(now);

        let uptime = now.since(container.started_at.unwrap_or(now));
        let is_starting = !history.has_passed && uptime < CheckSettings::of(service).start_period;
        match has_passed {
            Some(true) => (history.has_passed, history.failures) = (true, 0),
            Some(false) if !is_starting => history.failures += 1,
            Some(false) | None => {}
        }
    }

    /// Returns the health of a container, with the node's own checks taken into account.
    pub fn health(
        &self,
        service: &ServiceSpec,
        container: &ObservedContainer,
    ) -> Option<HealthStatus> {
        match self.containers.get(&container.id) {
            Some(history) if history.failures >= CheckSettings::of(service).retries => {
                Some(HealthStatus::Unhealthy)
            }
            Some(history) if history.has_passed => Some(HealthStatus::Healthy),
            _ => container.health,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeout_is_a_failure_only_if_containerd_responds() {
        let healthy = Some(HealthStatus::Healthy);
        let unchecked = Some(HealthStatus::Unchecked);

        assert_eq!(health_after_timeout(healthy, None), None);
        assert_eq!(health_after_timeout(healthy, Some(false)), unchecked);
        assert_eq!(health_after_timeout(unchecked, None), unchecked);
        assert_eq!(
            health_after_timeout(healthy, Some(true)),
            Some(HealthStatus::Unhealthy)
        );
    }
}
