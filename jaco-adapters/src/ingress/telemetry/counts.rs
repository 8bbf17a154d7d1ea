//! Per-route counters of responses by status, and of their durations.
//!
//! A route's counters are looked up when a table is published, so a request updates them without a
//! search or a lock.

use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use hyper::StatusCode;
use jaco_core::cluster::traffic::{Responses, is_unanswered};
use jaco_core::id::Domain;
use jaco_core::ingress::Route;
use jaco_core::ingress::slow_requests::SlowRequests;
use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;

use crate::transport::histogram::{Histogram, encode_counters};

/// Status recorded when the client disconnects before the response, as in nginx.
pub(super) const CLIENT_CLOSED_REQUEST: StatusCode = match StatusCode::from_u16(499) {
    Ok(status) => status,
    Err(_) => StatusCode::BAD_REQUEST,
};

/// The counters for the statuses of one class, such as 4xx.
type StatusClassCounts = [AtomicU64; 100];

/// The counters of one route.
#[derive(Debug, Default)]
pub(crate) struct RouteCounts {
    /// The domain and path of the route, or empty for requests that match none.
    pub(super) name: String,
    /// Classes 1xx to 5xx, each allocated on first use.
    classes: [OnceLock<Box<StatusClassCounts>>; 5],
    durations: Histogram,
    /// Number of requests whose client left after a long wait without a response.
    unanswered: AtomicU64,
}

impl RouteCounts {
    /// Records the status and duration of one response.
    pub(super) fn add(&self, status: StatusCode, duration: Duration) {
        let (class, rest) = (status.as_u16() / 100, status.as_u16() % 100);
        if let Some(class) = self.classes.get(usize::from(class).wrapping_sub(1)) {
            let class = class.get_or_init(|| Box::new([const { AtomicU64::new(0) }; 100]));
            class[usize::from(rest)].fetch_add(1, Ordering::Relaxed);
        }
        if is_unanswered(status == CLIENT_CLOSED_REQUEST, duration) {
            self.unanswered.fetch_add(1, Ordering::Relaxed);
        }
        self.durations.observe(duration);
    }

    fn responses(&self) -> Responses {
        let codes = self.codes().into_iter();
        let errors = codes.filter(|(code, _)| *code >= 500);
        Responses {
            durations: self.durations.counts(),
            errors: errors.map(|(_, count)| count).sum::<u64>()
                + self.unanswered.load(Ordering::Relaxed),
        }
    }

    /// Returns each status that has occurred, with its count.
    fn codes(&self) -> Vec<(u16, u64)> {
        let classes = (1_u16..).zip(&self.classes);
        let codes = classes.filter_map(|(class, codes)| Some((class * 100, codes.get()?)));
        let counts = codes.flat_map(|(first, codes)| (first..).zip(codes.iter()));
        let counts = counts.map(|(code, count)| (code, count.load(Ordering::Relaxed)));
        counts.filter(|(_, count)| *count > 0).collect()
    }
}

/// The counters shared by all workers.
#[derive(Default)]
pub(crate) struct IngressCounts {
    /// Counters by route name, kept for as long as some table has the route.
    routes: Mutex<HashMap<String, Weak<RouteCounts>>>,
    /// Requests that match no route.
    pub(crate) unrouted: Arc<RouteCounts>,
    /// Connections with an invalid PROXY header.
    pub(crate) invalid_proxy_headers: AtomicU64,
    /// Requests that were dropped from the access log because its buffer was full.
    pub(super) dropped_log_lines: AtomicU64,
    /// Number of retried attempts.
    pub(crate) retries: AtomicU64,
    pub(crate) slow: Mutex<SlowRequests>,
}

impl IngressCounts {
    /// Returns the counters of a route, which persist from one table to the next.
    pub(crate) fn of(&self, domain: &Domain, route: &Route) -> Arc<RouteCounts> {
        let name = format!("{domain}{}", route.path);
        let mut routes = self.routes.lock();
        if let Some(known) = routes.get(&name).and_then(Weak::upgrade) {
            return known;
        }
        let counts = Arc::new(RouteCounts {
            name: name.clone(),
            ..RouteCounts::default()
        });
        routes.insert(name, Arc::downgrade(&counts));
        counts
    }

    /// Removes routes that are no longer in any table.
    pub(crate) fn remove_unused(&self) {
        let mut routes = self.routes.lock();
        routes.retain(|_, counts| counts.strong_count() > 0);
    }

    /// Returns the response statistics of each route.
    pub(crate) fn responses(&self) -> BTreeMap<String, Responses> {
        let mut all = self.all();
        all.retain(|(name, _)| !name.is_empty());
        let all = all.into_iter();
        all.map(|(name, counts)| (name, counts.responses()))
            .collect()
    }

    /// Returns all counters sorted by route name. Those for unrouted requests come first, with an
    /// empty name.
    fn all(&self) -> Vec<(String, Arc<RouteCounts>)> {
        let routes = self.routes.lock();
        let known = routes.iter();
        let known = known.filter_map(|(name, counts)| Some((name.clone(), counts.upgrade()?)));
        let mut all: Vec<_> = known.collect();
        all.push((String::new(), Arc::clone(&self.unrouted)));
        all.sort_by(|a, b| a.0.cmp(&b.0));
        all
    }
}

impl fmt::Debug for IngressCounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Counts")
    }
}

impl Collector for IngressCounts {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let all = self.all();
        let help = "Responses sent to clients";
        let kind = MetricType::Counter;
        let mut family = encoder.encode_descriptor("jaco_ingress_requests", help, None, kind)?;
        for (name, counts) in &all {
            for (code, count) in counts.codes() {
                let labels = [("route", name.clone()), ("code", code.to_string())];
                let mut one = family.encode_family(&labels)?;
                one.encode_counter::<NoLabelSet, _, u64>(&count, None)?;
            }
        }
        let help = "Time from a request to the end of its response";
        let kind = MetricType::Histogram;
        let name = "jaco_ingress_duration_seconds";
        let mut family = encoder.encode_descriptor(name, help, None, kind)?;
        for (name, counts) in &all {
            let labels = [("route", name.clone())];
            counts.durations.encode(family.encode_family(&labels)?)?;
        }
        encode_counters(
            &mut encoder,
            [
                (
                    "jaco_ingress_wrong_proxy_headers",
                    "Connections closed because of an invalid PROXY header",
                    &self.invalid_proxy_headers,
                ),
                (
                    "jaco_ingress_unlogged_requests",
                    "Requests dropped from the access log because its buffer was full",
                    &self.dropped_log_lines,
                ),
                (
                    "jaco_ingress_retries",
                    "Retried attempts of requests",
                    &self.retries,
                ),
            ],
        )
    }
}

#[cfg(test)]
mod tests {
    use jaco_core::cluster::traffic::UNANSWERED_AFTER;

    use super::*;

    #[test]
    fn client_that_leaves_after_a_long_wait_is_an_error() {
        let counts = RouteCounts::default();
        counts.add(CLIENT_CLOSED_REQUEST, Duration::from_secs(1));
        counts.add(StatusCode::OK, UNANSWERED_AFTER);
        assert_eq!(counts.responses().errors, 0);

        counts.add(CLIENT_CLOSED_REQUEST, UNANSWERED_AFTER);
        assert_eq!(counts.responses().errors, 1);
    }
}
