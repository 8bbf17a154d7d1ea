//! An HTTP/1.1 client for servers outside the cluster.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::{Body, Incoming};
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::dns::GaiResolver;
use hyper_util::client::legacy::connect::{Connect, HttpConnector};
use hyper_util::rt::TokioExecutor;
use rustls::RootCertStore;
use tower::BoxError;

use super::outbound_proxy::{OutboundProxy, ProxyConnector};
use super::tls;

/// An HTTP client that uses TLS if the URL's scheme requires it.
pub(crate) type WebClient<B = Full<Bytes>, R = GaiResolver> =
    Client<HttpsConnector<ProxyConnector<HttpConnector<R>>>, B>;

/// The reason why a request got no complete response.
#[derive(Debug, thiserror::Error)]
pub enum WebError {
    #[error("no response")]
    Timeout,
    #[error("{}", innermost(.0.as_ref()))]
    Failed(BoxError),
}

/// Creates a client that trusts the system's CAs.
pub(crate) fn client<B>(connect_timeout: Duration) -> WebClient<B>
where
    B: Body + Send,
    B::Data: Send,
{
    let roots = Arc::new(tls::roots_of_host());
    client_with(
        roots,
        GaiResolver::new(),
        Schemes::HttpsOrHttp,
        connect_timeout,
    )
}

/// The URL schemes that a client accepts.
#[derive(Clone, Copy)]
pub(crate) enum Schemes {
    HttpsOnly,
    HttpsOrHttp,
}

/// Creates a client with its own trusted CAs and DNS resolver.
pub(crate) fn client_with<B, R>(
    roots: Arc<RootCertStore>,
    resolver: R,
    schemes: Schemes,
    connect_timeout: Duration,
) -> WebClient<B, R>
where
    B: Body + Send,
    B::Data: Send,
    HttpsConnector<ProxyConnector<HttpConnector<R>>>: Connect + Clone,
{
    let mut tcp = HttpConnector::new_with_resolver(resolver);
    tcp.enforce_http(false);
    tcp.set_connect_timeout(Some(connect_timeout));
    let tls = HttpsConnectorBuilder::new().with_tls_config(tls::web_client(roots));
    let builder = match schemes {
        Schemes::HttpsOnly => tls.https_only(),
        Schemes::HttpsOrHttp => tls.https_or_http(),
    };
    let connector = builder
        .enable_http1()
        .wrap_connector(OutboundProxy::from_environment().connector(tcp));
    Client::builder(TokioExecutor::new()).build(connector)
}

/// Reads a response body of at most `max_bytes` within `timeout`.
pub(crate) async fn read_body(
    body: Incoming,
    timeout: Duration,
    max_bytes: usize,
) -> Result<Bytes, WebError> {
    let body = tokio::time::timeout(timeout, Limited::new(body, max_bytes).collect()).await;
    Ok(body
        .map_err(|_| WebError::Timeout)?
        .map_err(WebError::Failed)?
        .to_bytes())
}

/// Waits up to `timeout` for a response.
pub(crate) async fn with_timeout<T, E: Into<BoxError>>(
    timeout: Duration,
    answer: impl Future<Output = Result<T, E>>,
) -> Result<T, WebError> {
    tokio::time::timeout(timeout, answer)
        .await
        .map_err(|_| WebError::Timeout)?
        .map_err(|error| WebError::Failed(error.into()))
}

/// Returns the innermost cause. The outer errors of hyper name only the failed step.
pub(crate) fn innermost<'a>(mut error: &'a (dyn Error + 'static)) -> &'a (dyn Error + 'static) {
    while let Some(inner) = error.source() {
        error = inner;
    }
    error
}
