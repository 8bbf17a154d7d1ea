//! Wraps each call in a span, which continues the caller's trace if the request carries one.

use std::task::{Context, Poll};

use http::Request;
use jaco_core::access::Caller;
use jaco_core::trace::TraceParent;
use tower::{Layer, Service};
use tracing::Instrument;
use tracing::instrument::Instrumented;

use crate::transport::spans::{SPANS, TRACEPARENT, continue_trace, parent_of_calls};

/// A layer that traces calls. Install it behind the gate, so that unauthenticated clients cannot
/// create spans.
#[derive(Clone, Copy, Debug)]
pub struct Traced;

/// A service that wraps each call in a span.
#[derive(Clone, Debug)]
pub struct TracedService<S>(S);

impl<S> Layer<S> for Traced {
    type Service = TracedService<S>;

    fn layer(&self, inner: S) -> Self::Service {
        TracedService(inner)
    }
}

impl<S, B> Service<Request<B>> for TracedService<S>
where
    S: Service<Request<B>>,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = Instrumented<S::Future>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.0.poll_ready(cx)
    }

    fn call(&mut self, mut request: Request<B>) -> Self::Future {
        let call = request.uri().path().trim_start_matches('/');
        let span = tracing::info_span!(target: SPANS, "call", otel.name = call);
        let header = request.headers().get(TRACEPARENT);
        let theirs = header.and_then(|value| TraceParent::parse(value.to_str().ok()?));
        if let Some(parent) = &theirs {
            continue_trace(&span, parent);
        }
        if let Some(caller) = request.extensions_mut().get_mut::<Caller>() {
            // Pass the trace on even without a local collector, so that other nodes can attribute
            // their spans.
            caller.trace = parent_of_calls(&span).or(theirs);
        }
        self.0.call(request).instrument(span)
    }
}
