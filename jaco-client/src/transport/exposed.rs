//! The channel to the domain of `jaco api expose`: a tunnel, or else gRPC itself.

use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::Duration;

use http::header::{CONTENT_TYPE, TE};
use http::{HeaderValue, Request, Uri};
use hyper::rt::{Read, Write};
use hyper_util::rt::{TokioExecutor, TokioIo};
use rustls::ClientConfig;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tonic::Status;
use tonic::body::Body;
use tonic::transport::{Channel, Endpoint};
use tower::{BoxError, service_fn};

use super::connect::{BUFFERED_PING_TIMEOUT, CONNECT_TIMEOUT, NotConnected, dial, kept_alive};
use super::convert::from_status;
use super::tunnel::{self, TunnelClient, TunnelError};

/// Maximum time until the first bytes of a tunnel. A proxy that buffers responses sends none.
const OPEN_TIMEOUT: Duration = Duration::from_secs(10);

trait ApiSocket: Read + Write + Send + Unpin {}

impl<T: Read + Write + Send + Unpin> ApiSocket for T {}

#[derive(Clone)]
struct ExposedDomain {
    origin: Uri,
    tls: TlsConnector,
    tunnels: TunnelClient,
}

/// Creates a channel that connects on first use, to the first `host` or `host:port` that answers.
pub(crate) fn channel(
    authorities: &[String],
    tls: &Arc<ClientConfig>,
    bearer: &HeaderValue,
) -> Result<Channel, BoxError> {
    let mut domains = Vec::new();
    for authority in authorities {
        let authority: http::uri::Authority = authority.parse()?;
        let url = format!("https://{authority}{}", tunnel::PATH).parse()?;
        domains.push(ExposedDomain {
            origin: format!("https://{authority}/").parse()?,
            tunnels: TunnelClient::new(url, ClientConfig::clone(tls), bearer.clone()),
            tls: Arc::clone(tls).into(),
        });
    }
    let origin = domains
        .first()
        .ok_or("missing server address")?
        .origin
        .clone();

    // With `https` in the endpoint itself, tonic could add TLS of its own.
    let endpoint = Endpoint::from_static("http://localhost").origin(origin);
    let connector = service_fn(move |_: Uri| connect_any(domains.clone()));
    Ok(kept_alive(endpoint, BUFFERED_PING_TIMEOUT).connect_with_connector_lazy(connector))
}

async fn connect_any(domains: Vec<ExposedDomain>) -> Result<Box<dyn ApiSocket>, NotConnected> {
    let mut last = ErrorKind::NotFound.into();
    for domain in domains {
        match domain.connect().await {
            Ok(socket) => return Ok(socket),
            Err(error) => last = error,
        }
    }
    Err(NotConnected(last))
}

impl ExposedDomain {
    async fn connect(&self) -> io::Result<Box<dyn ApiSocket>> {
        let reason = match timeout(OPEN_TIMEOUT, self.tunnels.clone().open()).await {
            Ok(Ok(tunnel)) => return Ok(Box::new(TokioIo::new(tunnel))),
            Ok(Err(TunnelError::Refused(error))) => return Err(io::Error::other(error)),
            Ok(Err(error)) => error.to_string(),
            Err(_) => "no response in time; a proxy may be buffering it".to_owned(),
        };

        // The daemon may be older, or its balancer may pass nothing but gRPC.
        let probe = self.probe(self.dial().await?);
        if timeout(CONNECT_TIMEOUT, probe).await == Ok(Some(())) {
            return self.dial().await;
        }
        Err(io::Error::other(format!(
            "neither plain HTTP nor gRPC reaches a daemon; POST {}: {reason}",
            tunnel::PATH
        )))
    }

    async fn dial(&self) -> io::Result<Box<dyn ApiSocket>> {
        let dialled = timeout(CONNECT_TIMEOUT, dial(self.tls.clone(), self.origin.clone())).await;
        Ok(Box::new(dialled.map_err(|_| ErrorKind::TimedOut)??))
    }

    /// Returns `Some` if a daemon receives gRPC. It rejects an unknown call with its own error.
    async fn probe(&self, socket: Box<dyn ApiSocket>) -> Option<()> {
        let handshake = hyper::client::conn::http2::handshake(TokioExecutor::new(), socket);
        let (mut sender, connection) = handshake.await.ok()?;
        tokio::spawn(connection);

        let request = Request::post(format!("{}jaco.v1.Cluster/Probe", self.origin))
            .header(CONTENT_TYPE, "application/grpc")
            .header(TE, "trailers")
            .body(Body::empty());
        let response = sender.send_request(request.ok()?).await.ok()?;
        from_status(&Status::from_header_map(response.headers())?).map(drop)
    }
}
