//! Pushes the Prometheus metrics to an OpenTelemetry collector.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use http::Request;
use http::header::CONTENT_TYPE;
use opentelemetry_proto::tonic::collector::metrics::v1::ExportMetricsServiceRequest;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::common::v1::{AnyValue, InstrumentationScope, KeyValue};
use opentelemetry_proto::tonic::metrics::v1::metric::Data;
use opentelemetry_proto::tonic::metrics::v1::number_data_point::Value::AsDouble;
use opentelemetry_proto::tonic::metrics::v1::{
    AggregationTemporality, Gauge, Histogram, HistogramDataPoint, Metric, NumberDataPoint,
    ResourceMetrics, ScopeMetrics, Sum,
};
use opentelemetry_proto::tonic::resource::v1::Resource;
use prometheus_client::encoding::prometheus_protobuf;
use prometheus_client::encoding::prometheus_protobuf::prometheus_data_model as page;
use prost::Message;

use super::Metrics;
use crate::transport::otlp::{Collector, post};
use crate::transport::web;

/// Interval between pushes, which matches what collectors expect.
const INTERVAL: Duration = Duration::from_secs(60);
/// Timeout for connecting to the collector.
const TIMEOUT: Duration = Duration::from_secs(5);
const CUMULATIVE: i32 = AggregationTemporality::Cumulative as i32;

/// The time range of a measurement, in nanoseconds since the Unix epoch.
#[derive(Clone, Copy)]
struct TimeRange {
    from: u64,
    to: u64,
}

impl Metrics {
    /// Pushes all metrics to a collector, immediately and then once a minute, until the task is
    /// dropped.
    pub async fn push(self: Arc<Self>, collector: Collector) {
        let (client, from) = (web::client(TIMEOUT), now());
        let mut is_failing = false;
        loop {
            let range = TimeRange { from, to: now() };
            let body = self.request(&collector, range).encode_to_vec();
            let request = Request::post(collector.url("metrics"))
                .header(CONTENT_TYPE, "application/x-protobuf")
                .body(Bytes::from(body));
            let outcome = match request {
                Ok(request) => post(&client, request).await,
                Err(error) => Err(error.into()),
            };
            let reason = match outcome {
                Ok(answer) if answer.status().is_success() => None,
                Ok(answer) => Some(answer.status().to_string()),
                Err(error) => Some(error.to_string()),
            };
            if let Some(reason) = reason.as_ref().filter(|_| !is_failing) {
                tracing::warn!(subsystem = "api", reason, "failed to export metrics");
            }
            is_failing = reason.is_some();
            tokio::time::sleep(INTERVAL).await;
        }
    }

    fn request(&self, collector: &Collector, range: TimeRange) -> ExportMetricsServiceRequest {
        // Our own collectors never return errors.
        let families = prometheus_protobuf::encode(&self.registry.lock()).unwrap_or_default();
        let metrics = families.into_iter().filter_map(|it| metric(it, range));
        let attributes = collector.resource.iter();
        let attributes = attributes.map(|(key, value)| attribute(key.as_str(), value.to_string()));
        ExportMetricsServiceRequest {
            resource_metrics: vec![ResourceMetrics {
                resource: Some(Resource {
                    attributes: attributes.collect(),
                    ..Resource::default()
                }),
                scope_metrics: vec![ScopeMetrics {
                    scope: Some(InstrumentationScope {
                        name: "jaco".to_owned(),
                        ..InstrumentationScope::default()
                    }),
                    metrics: metrics.collect(),
                    ..ScopeMetrics::default()
                }],
                ..ResourceMetrics::default()
            }],
        }
    }
}

fn now() -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    now.map_or(0, |now| u64::try_from(now.as_nanos()).unwrap_or(u64::MAX))
}

/// Converts a metric family. Returns `None` for types that JACO does not use.
fn metric(family: page::MetricFamily, range: TimeRange) -> Option<Metric> {
    let kind = family.r#type();
    let samples = family.metric.into_iter();
    let data = match kind {
        page::MetricType::Counter => Data::Sum(Sum {
            data_points: samples
                .map(|it| number(it.label, it.counter.unwrap_or_default().value, range))
                .collect(),
            aggregation_temporality: CUMULATIVE,
            is_monotonic: true,
        }),
        page::MetricType::Gauge => Data::Gauge(Gauge {
            data_points: samples
                .map(|it| number(it.label, it.gauge.unwrap_or_default().value, range))
                .collect(),
        }),
        page::MetricType::Histogram => Data::Histogram(Histogram {
            data_points: samples
                .map(|it| histogram(it.label, &it.histogram.unwrap_or_default(), range))
                .collect(),
            aggregation_temporality: CUMULATIVE,
        }),
        _ => return None,
    };
    Some(Metric {
        name: family.name,
        description: family.help,
        data: Some(data),
        ..Metric::default()
    })
}

fn number(labels: Vec<page::LabelPair>, value: f64, range: TimeRange) -> NumberDataPoint {
    NumberDataPoint {
        attributes: attributes(labels),
        start_time_unix_nano: range.from,
        time_unix_nano: range.to,
        value: Some(AsDouble(value)),
        ..NumberDataPoint::default()
    }
}

/// Converts a histogram. Prometheus buckets are cumulative, while OTLP buckets are not.
fn histogram(
    labels: Vec<page::LabelPair>,
    measured: &page::Histogram,
    range: TimeRange,
) -> HistogramDataPoint {
    let finite = measured.bucket.iter();
    let finite = finite.filter(|bucket| bucket.upper_bound.is_finite());
    let (mut bounds, mut counts, mut before) = (Vec::new(), Vec::new(), 0);
    for bucket in finite {
        bounds.push(bucket.upper_bound);
        counts.push(bucket.cumulative_count - before);
        before = bucket.cumulative_count;
    }
    counts.push(measured.sample_count - before);
    HistogramDataPoint {
        attributes: attributes(labels),
        start_time_unix_nano: range.from,
        time_unix_nano: range.to,
        count: measured.sample_count,
        sum: Some(measured.sample_sum),
        bucket_counts: counts,
        explicit_bounds: bounds,
        ..HistogramDataPoint::default()
    }
}

fn attributes(labels: Vec<page::LabelPair>) -> Vec<KeyValue> {
    let labels = labels.into_iter();
    labels
        .map(|label| attribute(&label.name, label.value))
        .collect()
}

fn attribute(key: &str, value: String) -> KeyValue {
    KeyValue {
        key: key.to_owned(),
        value: Some(AnyValue {
            value: Some(Value::StringValue(value)),
        }),
        ..KeyValue::default()
    }
}
