//! Serves client connections, plain or with TLS, from accept to close.

pub(super) mod framing;
mod http1;
mod http2;
mod query;
mod stall;
mod stream;

use std::rc::Rc;
use std::sync::Arc;

use rustls::ServerConfig;
use tokio_rustls::TlsAcceptor;

use super::context::WorkerContext;
use super::http2::ALPN;
use super::io::Io;
use super::request::connection::ClientPeer;

/// Serves a connection without TLS.
pub(super) async fn serve(context: Rc<WorkerContext>, stream: impl Io, peer: ClientPeer) {
    http1::serve(context, stream, peer, false).await;
}

/// Serves a connection that begins with a TLS handshake.
pub(super) async fn serve_tls(
    context: Rc<WorkerContext>,
    tls: Arc<ServerConfig>,
    stream: impl Io,
    peer: ClientPeer,
) {
    let handshake = TlsAcceptor::from(tls).accept(stream);
    let stream = match tokio::time::timeout(context.limits.header_read, handshake).await {
        Ok(Ok(stream)) => stream,
        Ok(Err(error)) => {
            return tracing::debug!(peer = %peer.address, %error, "TLS handshake failed");
        }
        Err(_) => return tracing::debug!(peer = %peer.address, "TLS handshake timed out"),
    };
    if stream.get_ref().1.alpn_protocol() == Some(ALPN) {
        http2::serve(context, stream, peer).await;
    } else {
        http1::serve(context, stream, peer, true).await;
    }
}
