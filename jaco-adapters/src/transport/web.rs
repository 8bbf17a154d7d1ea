//! An HTTP/1.1 client for servers outside the cluster.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::{Body, Incoming};
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;

use super::tls;

/// With or without TLS, as the URL says.
pub(crate) type WebClient<B = Full<Bytes>> = Client<HttpsConnector<HttpConnector>, B>;

/// Trusts the CAs that the host trusts.
pub(crate) fn client<B>(connect_timeout: Duration) -> WebClient<B>
where
    B: Body + Send,
    B::Data: Send,
{
    let roots = tls::roots_of_host();
    let mut tcp = HttpConnector::new();
    tcp.enforce_http(false);
    tcp.set_connect_timeout(Some(connect_timeout));
    let connector = HttpsConnectorBuilder::new()
        .with_tls_config(tls::web_client(Arc::new(roots)))
        .https_or_http()
        .enable_http1()
        .wrap_connector(tcp);
    Client::builder(TokioExecutor::new()).build(connector)
}

/// All of an answer's body, if it comes in time and has no more than `most` bytes.
pub(crate) async fn whole(body: Incoming, timeout: Duration, most: usize) -> Result<Bytes, String> {
    let body = Limited::new(body, most).collect();
    let body = tokio::time::timeout(timeout, body).await;
    let body = body.map_err(|_| "no answer".to_owned())?;
    let body = body.map_err(|error| error.to_string())?;
    Ok(body.to_bytes())
}

/// The answer, if it comes in time, or the innermost cause: that says most.
pub(crate) async fn timely<T, E>(
    timeout: Duration,
    answer: impl Future<Output = Result<T, E>>,
) -> Result<T, String>
where
    E: std::error::Error,
{
    let answer = tokio::time::timeout(timeout, answer).await;
    answer
        .map_err(|_| "no answer".to_owned())?
        .map_err(|error| {
            let mut cause: &dyn std::error::Error = &error;
            while let Some(inner) = cause.source() {
                cause = inner;
            }
            cause.to_string()
        })
}
