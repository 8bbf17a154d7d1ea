//! Tests of the spans and metrics that a collector receives.

use std::assert_matches;
use std::net::TcpListener;
use std::sync::Arc;
use std::sync::mpsc::Receiver;
use std::time::Duration;

use jaco_adapters::metrics::Metrics;
use jaco_adapters::transport::otlp::Collector;
use jaco_adapters::transport::spans::{SPANS, continue_trace, parent_of_calls};
use jaco_core::ports::meter::{Measured, Meter};
use jaco_core::trace::TraceParent;
use jaco_testkit::collector::{Sent, collect};
use opentelemetry_proto::tonic::collector::metrics::v1::ExportMetricsServiceRequest;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::metrics::v1::metric::Data;
use prost::Message;
use tracing_subscriber::layer::SubscriberExt;

fn collector() -> (String, Receiver<Sent>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    (url, collect(listener))
}

#[test]
fn spans_continue_callers_trace() {
    let (url, received) = collector();
    let spans = Collector::new(&url, "jacod", "n1").spans().unwrap();
    let theirs = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
    let subscriber = tracing_subscriber::registry().with(spans.layer());
    let passed_on = tracing::subscriber::with_default(subscriber, || {
        let call = tracing::info_span!(target: SPANS, "call");
        continue_trace(&call, &TraceParent::parse(theirs).unwrap());
        let _entered = call.enter();
        let commit = tracing::info_span!(target: SPANS, "commit");
        tracing::info_span!("unrelated span");
        parent_of_calls(&commit).unwrap().to_string()
    });
    spans.finish();

    let sent = received.recv_timeout(Duration::from_secs(30)).unwrap();
    assert_eq!(sent.path, "/v1/traces");
    let request = ExportTraceServiceRequest::decode(&*sent.body).unwrap();
    let mut spans = request.resource_spans[0].scope_spans[0].spans.clone();
    spans.sort_by_key(|span| span.name.clone());
    let names: Vec<&str> = spans.iter().map(|span| span.name.as_str()).collect();
    assert_eq!(names, ["call", "commit"]);
    let hex = |bytes: &[u8]| {
        bytes
            .iter()
            .map(|it| format!("{it:02x}"))
            .collect::<String>()
    };
    assert_eq!(hex(&spans[0].parent_span_id), "b7ad6b7169203331");
    assert_eq!(spans[1].parent_span_id, spans[0].span_id);
    assert_eq!(hex(&spans[1].trace_id), "0af7651916cd43dd8448eb211c80319c");
    assert!(passed_on.contains(&hex(&spans[1].span_id)), "{passed_on}");
}

#[test]
fn no_traceparent_without_collector() {
    assert_eq!(parent_of_calls(&tracing::Span::current()), None);
}

#[tokio::test]
async fn collector_receives_prometheus_metrics() {
    let (url, received) = collector();
    let measured = Arc::new(Metrics::new());
    measured.record(Measured::Commit(Duration::from_millis(3)));
    measured.record(Measured::Commit(Duration::from_secs(100)));
    measured.record(Measured::NameAsked);
    let pushed = tokio::spawn(Arc::clone(&measured).push(Collector::new(&url, "jacod", "n1")));
    let wait = move || received.recv_timeout(Duration::from_secs(30));
    let sent = tokio::task::spawn_blocking(wait).await.unwrap().unwrap();
    pushed.abort();
    assert_eq!(sent.path, "/v1/metrics");
    let request = ExportMetricsServiceRequest::decode(&*sent.body).unwrap();
    let resource = request.resource_metrics[0].resource.clone().unwrap();
    assert!(resource.attributes.iter().any(|it| it.key == "host.name"));
    let metrics = request.resource_metrics[0].scope_metrics[0].metrics.clone();
    let data = |name: &str| {
        let metric = metrics.iter().find(|metric| metric.name == name);
        metric
            .unwrap_or_else(|| panic!("{name}: {metrics:?}"))
            .data
            .clone()
            .unwrap()
    };
    let Data::Histogram(commits) = data("jaco_raft_commit_latency_seconds") else {
        panic!("{metrics:?}")
    };
    let commits = &commits.data_points[0];
    assert_eq!((commits.count, commits.sum), (2, Some(100.003)));
    assert_eq!(
        commits.bucket_counts.len(),
        commits.explicit_bounds.len() + 1
    );
    assert_eq!(commits.bucket_counts.iter().sum::<u64>(), 2);
    assert_eq!(
        commits.bucket_counts.last(),
        Some(&1),
        "beyond the last bound"
    );
    assert_matches!(data("jaco_dns_queries_total"), Data::Sum(_));
}
