//! A tower layer that checks every request before it reaches a service.

use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};

use http::{Request, Response};
use tonic::Status;
use tonic::body::Body;
use tower::{Layer, Service};

/// A check that admits or rejects requests.
pub trait Gate: Clone + Send + Sync + 'static {
    /// Returns the request to pass to the service, or the status with which it is rejected.
    fn admit(
        &self,
        request: Request<Body>,
    ) -> impl Future<Output = Result<Request<Body>, Status>> + Send;
}

/// A layer that puts a gate in front of services.
#[derive(Clone)]
pub struct Gated<G>(pub G);

/// A service that is protected by a gate.
#[derive(Clone)]
pub struct GatedService<G, S> {
    gate: G,
    inner: S,
}

impl<G: Gate, S> Layer<S> for Gated<G> {
    type Service = GatedService<G, S>;

    fn layer(&self, inner: S) -> Self::Service {
        let gate = self.0.clone();
        GatedService { gate, inner }
    }
}

impl<G, S> Service<Request<Body>> for GatedService<G, S>
where
    G: Gate,
    S: Service<Request<Body>, Response = Response<Body>> + Clone + Send + 'static,
    S::Future: Send,
    S::Error: Send,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = Pin<Box<dyn Future<Output = Result<S::Response, S::Error>> + Send>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let gate = self.gate.clone();
        // Use the instance that was polled ready, and leave its clone in its place.
        let next = self.inner.clone();
        let mut inner = std::mem::replace(&mut self.inner, next);
        Box::pin(async move {
            match gate.admit(request).await {
                Ok(request) => inner.call(request).await,
                Err(status) => Ok(status.into_http()),
            }
        })
    }
}
