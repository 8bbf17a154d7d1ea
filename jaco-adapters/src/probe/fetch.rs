//! Fetches a page over HTTP to check which server responds at an address.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Empty, Limited};
use hyper::Request;
use hyper::client::conn::http1;
use hyper::header::HOST;
use hyper_util::rt::TokioIo;
use jaco_core::certs::Probed;
use tokio::net::TcpStream;

/// The port that clients and CAs use for plain HTTP.
pub(super) const PORT: u16 = 80;
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum body size in bytes. The expected response is shorter, so longer bodies are discarded.
const MAX_BODY_BYTES: usize = 4096;

/// Requests `path` from `address` and returns the outcome.
pub(super) async fn fetch(address: SocketAddr, host: &str, path: &str) -> Probed {
    match tokio::time::timeout(FETCH_TIMEOUT, ask(address, host, path)).await {
        Ok(Ok(probed)) => probed,
        Ok(Err(error)) => Probed::Silent(error.to_string()),
        Err(_) => Probed::Silent("no response".to_owned()),
    }
}

async fn ask(address: SocketAddr, host: &str, path: &str) -> io::Result<Probed> {
    let stream = TcpStream::connect(address).await?;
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
        let body = Limited::new(response.into_body(), MAX_BODY_BYTES)
            .collect()
            .await;
        let body = body.map_or_else(|_| Bytes::new(), |body| body.to_bytes());
        Ok(Probed::Answered {
            status,
            body: String::from_utf8_lossy(&body).into_owned(),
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
