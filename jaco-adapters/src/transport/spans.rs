//! Spans of a distributed trace, from one process to the next (W3C Trace Context).

use std::collections::HashMap;

use jaco_core::trace::TraceParent;
use opentelemetry::propagation::TextMapPropagator;
use opentelemetry_sdk::propagation::TraceContextPropagator;
use tracing::Span;
use tracing_opentelemetry::OpenTelemetrySpanExt;

/// The target of the spans that a collector gets. Logs leave them out.
pub const SPANS: &str = "jaco::spans";
/// The header, and the environment variable in small letters.
pub const TRACEPARENT: &str = "traceparent";

/// Makes a new span part of a trace that began elsewhere.
pub fn continue_trace(span: &Span, parent: &TraceParent) {
    let carrier = HashMap::from([(TRACEPARENT.to_owned(), parent.to_string())]);
    let context = TraceContextPropagator::new().extract(&carrier);
    // It fails only where no collector gets the span.
    let _ = span.set_parent(context);
}

/// What a call within this span says of its origin; `None` where no collector gets the span.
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
