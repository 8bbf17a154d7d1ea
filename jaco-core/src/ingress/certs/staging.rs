//! Skips the staging CA while it is down, since an outage proves nothing about a domain.

use std::time::Duration;

use super::CertSettings;
use super::refusal::Refusal;
use crate::cluster::certs::{Environment, Order};
use crate::time::Timestamp;

/// The time for which new orders skip staging after it was found down.
const SKIP_FOR: Duration = Duration::from_secs(10 * 60);
/// The age up to which a placed order outlasts an outage.
const KEEP_ORDER_FOR: Duration = Duration::from_secs(2 * 60);

/// The last time at which the leader found the staging CA down. A new leader tries staging again.
#[derive(Clone, Debug, Default)]
pub struct StagingOutage(Option<Timestamp>);

impl StagingOutage {
    /// Records a request that has failed despite its retries. Returns true if staging is down, in
    /// which case the attempt does not count as a failure.
    pub fn record(&mut self, environment: Environment, refusal: &Refusal, now: Timestamp) -> bool {
        let is_down = environment == Environment::Staging
            && refusal.retry_at.is_some()
            && !refusal.rate_limited;

        if is_down {
            self.0 = Some(now);
        }
        is_down
    }

    /// Records a failed poll. Returns true if a production order should replace this one now.
    pub fn record_poll(&mut self, order: &Order, refusal: &Refusal, now: Timestamp) -> bool {
        now.since(order.at) >= KEEP_ORDER_FOR && self.record(order.environment, refusal, now)
    }

    /// Returns the settings to plan with, which lack the staging CA during an outage.
    pub fn settings(&self, configured: &CertSettings, now: Timestamp) -> CertSettings {
        let mut settings = configured.clone();
        if self.0.is_some_and(|at| (at..at + SKIP_FOR).contains(&now)) {
            settings.staging = None;
        }
        settings
    }
}
