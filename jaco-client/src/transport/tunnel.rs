//! Carries the API's HTTP/2 connection in plain HTTP requests, for the domain of `jaco api expose`.
//!
//! A proxy in front of that domain may refuse gRPC, limit the size of a body, ignore pings, and
//! send each request to another node. A client cannot detect most of this before a call fails, so
//! it always tries a tunnel first.
//!
//! | `POST /v1/tunnel` | request body | response body |
//! |---|---|---|
//! | without [`ID_HEADER`] | none | all bytes of the server, until the tunnel closes |
//! | with it | the next chunk of the client's bytes | none |
//!
//! The pings inside a tunnel are ordinary data to a proxy, so it never becomes idle.

use std::io;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use http::header::{AUTHORIZATION, CONTENT_LENGTH, CONTENT_TYPE, SERVER, USER_AGENT};
use http::{HeaderValue, Request, Response, Uri};
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use jaco_core::error::Error;
use rustls::ClientConfig;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};
use tower::BoxError;

/// The path of all requests of a tunnel.
pub const PATH: &str = "/v1/tunnel";
/// The header with the ID that the server has given a tunnel.
pub const ID_HEADER: &str = "jaco-tunnel";
/// The header with the number of bytes before a chunk. With it, a repeated chunk has no effect.
pub const OFFSET_HEADER: &str = "jaco-tunnel-offset";
/// Maximum size of a chunk, in bytes. nginx accepts 1 MiB by default.
pub const MAX_CHUNK: usize = 512 << 10;

const MAX_ERROR_BODY: usize = 64 << 10;
const MAX_ATTEMPTS: u32 = 4;
const RETRY_AFTER: Duration = Duration::from_millis(250);

/// The reason why a request of a tunnel failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum TunnelError {
    /// The daemon has rejected it.
    #[error("{0}")]
    Refused(Error),
    /// A proxy or the ingress has answered it.
    #[error("{server} answered with HTTP {status}")]
    Intercepted {
        server: String,
        status: http::StatusCode,
    },
    #[error("{0}")]
    Broken(String),
}

impl TunnelError {
    pub(super) fn broken(error: impl Into<BoxError>) -> Self {
        let error = error.into();
        let mut cause: &dyn std::error::Error = &*error;
        while let Some(inner) = cause.source() {
            cause = inner;
        }
        Self::Broken(cause.to_string())
    }
}

type HttpsClient = Client<HttpsConnector<HttpConnector>, Full<Bytes>>;

/// Opens tunnels to one domain.
#[derive(Clone)]
pub(super) struct TunnelClient {
    http: HttpsClient,
    url: Uri,
    bearer: HeaderValue,
}

impl TunnelClient {
    pub(super) fn new(url: Uri, tls: ClientConfig, bearer: HeaderValue) -> Self {
        Self {
            http: Self::https(tls),
            url,
            bearer,
        }
    }

    /// Returns a client for plain requests to such a domain.
    pub(super) fn https(mut tls: ClientConfig) -> HttpsClient {
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(super::connect::CONNECT_TIMEOUT));

