//! Exports to an OpenTelemetry collector over OTLP/HTTP. See `docs/operations/monitoring.md`.

use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use http::{Request, Response};
use http_body_util::Full;
use opentelemetry::KeyValue;
use opentelemetry::trace::TracerProvider;
use opentelemetry_http::{HttpClient, HttpError};
use opentelemetry_otlp::{SpanExporter, WithExportConfig, WithHttpConfig};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::trace::SdkTracerProvider;
use tokio::runtime::{Builder, Runtime};
use tracing::Subscriber;
use tracing_subscriber::Layer;
use tracing_subscriber::filter::filter_fn;
use tracing_subscriber::registry::LookupSpan;

use super::spans::SPANS;
use super::web::{self, WebClient};

/// Timeout for connecting, and for the complete response.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum time that a program waits at exit to flush its remaining spans.
const LAST_SPANS_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum size of a collector's response, in bytes.
const MAX_ANSWER_BYTES: usize = 64 << 10;

/// The reason why spans cannot be exported.
#[derive(Debug, thiserror::Error)]
pub enum ExporterError {
    #[error(transparent)]
    Runtime(#[from] std::io::Error),
    #[error(transparent)]
    Build(#[from] opentelemetry_otlp::ExporterBuildError),
}

/// A collector's URL and the resource attributes that identify this program.
#[derive(Clone, Debug)]
pub struct Collector {
    url: String,
    pub(crate) resource: Resource,
}

impl Collector {
    /// Describes the collector at a URL such as `http://collector.example:4318`, for a program on
    /// this host. `OTEL_RESOURCE_ATTRIBUTES` adds further attributes.
    pub fn new(url: &str, program: &'static str, hostname: &str) -> Self {
        let resource = Resource::builder()
            .with_service_name(program)
            .with_attributes([
                KeyValue::new("service.instance.id", hostname.to_owned()),
                KeyValue::new("service.version", env!("CARGO_PKG_VERSION")),
                KeyValue::new("host.name", hostname.to_owned()),
            ]);
        Self {
            url: url.trim_end_matches('/').to_owned(),
            resource: resource.build(),
        }
    }

    /// Returns the endpoint for a signal, such as `traces` or `metrics`.
    pub(crate) fn url(&self, signal: &str) -> String {
        format!("{}/v1/{signal}", self.url)
    }

    /// Starts exporting spans in the background.
    ///
    /// # Errors
    ///
    /// Fails if the URL is invalid or the runtime cannot be started.
    pub fn spans(&self) -> Result<Spans, ExporterError> {
        let runtime = Builder::new_current_thread().enable_all().build();
        let sender = SpanSender {
            runtime: runtime?,
            client: web::client(TIMEOUT),
        };
        let exporter = SpanExporter::builder()
            .with_http()
            .with_http_client(sender)
            .with_endpoint(self.url("traces"))
            .with_timeout(TIMEOUT)
            .build()?;
        let provider = SdkTracerProvider::builder()
            .with_batch_exporter(exporter)
            .with_resource(self.resource.clone());
        Ok(Spans(provider.build()))
    }
}

/// A span exporter that runs until the program exits. It must be dropped outside any runtime.
#[derive(Debug)]
pub struct Spans(SdkTracerProvider);

impl Spans {
    /// Returns a layer that exports only the spans with the target [`SPANS`].
    pub fn layer<S>(&self) -> impl Layer<S> + use<S>
    where
        S: Subscriber + for<'span> LookupSpan<'span>,
    {
        let is_ours = filter_fn(|metadata| metadata.is_span() && metadata.target() == SPANS);
        tracing_opentelemetry::layer()
            .with_tracer(self.0.tracer("jaco"))
            .with_location(false)
            .with_threads(false)
            .with_target(false)
            .with_filter(is_ours)
    }

    /// Flushes the remaining spans and stops the exporter.
    pub fn finish(&self) {
        // An unreachable collector must not make the program fail.
        let _ = self.0.shutdown_with_timeout(LAST_SPANS_TIMEOUT);
    }
}

/// An HTTP client for the exporter's thread, which has no runtime of its own.
#[derive(Debug)]
struct SpanSender {
    runtime: Runtime,
    client: WebClient,
}

#[async_trait]
impl HttpClient for SpanSender {
    async fn send_bytes(&self, request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        self.runtime.block_on(post(&self.client, request))
    }
}

/// Sends one batch to the collector.
///
/// # Errors
///
/// Fails if no complete response arrives in time.
pub(crate) async fn post(
    client: &WebClient,
    request: Request<Bytes>,
) -> Result<Response<Bytes>, HttpError> {
    let answer = web::with_timeout(TIMEOUT, client.request(request.map(Full::new))).await?;
    let (head, body) = answer.into_parts();
    let body = web::read_body(body, TIMEOUT, MAX_ANSWER_BYTES).await?;
    Ok(Response::from_parts(head, body))
}
