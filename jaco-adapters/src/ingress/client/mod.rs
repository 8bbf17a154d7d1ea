//! Serves client connections, plain or with TLS, from accept to close.

pub(super) mod framing;
mod http1;
mod http2;
mod query;
mod stall;
mod stream;

use std::io;
use std::rc::Rc;
use std::sync::Arc;

use rustls::ServerConfig;
use rustls::server::Acceptor;
use tokio_rustls::server::TlsStream;
use tokio_rustls::{LazyConfigAcceptor, TlsAcceptor};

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
    let accepted = if context.table().has_on_demand {
        Box::pin(accept_on_demand(&context, tls, stream)).await
    } else {
        let handshake = TlsAcceptor::from(tls).accept(stream);
        let handshake = tokio::time::timeout(context.limits.header_read, handshake).await;
        handshake.map_err(io::Error::from).flatten()
    };
    let stream = match accepted {
        Ok(stream) => stream,
        Err(error) => return tracing::debug!(peer = %peer.address, %error, "TLS handshake failed"),
    };
    if stream.get_ref().1.alpn_protocol() == Some(ALPN) {
        http2::serve(context, stream, peer).await;
    } else {
        http1::serve(context, stream, peer, true).await;
    }
}

/// Runs a handshake that pauses after the client's first message if its host needs a certificate.
async fn accept_on_demand<S: Io>(
    context: &WorkerContext,
    tls: Arc<ServerConfig>,
    stream: S,
) -> io::Result<TlsStream<S>> {
    let hello = LazyConfigAcceptor::new(Acceptor::default(), stream);
    let start = within_limit(context, hello).await?;
    let is_missing = |host: &&str| {
        let table = context.table();
        table.certificate(host).is_none() && table.routes.is_on_demand(host)
    };
    if let Some(host) = start.client_hello().server_name().filter(is_missing) {
        context.shared.handshakes.wait(host).await;
    }
    within_limit(context, start.into_stream(tls)).await
}

/// Limits the time that a client may take for a part of the handshake.
async fn within_limit<T>(
    context: &WorkerContext,
    step: impl Future<Output = io::Result<T>>,
) -> io::Result<T> {
    tokio::time::timeout(context.limits.header_read, step).await?
}
