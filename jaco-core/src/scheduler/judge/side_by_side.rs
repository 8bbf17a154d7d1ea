//! Compares two versions that serve the same route at the same time.
//!
//! The ingress draws the version of each request. If both are equally good, an error therefore
//! falls on the new one with the probability of its share, however errors come and go. Each error
//! adds the logarithm of a likelihood ratio to the evidence, as in Wald's sequential test. By
//! Ville's inequality, an equal version reaches [`PROOF`] about once in 10,000 rollouts, no matter
//! how often the sum is read.
//!
//! | share of the new version | errors that fail it, if the old one has none |
//! |---|---|
//! | 10 % | 5 |
//! | 50 % | 15 |
//! | 75 % | 34 |

use std::collections::BTreeSet;
use std::time::Duration;

use super::verdict::{LASTING, ResponseVerdict};
use super::window::RecentResponses;
use crate::ingress::response_samples::{ErrorCount, ServiceSample, VersionError};
use crate::time::Timestamp;

/// The hypothesis that is tested: the new version fails this many times as often as the old one.
const WORSE_BY: f64 = 20.0;

/// The natural logarithm of 10,000.
const PROOF: f64 = 9.21;

/// The share of failed requests below which a version is accepted.
const TOLERATED_RATE: f64 = 0.01;

/// Errors must span this time, since a cold replica may fail a burst of its first requests.
const MIN_SPAN: Duration = Duration::from_secs(1);

/// The number of requests from which the rates of two versions can be compared directly.
const ENOUGH_REQUESTS: u64 = 20;
/// The same if the new version has never succeeded, and the old one has never failed.
const ENOUGH_WITHOUT_SUCCESS: u64 = 7;

/// The share of pages that a version must lack to fail. A good one may remove some.
const MISSING_RATE: f64 = 0.9;

/// The time for which the new version's first request is awaited. It may never come, because a
/// cookie keeps each browser on one version.
const FIRST_REQUEST_WAIT: Duration = Duration::from_secs(30);

/// Maximum number of failed clients to remember.
const MAX_CLIENTS: usize = 4_096;

#[derive(Debug, Default)]
pub(super) struct SideBySide {
    old: ErrorCount,
    pub(super) new: ErrorCount,
    evidence: f64,
    /// The clients with a cookie that have had an error. Only their first one is evidence.
    clients: BTreeSet<u64>,
    recent: RecentResponses,
    new_pages: ErrorCount,
    /// The time of the first request to either version.
    began: Option<Timestamp>,
    lasted: Duration,
}

impl SideBySide {
    pub(super) fn add(&mut self, sample: &ServiceSample, now: Timestamp) {
        self.old.add(sample.old);
        self.new.add(sample.new);
        self.new_pages.add(sample.new_pages);
        self.recent.add(sample.new, now);
        if self.has_requests() {
            self.lasted = now.since(*self.began.get_or_insert(now));
        }

        if self.clients.len() > MAX_CLIENTS {
            self.clients.clear();
        }
        for error in &sample.errors {
            if error
                .client
                .is_none_or(|client| self.clients.insert(client))
            {
                self.evidence += weight(*error);
            }
        }

        // An outage early in a long canary must not excuse all later errors.
        self.evidence = self.evidence.max(-PROOF);
    }

    pub(super) fn has_requests(&self) -> bool {
        self.old.requests > 0 || self.new.requests > 0
    }

    /// Returns true while the new version's first request is still to be expected.
    pub(super) fn is_untried(&self) -> bool {
        self.old.requests > 0 && self.new.requests == 0 && self.lasted < FIRST_REQUEST_WAIT
    }

    pub(super) fn verdict(&self) -> ResponseVerdict {
        let is_failing = self.recent.count().rate() >= TOLERATED_RATE;
        let is_proven = self.evidence >= PROOF && self.recent.failing_for() >= MIN_SPAN;
        let lacks_pages = self.new_pages.rate() >= MISSING_RATE;

        if is_failing && (is_proven || self.is_obvious())
            || lacks_pages && self.new_pages.requests >= ENOUGH_REQUESTS
        {
            ResponseVerdict::Worse(self.summary())
        } else if is_failing && self.is_suspect() || lacks_pages && self.new_pages.requests > 1 {
            ResponseVerdict::Doubtful
        } else {
            ResponseVerdict::Acceptable
        }
    }

    /// Returns true for a lasting and gross difference. A few browsers, each of which counts once,
    /// would never add up to a proof.
    fn is_obvious(&self) -> bool {
        let rate = self.recent.count().rate();
        // With little traffic, the rollout would end before that many requests.
        let enough = if self.new.errors == self.new.requests && self.old.errors == 0 {
            ENOUGH_WITHOUT_SUCCESS
        } else {
            ENOUGH_REQUESTS
        };

        self.recent.failing_for() >= LASTING
            && self.new.errors.min(self.old.requests) >= enough
            && rate >= 0.25
            && self.new.rate() > WORSE_BY * self.old.rate()
    }

    /// Returns true if the errors lean toward the new version. One stray error of the old version
    /// outweighs several of the new one as evidence, so the rates count too.
    fn is_suspect(&self) -> bool {
        self.evidence > 0.0 || self.new.rate() > 4.0 * self.old.rate()
    }

    pub(super) fn summary(&self) -> String {
        let Self { old, new, .. } = self;

        let mut summary = format!(
            "the new version failed {} of {} requests, the old one {} of {}",
            new.errors, new.requests, old.errors, old.requests
        );
        if self.new_pages.errors > 0 {
            summary += &format!(
                "; {} times, only the old one had the page",
                self.new_pages.errors
            );
        }

        summary
    }
}

fn weight(error: VersionError) -> f64 {
    let share = f64::from(error.new_share) / 100.0;
    let own = if error.is_new { WORSE_BY } else { 1.0 };

    (own / (WORSE_BY * share + 1.0 - share)).ln()
}
