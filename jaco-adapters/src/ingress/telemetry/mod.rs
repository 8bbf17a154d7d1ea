//! Request telemetry: counts and durations per route, slow requests and the access log. See
//! `docs/operations/monitoring.md`.

pub(super) mod access_log;
pub(super) mod counts;

use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use hyper::StatusCode;
use hyper::header::HeaderValue;
use hyper::http::request::Parts;
use jaco_core::ingress::slow_requests::{SLOW_AFTER, SlowRequest};
use jaco_core::ports::Clock;

use crate::system::SystemClock;
use access_log::{AccessLogEntry, Buffer};
use counts::{CLIENT_CLOSED_REQUEST, IngressCounts, RouteCounts};

/// The counters and log buffer of one worker.
pub(super) struct Telemetry {
    pub(super) counts: Arc<IngressCounts>,
    pub(super) is_counting: bool,
    pub(super) log: Arc<Buffer>,
}

impl Telemetry {
    /// Starts the record of a request, if requests are counted or logged.
    pub(super) fn record(
        self: &Rc<Self>,
        head: &Parts,
        client: &HeaderValue,
    ) -> Option<Box<RequestRecord>> {
        let entry = access_log::is_on().then(|| AccessLogEntry::new(head, client.clone()));
        (entry.is_some() || self.is_counting).then(|| {
            Box::new(RequestRecord {
                telemetry: Rc::clone(self),
                began: Instant::now(),
                status: CLIENT_CLOSED_REQUEST,
                bytes: 0,
                route: None,
                entry,
            })
        })
    }
}

/// The record of one request. It is counted and logged on drop, when the response ends.
pub(super) struct RequestRecord {
    telemetry: Rc<Telemetry>,
    began: Instant,
    pub(super) status: StatusCode,
    /// Size of the response body, in bytes.
    pub(super) bytes: u64,
    /// The route's counters, or `None` until the route is known.
    pub(super) route: Option<Arc<RouteCounts>>,
    /// The access log entry, or `None` if requests are not logged.
    pub(super) entry: Option<AccessLogEntry>,
}

impl RequestRecord {
    #[cold]
    fn record_slow(&self, duration: Duration) {
        let Some(route) = &self.route else { return };
        let entry = self.entry.as_ref();
        let request = SlowRequest {
            at: SystemClock.now(),
            route: route.name.clone(),
            method: entry.map_or("", AccessLogEntry::method).to_owned(),
            path: entry.map_or("", AccessLogEntry::path).to_owned(),
            status: self.status.as_u16(),
            millis: u64::try_from(duration.as_millis()).unwrap_or(u64::MAX),
        };
        self.telemetry.counts.slow.lock().add(request);
    }
}

impl Drop for RequestRecord {
    fn drop(&mut self) {
        let duration = self.began.elapsed();
        let counts = &self.telemetry.counts;
        let route = self.route.as_ref().unwrap_or(&counts.unrouted);
        route.add(self.status, duration);
        if duration >= SLOW_AFTER {
            self.record_slow(duration);
        }
        if let Some(entry) = &self.entry {
            let buffer = &self.telemetry.log;
            if !buffer.add(entry, self.status, self.bytes, duration) {
                counts.dropped_log_lines.fetch_add(1, Ordering::Relaxed);
            }
        }
    }
}