        tls.alpn_protocols.clear();
        let connector = HttpsConnectorBuilder::new()
            .with_tls_config(tls)
            .https_only()
            .enable_http1()
            .wrap_connector(tcp);
        Client::builder(TokioExecutor::new()).build(connector)
    }

    /// Returns a connection to the daemon, once its first bytes have passed all proxies.
    pub(super) async fn open(self) -> Result<impl AsyncRead + AsyncWrite, TunnelError> {
        let response = self.post(Request::builder(), Bytes::new()).await?;
        let id = response.headers()[ID_HEADER].clone();
        let mut body = response.into_body();
        let first = next_bytes(&mut body).await?;

        let (near, far) = tokio::io::duplex(MAX_CHUNK);
        let failure = TunnelFailure::default();
        let reason = Arc::clone(&failure.0);
        tokio::spawn(async move {
            let (mut outgoing, mut incoming) = tokio::io::split(far);
            let ended = tokio::select! {
                ended = self.upload(&id, &mut outgoing) => ended,
                ended = download(first, body, &mut incoming) => ended,
            };
            if let Err(error) = ended {
                let _ = reason.set(error.to_string());
            }
        });

        let (reader, writer) = tokio::io::split(near);
        Ok(tokio::io::join(reader.chain(failure), writer))
    }

    async fn upload(
        &self,
        id: &HeaderValue,
        mut outgoing: impl AsyncRead + Unpin,
    ) -> Result<(), TunnelError> {
        let mut buffer = vec![0; MAX_CHUNK];
        let mut offset = 0;

        while let Ok(count @ 1..) = outgoing.read(&mut buffer).await {
            self.send_chunk(id, offset, Bytes::copy_from_slice(&buffer[..count]))
                .await?;
            offset += count as u64;
        }
        Ok(())
    }

    /// Sends a chunk. A retry may pass through another node, so any failure is worth one.
    async fn send_chunk(
        &self,
        id: &HeaderValue,
        offset: u64,
        chunk: Bytes,
    ) -> Result<(), TunnelError> {
        let mut attempts = 1;
        loop {
            let head = Request::builder()
                .header(ID_HEADER, id)
                .header(OFFSET_HEADER, offset);
            let sent = self.post(head, chunk.clone()).await.map(drop);
            if sent.is_ok() || attempts == MAX_ATTEMPTS {
                return sent;
            }

            tokio::time::sleep(RETRY_AFTER * attempts).await;
            attempts += 1;
        }
    }

    /// Returns the response if it is a daemon's, and a success.
    async fn post(
        &self,
        head: http::request::Builder,
        body: Bytes,
    ) -> Result<Response<Incoming>, TunnelError> {
        let request = head
            .method("POST")
            .uri(&self.url)
            .header(AUTHORIZATION, &self.bearer)
            .header(USER_AGENT, concat!("jaco/", env!("CARGO_PKG_VERSION")))
            .header(CONTENT_TYPE, "application/octet-stream")
            .header(CONTENT_LENGTH, body.len())
            .body(Full::new(body))
            .map_err(TunnelError::broken)?;
        let response = self
            .http
            .request(request)
            .await
            .map_err(TunnelError::broken)?;

        // An older daemon sends its 404 without this header.
        if !response.headers().contains_key(ID_HEADER) {
            let server = response
                .headers()
                .get(SERVER)
                .and_then(|name| name.to_str().ok());
            return Err(TunnelError::Intercepted {
                server: format!("{:.40}", server.unwrap_or("a proxy or the ingress")),
                status: response.status(),
            });
        }
        if response.status().is_success() {
            return Ok(response);
        }

        let json = Limited::new(response.into_body(), MAX_ERROR_BODY)
            .collect()
            .await;
        let json = json.map_err(TunnelError::broken)?.to_bytes();
        Err(serde_json::from_slice(&json).map_or_else(TunnelError::broken, TunnelError::Refused))
    }
}

async fn download(
    first: Bytes,
    mut body: Incoming,
    mut incoming: impl AsyncWrite + Unpin,
) -> Result<(), TunnelError> {
    let mut bytes = first;
    while incoming.write_all(&bytes).await.is_ok() {
        bytes = next_bytes(&mut body).await?;
    }
    Ok(())
}

async fn next_bytes(body: &mut Incoming) -> Result<Bytes, TunnelError> {
    match body.frame().await {
        Some(Ok(frame)) => Ok(frame.into_data().unwrap_or_default()),
        _ => Err(TunnelError::broken(
            "the node or a proxy closed the connection",
        )),
    }
}

/// The end of a tunnel's bytes, which passes the reason to the calls in progress.
#[derive(Default)]
struct TunnelFailure(Arc<OnceLock<String>>);

impl AsyncRead for TunnelFailure {
    fn poll_read(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
        _: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Poll::Ready(
            self.0
                .get()
                .map_or(Ok(()), |reason| Err(io::Error::other(reason.clone()))),
        )
    }
}
