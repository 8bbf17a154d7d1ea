//! Collects Prometheus metrics and serves them over HTTP. See `docs/operations/monitoring.md`.

mod otlp;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use http_body_util::Full;
use hyper::body::{Bytes, Incoming};
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::server::conn::http1::Builder;
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use jaco_core::ports::Clock;
use jaco_core::ports::meter::{Measured, Meter};
use jaco_core::time::Timestamp;
use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, NoLabelSet, prometheus_text};
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Registry;
use tokio::net::{TcpListener, TcpStream};

use crate::system::SystemClock;
use crate::transport::connection_slots::{ConnectionSlots, LimitedStream};
use crate::transport::histogram::{Histogram, encode_counters};

/// Content type of the Prometheus text format.
const FORMAT: HeaderValue = HeaderValue::from_static("text/plain; version=0.0.4; charset=utf-8");
/// Maximum time to wait for request headers. Scrapers send them immediately.
const HEADER_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of concurrent connections.
const MAX_CONNECTIONS: usize = 16;
/// Delay after `accept` fails, which usually means that file descriptors ran out.
const ACCEPT_RETRY_AFTER: Duration = Duration::from_millis(50);

/// A callback that returns the current samples of a metric, keyed by their label values.
pub type Samples<const LABELS: usize> =
    Box<dyn Fn() -> BTreeMap<[String; LABELS], u64> + Send + Sync>;

/// All metrics of one node.
#[derive(Default)]
pub struct Metrics {
    measured: Arc<Measurements>,
    registry: Mutex<Registry>,
    started_at: Timestamp,
}

#[derive(Debug, Default)]
struct Measurements {
    commits: Histogram,
    applies: Histogram,
    reconciles: Histogram,
    revocations: Histogram,
    certificates: AtomicU64,
    starts: AtomicU64,
    names: AtomicU64,
}

impl Metrics {
    /// Creates a registry with all measurements at zero.
    pub fn new() -> Self {
        let metrics = Self {
            started_at: SystemClock.now(),
            ..Self::default()
        };
        metrics.add(Box::new(Arc::clone(&metrics.measured)));
        metrics
    }

    /// Registers an additional collector.
    pub fn add(&self, collector: Box<dyn Collector>) {
        let mut registry = self.registry.lock();
        registry.register_collector(collector);
    }

