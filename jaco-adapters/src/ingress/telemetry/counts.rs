//! Counts per route (spec 11, Telemetry): responses by status, and their durations.
//!
//! The counts of a route are looked up when a table is published, so that a request adds to them
//! without a search or a lock.

use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use hyper::StatusCode;
use jaco_core::cluster::traffic::Responses;
use jaco_core::id::Domain;
use jaco_core::node::ingress::Route;
use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;

use crate::transport::histogram::{Histogram, encode_counters};

/// Statuses of one class.
type StatusClassCounts = [AtomicU64; 100];

/// The counts of one route.
#[derive(Debug, Default)]
pub(crate) struct RouteCounts {
    /// From 1xx to 5xx. A class that never occurs takes no room.
    classes: [OnceLock<Box<StatusClassCounts>>; 5],
    durations: Histogram,
}

impl RouteCounts {
    /// Counts one response.
    pub(super) fn add(&self, status: StatusCode, duration: Duration) {
        let (class, rest) = (status.as_u16() / 100, status.as_u16() % 100);
        if let Some(class) = self.classes.get(usize::from(class).wrapping_sub(1)) {
            let class = class.get_or_init(|| Box::new([const { AtomicU64::new(0) }; 100]));
            class[usize::from(rest)].fetch_add(1, Ordering::Relaxed);
        }
        self.durations.observe(duration);
    }

    fn responses(&self) -> Responses {
        let codes = self.codes().into_iter();
        let errors = codes.filter(|(code, _)| *code >= 500);
        Responses {
            durations: self.durations.counts(),
            errors: errors.map(|(_, count)| count).sum(),
        }
    }

    /// Each status that occurred, with its count.
    fn codes(&self) -> Vec<(u16, u64)> {
        let classes = (1_u16..).zip(&self.classes);
        let codes = classes.filter_map(|(class, codes)| Some((class * 100, codes.get()?)));
        let counts = codes.flat_map(|(first, codes)| (first..).zip(codes.iter()));
        let counts = counts.map(|(code, count)| (code, count.load(Ordering::Relaxed)));
        counts.filter(|(_, count)| *count > 0).collect()
    }
}

/// The counts of all workers.
#[derive(Default)]
pub(crate) struct IngressCounts {
    /// By name, for as long as a table has the route.
    routes: Mutex<HashMap<String, Weak<RouteCounts>>>,
    /// Requests that match no route.
    pub(crate) unrouted: Arc<RouteCounts>,
    /// Connections with an invalid PROXY header.
    pub(crate) invalid_proxy_headers: AtomicU64,
    /// Requests that the access log had no room for.
    pub(super) unlogged: AtomicU64,
    /// Attempts after the first one of a request.
    pub(crate) retries: AtomicU64,
}

impl IngressCounts {
    /// The counts of a route, which go on from one table to the next.
    pub(crate) fn of(&self, domain: &Domain, route: &Route) -> Arc<RouteCounts> {
        let name = format!("{domain}{}", route.path);
        let mut routes = self.routes.lock();
        if let Some(known) = routes.get(&name).and_then(Weak::upgrade) {
            return known;
        }
        let counts = Arc::default();
        routes.insert(name, Arc::downgrade(&counts));
        counts
    }

    /// Removes routes that are in no table any more.
    pub(crate) fn remove_unused(&self) {
        let mut routes = self.routes.lock();
        routes.retain(|_, counts| counts.strong_count() > 0);
    }

    /// The responses of each route.
    pub(crate) fn responses(&self) -> BTreeMap<String, Responses> {
        let mut all = self.all();
        all.retain(|(name, _)| !name.is_empty());
        let all = all.into_iter();
        all.map(|(name, counts)| (name, counts.responses()))
            .collect()
    }

    /// Sorted by name. The requests that match no route come first, without a name.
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
        let help = "Responses to visitors";
        let kind = MetricType::Counter;
        let mut family = encoder.encode_descriptor("jaco_ingress_requests", help, None, kind)?;
        for (name, counts) in &all {
            for (code, count) in counts.codes() {
                let labels = [("route", name.clone()), ("code", code.to_string())];
                let mut one = family.encode_family(&labels)?;
                one.encode_counter::<NoLabelSet, _, u64>(&count, None)?;
            }
        }
        let help = "From the request to the end of its response";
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
                    "Connections closed for an invalid PROXY header",
                    &self.invalid_proxy_headers,
                ),
                (
                    "jaco_ingress_unlogged_requests",
                    "Requests that the access log had no room for",
                    &self.unlogged,
                ),
                (
                    "jaco_ingress_retries",
                    "Attempts after the first one of a request",
                    &self.retries,
                ),
            ],
        )
    }
}
