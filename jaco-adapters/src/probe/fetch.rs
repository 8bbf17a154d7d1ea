//! Fetches a page over HTTP to check which server responds at an address.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Empty, Limited};
use hyper::Request;
use hyper::client::conn::http1;
use hyper::header::{HOST, LOCATION};
use hyper_util::rt::TokioIo;
use jaco_core::ingress::certs::{Probed, after_redirect, is_redirect_to_https};
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::transport::any_issuer;

/// The ports that clients and CAs use.
const HTTP_PORT: u16 = 80;
const HTTPS_PORT: u16 = 443;
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum body size in bytes. The expected response is shorter, so longer bodies are discarded.
const MAX_BODY_BYTES: usize = 4096;

struct FetchedPage {
    probed: Probed,
    is_redirect_to_https: bool,
}

/// Requests `path` from `address` and returns the outcome.
pub(super) async fn fetch(address: SocketAddr, host: &str, path: &str) -> Probed {
    fetch_plain(address, host, path).await.probed
}

/// Requests `path` from port 80, and again from port 443 after a redirect to there.
pub(super) async fn fetch_as_ca(address: IpAddr, host: &str, path: &str) -> Probed {
    let first = fetch_plain((address, HTTP_PORT).into(), host, path).await;
    if !first.is_redirect_to_https {
        return first.probed;
    }

    let second = within_timeout(async {
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        let stream = TcpStream::connect((address, HTTPS_PORT)).await?;
        let connector = TlsConnector::from(Arc::new(any_issuer::client_config()));
        ask(connector.connect(name, stream).await?, host, path).await
    });
    after_redirect(second.await.probed)
}

async fn fetch_plain(address: SocketAddr, host: &str, path: &str) -> FetchedPage {
    within_timeout(async { ask(TcpStream::connect(address).await?, host, path).await }).await
}

async fn within_timeout(request: impl Future<Output = io::Result<FetchedPage>>) -> FetchedPage {
    let reason = match tokio::time::timeout(FETCH_TIMEOUT, request).await {
        Ok(Ok(page)) => return page,
        Ok(Err(error)) => error.to_string(),
        Err(_) => "no response".to_owned(),
    };

    FetchedPage {
        probed: Probed::Silent(reason),
        is_redirect_to_https: false,
    }
}

async fn ask(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    host: &str,
    path: &str,
) -> io::Result<FetchedPage> {
    let handshake = http1::handshake(TokioIo::new(stream)).await;
    let (mut sender, connection) = handshake.map_err(io::Error::other)?;
    let request = Request::get(path).header(HOST, host);
    let request = request
        .body(Empty::<Bytes>::new())
        .map_err(io::Error::other)?;
    let answer = async {
        let response = sender
            .send_request(request)
            .await
            .map_err(io::Error::other)?;
        let status = response.status().as_u16();
        let is_redirect_to_https = response
            .headers()
            .get(LOCATION)
            .and_then(|location| location.to_str().ok())
            .is_some_and(|location| is_redirect_to_https(status, location, host, path));

        let body = Limited::new(response.into_body(), MAX_BODY_BYTES)
            .collect()
            .await;
        let body = body.map_or_else(|_| Bytes::new(), |body| body.to_bytes());
        let probed = Probed::Answered {
            status,
            body: String::from_utf8_lossy(&body).into_owned(),
        };
        Ok(FetchedPage {
            probed,
            is_redirect_to_https,
        })
    };
    // The connection has no task of its own, so poll it here. A server may close it right after
    // responding, in which case the response is still complete.
    tokio::pin!(answer);
    tokio::select! {
        biased;
        answer = &mut answer => answer,
        ended = connection => match ended {
            Ok(()) => answer.await,
            Err(error) => Err(io::Error::other(error)),
        },
    }
}
