//! Connects instant-acme to the HTTP client of `transport`.

use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response};
use http_body_util::{BodyExt, Full, LengthLimitError, Limited};
use hyper_util::client::legacy::connect::dns::Name;
use instant_acme::{BodyWrapper, BytesResponse, Error, HttpClient};
use jaco_core::ports::HostLookup;
use rustls::RootCertStore;
use tower::Service;

use super::error::{CaUnreachable, LastProblem};
use crate::transport::web::{self, Schemes, WebClient};

/// Maximum time to wait for a complete response.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// Size limit for a response, larger than any certificate chain or problem document.
const MAX_RESPONSE_BYTES: usize = 1 << 20;

/// An HTTP/1.1 client that accepts only HTTPS URLs.
pub(super) struct AcmeHttpClient {
    pooled: WebClient<BodyWrapper<Bytes>, CaResolver>,
    seen: LastProblem,
}

impl AcmeHttpClient {
    pub(super) fn new(
        roots: &Arc<RootCertStore>,
        lookup: Arc<dyn HostLookup>,
        seen: LastProblem,
    ) -> Self {
        Self {
            pooled: web::client_with(
                Arc::clone(roots),
                CaResolver(lookup),
                Schemes::HttpsOnly,
                REQUEST_TIMEOUT,
            ),
            seen,
        }
    }
}

impl HttpClient for AcmeHttpClient {
    fn request(
        &self,
        request: Request<BodyWrapper<Bytes>>,
    ) -> Pin<Box<dyn Future<Output = Result<BytesResponse, Error>> + Send>> {
        let seen = self.seen.clone();
        let answer = self.pooled.request(request);
        let complete = async move {
            let (head, body) = answer.await.map_err(|error| failed(&error))?.into_parts();
            seen.record(&head);

            let body = Limited::new(body, MAX_RESPONSE_BYTES).collect().await;
            let body = Full::new(body.map_err(incomplete)?.to_bytes());
            Ok(BytesResponse::from(Response::from_parts(head, body)))
        };

        Box::pin(async move {
            tokio::time::timeout(REQUEST_TIMEOUT, complete)
                .await
                .map_err(|_| other(CaUnreachable("request to the CA timed out".to_owned())))?
        })
    }
}

/// Converts an error in the body of a response.
fn incomplete(error: Box<dyn std::error::Error + Send + Sync>) -> Error {
    if error.is::<LengthLimitError>() {
        return other(error);
    }
    other(CaUnreachable(format!(
        "incomplete response from the CA: {error}"
    )))
}

/// Converts a client error, using its innermost cause. The outer errors add no information.
fn failed(error: &hyper_util::client::legacy::Error) -> Error {
    let cause = web::innermost(error);
    let message = if error.is_connect() {
        format!("cannot connect to the CA: {cause}")
    } else {
        format!("no response from the CA: {cause}")
    };

    if is_tls_error(cause) {
        other(message)
    } else {
        other(CaUnreachable(message))
    }
}

/// Returns true for a failure that a retry does not fix, such as an unknown issuer.
fn is_tls_error(error: &(dyn std::error::Error + 'static)) -> bool {
    match error
        .downcast_ref::<io::Error>()
        .and_then(io::Error::get_ref)
    {
        Some(inner) => is_tls_error(inner),
        None => error.is::<rustls::Error>(),
    }
}

fn other(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Error {
    Error::Other(error.into())
}

/// A resolver that uses the node's upstreams and falls back to the system resolver.
#[derive(Clone)]
struct CaResolver(Arc<dyn HostLookup>);

impl Service<Name> for CaResolver {
    type Response = std::vec::IntoIter<SocketAddr>;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<Self::Response>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, name: Name) -> Self::Future {
        let lookup = Arc::clone(&self.0);
        Box::pin(async move {
            let found = lookup.addresses(name.as_str()).await.unwrap_or_default();
            let found: Vec<_> = found.into_iter().map(|ip| SocketAddr::new(ip, 0)).collect();
            if !found.is_empty() {
                return Ok(found.into_iter());
            }
            let found = tokio::net::lookup_host((name.as_str(), 0)).await?;
            Ok(found.collect::<Vec<_>>().into_iter())
        })
    }
}
