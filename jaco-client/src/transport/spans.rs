//! Propagates distributed traces between processes (W3C Trace Context).

use std::collections::HashMap;

use jaco_core::trace::TraceParent;
use opentelemetry::propagation::TextMapPropagator;
use opentelemetry_sdk::propagation::TraceContextPropagator;
use tracing::Span;
use tracing_opentelemetry::OpenTelemetrySpanExt;

/// The `tracing` target of spans that are exported to a collector. Logs omit them.
pub const SPANS: &str = "jaco::spans";
/// Name of the trace header. The environment variable has the same name in upper case.
pub const TRACEPARENT: &str = "traceparent";

/// Attaches a new span to a trace that started in another process.
pub fn continue_trace(span: &Span, parent: &TraceParent) {
    let carrier = HashMap::from([(TRACEPARENT.to_owned(), parent.to_string())]);
    let context = TraceContextPropagator::new().extract(&carrier);
    // This fails only if the span is not being exported.
    let _ = span.set_parent(context);
}

/// Returns the `traceparent` for calls made within `span`, or `None` if the span is not exported.
pub fn parent_of_calls(span: &Span) -> Option<TraceParent> {
    let mut carrier = HashMap::new();
    TraceContextPropagator::new().inject_context(&span.context(), &mut carrier);
    TraceParent::parse(carrier.get(TRACEPARENT)?)
}

/// Returns a child of `span` that covers the same work under its name in the Go version of JACO, so
/// that queries for either name find it.
pub fn with_alias(span: &tracing::Span, name: &str) -> tracing::Span {
    tracing::info_span!(target: SPANS, parent: span, "alias", otel.name = name)
}
