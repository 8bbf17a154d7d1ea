//! Serves HTTP/1.1 to a client until the connection is closed or becomes a tunnel.

use std::convert::Infallible;
use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::Poll;

use bytes::Buf;
use hyper::server::conn::http1::Builder;
use hyper::service::service_fn;

use super::stream::ClientStream;
use crate::ingress::context::WorkerContext;
use crate::ingress::deadline::DeadlineTimer;
use crate::ingress::io::Io;
use crate::ingress::limits::MAX_HEADERS;
use crate::ingress::request;
use crate::ingress::request::connection::{ClientConnection, ClientPeer};

pub(super) async fn serve(
    context: Rc<WorkerContext>,
    stream: impl Io,
    peer: ClientPeer,
    is_tls: bool,
) {
    let in_flight = Arc::clone(&context.in_flight);
    let client = Rc::new(ClientConnection::new(in_flight, peer, is_tls));
    let limits = context.limits;
    let service = {
        let (context, client) = (Rc::clone(&context), Rc::clone(&client));
        service_fn(move |request| {
            let (context, client) = (Rc::clone(&context), Rc::clone(&client));
            async move { Ok::<_, Infallible>(request::handle(context, client, request).await) }
        })
    };
    let stream = ClientStream::new(stream, context, Rc::clone(&client.activity));
    let mut connection = Builder::new()
        .max_header_size(limits.header_size)
        .max_headers(MAX_HEADERS)
        .title_case_headers(true)
        // `ClientStream` detects a client disconnect itself, which is cheaper.
        .half_close(true)
        .serve_connection(stream, service);
    let mut timer = DeadlineTimer::new(limits.idle);
    let ended = poll_fn(|cx| {
        if let Poll::Ready(ended) = Pin::new(&mut connection).poll(cx) {
            return Poll::Ready(Some(ended));
        }
        timer
            .poll(cx, client.activity.due(&limits), limits.idle)
            .map(|()| None)
    });
    match ended.await {
        None => return tracing::debug!(peer = %peer.address, "client timed out; closed connection"),
        Some(Err(error)) => tracing::debug!(peer = %peer.address, %error, "connection closed"),
        Some(Ok(())) => {}
    }
    let parts = connection.into_parts();
    let tunnel = client.tunnel.borrow_mut().take();
    match tunnel {
        Some(tunnel) => {
            let (stream, ahead) = parts.io.into_inner();
            let early = parts.read_buf.chain(ahead);
            tunnel.run(stream, early).await;
        }
        None => parts.io.linger().await,
    }
}