    /// Registers a gauge that is sampled on each scrape.
    pub fn add_gauge<const LABELS: usize>(
        &self,
        name: &'static str,
        help: &'static str,
        labels: [&'static str; LABELS],
        counts: Samples<LABELS>,
    ) {
        self.add(Box::new(Family {
            kind: MetricType::Gauge,
            name,
            help,
            labels,
            counts,
        }));
    }

    /// Registers a counter that is sampled on each scrape. Its name gets the suffix `_total`.
    pub fn add_counter<const LABELS: usize>(
        &self,
        name: &'static str,
        help: &'static str,
        labels: [&'static str; LABELS],
        counts: Samples<LABELS>,
    ) {
        self.add(Box::new(Family {
            kind: MetricType::Counter,
            name,
            help,
            labels,
            counts,
        }));
    }

    /// Renders all metrics in the Prometheus text format.
    pub fn page(&self) -> String {
        let registry = self.registry.lock();
        let mut page = String::new();
        // This cannot fail: neither writing to a string nor our own collectors return errors.
        if prometheus_text::encode(&mut page, &registry).is_err() {
            page.clear();
        }
        page
    }

    /// Serves `/metrics` until the task is dropped. At the connection limit, the longest-idle
    /// connection is closed.
    pub async fn serve(self: Arc<Self>, listener: TcpListener) {
        let slots = ConnectionSlots::new(MAX_CONNECTIONS);
        loop {
            match listener.accept().await {
                Ok((stream, _)) => {
                    tokio::spawn(Arc::clone(&self).connection(slots.take(stream)));
                }
                Err(_) => tokio::time::sleep(ACCEPT_RETRY_AFTER).await,
            }
        }
    }

    async fn connection(self: Arc<Self>, stream: LimitedStream<TcpStream>) {
        let serve = service_fn(|request| {
            let answer = self.answer(&request);
            async move { Ok::<_, Infallible>(answer) }
        });
        let served = Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(HEADER_TIMEOUT)
            .serve_connection(TokioIo::new(stream), serve)
            .await;
        if let Err(error) = served {
            tracing::debug!(%error, "metrics connection closed");
        }
    }

    fn answer(&self, request: &Request<Incoming>) -> Response<Full<Bytes>> {
        let mut answer = Response::default();
        if request.uri().path() == "/metrics" {
            answer.headers_mut().insert(CONTENT_TYPE, FORMAT);
            *answer.body_mut() = self.page().into();
        } else {
            *answer.status_mut() = StatusCode::NOT_FOUND;
        }
        answer
    }
}

impl Meter for Metrics {
    fn record(&self, measured: Measured) {
        let numbers = &self.measured;
        let one = |count: &AtomicU64| {
            count.fetch_add(1, Ordering::Relaxed);
        };
        match measured {
            Measured::Commit(took) => numbers.commits.observe(took),
            Measured::Apply(took) => numbers.applies.observe(took),
            Measured::Reconcile(took) => numbers.reconciles.observe(took),
            Measured::CertificateIssued => one(&numbers.certificates),
            Measured::ContainerStarted => one(&numbers.starts),
            Measured::NameAsked => one(&numbers.names),
        }
    }

    fn record_revocation(&self, revoked_at: Timestamp) {
        // Ignore old entries that are replayed at startup.
        if revoked_at >= self.started_at {
            let delay = SystemClock.now().since(revoked_at);
            self.measured.revocations.observe(delay);
        }
    }
}

impl Collector for Measurements {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        for (name, help, histogram) in [
            (
                "jaco_raft_commit_latency_seconds",
                "Time from a proposal on this node to its commit",
                &self.commits,
            ),
            (
                "jaco_apply_duration_seconds",
                "Time spent applying committed entries on this node",
                &self.applies,
            ),
            (
                "jaco_scheduler_reconcile_seconds",
                "Time spent planning on the leader, including the commit of the plan",
                &self.reconciles,
            ),
            (
                "jaco_scheduler_reconcile_lag_seconds",
                "Alias of jaco_scheduler_reconcile_seconds",
                &self.reconciles,
            ),
            (
                "jaco_token_revocation_propagation_seconds",
                "Time from the revocation of a token on the leader until this node rejects it",
                &self.revocations,
            ),
        ] {
            let kind = MetricType::Histogram;
            histogram.encode(encoder.encode_descriptor(name, help, None, kind)?)?;
        }
        encode_counters(
            &mut encoder,
            [
                (
                    "jaco_cert_renewals",
                    "Certificates that a CA issued through this node",
                    &self.certificates,
                ),
                (
                    "jaco_runtime_container_starts",
                    "Containers started on this node",
                    &self.starts,
                ),
                (
                    "jaco_dns_queries",
                    "DNS queries from containers on this node",
                    &self.names,
                ),
            ],
        )
    }
}

struct Family<const LABELS: usize> {
    kind: MetricType,
    name: &'static str,
    help: &'static str,
    labels: [&'static str; LABELS],
    counts: Samples<LABELS>,
}

impl<const LABELS: usize> fmt::Debug for Family<LABELS> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}

impl<const LABELS: usize> Collector for Family<LABELS> {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let mut family = encoder.encode_descriptor(self.name, self.help, None, self.kind)?;
        for (values, count) in (self.counts)() {
            let mut names = self.labels.into_iter();
            let labels = values.map(|value| (names.next().unwrap_or_default(), value));
            let mut sample = family.encode_family(&labels)?;
            match self.kind {
                MetricType::Counter => sample.encode_counter::<NoLabelSet, _, u64>(&count, None)?,
                _ => sample.encode_gauge(&i64::try_from(count).unwrap_or(i64::MAX))?,
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metrics_have_documented_names() {
        let metrics = Metrics::new();
        let running = || BTreeMap::from([(["shop/web", "running"].map(str::to_owned), 3)]);
        let labels = ["service", "state"];
        metrics.add_gauge("jaco_replica_state", "", labels, Box::new(running));
        metrics.record(Measured::Commit(Duration::from_millis(3)));
        metrics.record(Measured::Commit(Duration::from_secs(100)));
        metrics.record(Measured::NameAsked);
        let page = metrics.page();
        for line in [
            "# TYPE jaco_raft_commit_latency_seconds histogram",
            "jaco_raft_commit_latency_seconds_bucket{le=\"0.0025\"} 0",
            "jaco_raft_commit_latency_seconds_bucket{le=\"0.005\"} 1",
            "jaco_raft_commit_latency_seconds_bucket{le=\"60\"} 1",
            "jaco_raft_commit_latency_seconds_bucket{le=\"+Inf\"} 2",
            "jaco_raft_commit_latency_seconds_count 2",
            "jaco_raft_commit_latency_seconds_sum 100.003",
            "jaco_apply_duration_seconds_count 0",
            "jaco_scheduler_reconcile_seconds_count 0",
            "jaco_dns_queries_total 1",
            "jaco_cert_renewals_total 0",
            "jaco_runtime_container_starts_total 0",
            "jaco_replica_state{service=\"shop/web\",state=\"running\"} 3",
        ] {
            assert!(page.lines().any(|own| own == line), "{line}\n{page}");
        }
    }

    #[tokio::test]
    async fn idle_connections_do_not_block_scrapes() {
        use tokio::io::{AsyncReadExt, AsyncWriteExt};

        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("an address");
        let served = tokio::spawn(Arc::new(Metrics::new()).serve(listener));
        let mut idle = Vec::new();
        for _ in 0..3 * MAX_CONNECTIONS {
            idle.push(TcpStream::connect(address).await.expect("a connection"));
        }
        let mut scrape = TcpStream::connect(address).await.expect("a connection");
        let request = b"GET /metrics HTTP/1.0\r\n\r\n";
        scrape.write_all(request).await.expect("sent");
        let mut page = String::new();
        scrape.read_to_string(&mut page).await.expect("a page");
        assert!(page.contains("jaco_dns_queries_total"), "{page}");
        // The oldest idle connection was closed to admit the scrape.
        assert_eq!(idle[0].read(&mut [0]).await.ok(), Some(0));
        served.abort();
    }
}
