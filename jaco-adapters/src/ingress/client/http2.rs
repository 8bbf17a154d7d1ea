//! Serves HTTP/2 to a client. Its requests run concurrently as tasks of the worker.

use std::convert::Infallible;
use std::future::{Future, poll_fn};
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::sync::Arc;
use std::task::Poll;

use hyper::server::conn::http2::Builder;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};

use super::stall::{StreamExecutor, WatchedBody};
use crate::ingress::context::WorkerContext;
use crate::ingress::deadline::DeadlineTimer;
use crate::ingress::http2::{CONNECTION_WINDOW, PING_TIMEOUT, SEND_BUFFER, STREAM_WINDOW};
use crate::ingress::io::Io;
use crate::ingress::request;
use crate::ingress::request::connection::{ClientConnection, ClientPeer};

/// Maximum number of concurrent requests on one connection.
const MAX_STREAMS: u32 = 256;

pub(super) async fn serve(context: Rc<WorkerContext>, stream: impl Io, peer: ClientPeer) {
    let limits = context.limits;
    let mut stage = context.stage.clone();
    stage.mark_unchanged();
    let client = Rc::new(ClientConnection::new(
        Arc::clone(&context.in_flight),
        peer,
        true,
    ));
    let service = {
        let client = Rc::clone(&client);
        service_fn(move |request| {
            let (context, client) = (Rc::clone(&context), Rc::new(client.for_stream()));
            async move {
                let response = request::handle(context, client, request).await;
                Ok::<_, Infallible>(response.map(WatchedBody::new))
            }
        })
    };
    let header_size = u32::try_from(limits.header_size).unwrap_or(u32::MAX);
    let mut connection = Builder::new(StreamExecutor {
        stall_timeout: limits.idle,
    })
    .timer(TokioTimer::new())
    .keep_alive_interval(Some(limits.idle / 2))
    .keep_alive_timeout(PING_TIMEOUT)
    .max_concurrent_streams(MAX_STREAMS)
    .max_header_list_size(header_size)
    .initial_stream_window_size(STREAM_WINDOW)
    .initial_connection_window_size(CONNECTION_WINDOW)
    .max_send_buf_size(SEND_BUFFER)
    .serve_connection(TokioIo::new(stream), service);
    let mut timer = DeadlineTimer::new(limits.idle);
    let mut is_idle = false;
    let mut shutdown = pin!(async move { stage.changed().await.is_ok() });
    let mut shutdown_seen = false;
    let ended = poll_fn(|cx| {
        loop {
            if let Poll::Ready(ended) = Pin::new(&mut connection).poll(cx) {
                return Poll::Ready(Some(ended));
            }
            if !shutdown_seen && let Poll::Ready(begins) = shutdown.as_mut().poll(cx) {
                shutdown_seen = true;
                if begins {
                    Pin::new(&mut connection).graceful_shutdown();
                    continue;
                }
            }
            if timer
                .poll(cx, client.activity.due(&limits), limits.idle)
                .is_pending()
            {
                return Poll::Pending;
            }
            if is_idle {
                return Poll::Ready(None);
            }
            // Send GOAWAY first, so that requests that the client has already sent are still
            // served.
            is_idle = true;
            client.activity.response_ended();
            Pin::new(&mut connection).graceful_shutdown();
        }
    });
    match ended.await {
        None => tracing::debug!(peer = %peer.address, "closed idle connection"),
        Some(Err(error)) => tracing::debug!(peer = %peer.address, %error, "connection closed"),
        Some(Ok(())) => {}
    }
}
