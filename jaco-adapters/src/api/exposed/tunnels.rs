//! The server's end of [`jaco_client::transport::tunnel`].
//!
//! A tunnel ends on the node that opened it, and its ID is `<node>/<secret>`. A balancer may send a
//! chunk to any node, which then passes it to that member. Each request needs a valid token, and
//! each call inside passes the gate like any other.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http::header::{AUTHORIZATION, CACHE_CONTROL, CONTENT_TYPE};
use http::request::Parts;
use http::{HeaderValue, Request, Response, StatusCode, Uri};
use http_body_util::{BodyExt, Limited, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use jaco_client::transport::convert::to_status;
use jaco_client::transport::tunnel::{ID_HEADER, MAX_CHUNK, OFFSET_HEADER};
use jaco_core::access::Caller;
use jaco_core::error::Error;
use jaco_core::hash::sha256_hex;
use jaco_core::id::Identity;
use jaco_core::node::health::backlog::check_tunnels;
use jaco_core::ports::{ControlPlane, Ids};
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, WriteHalf};
use tonic::async_trait;
use tonic::body::Body;
use tonic::service::Routes;
use tonic::transport::Channel;
use tower::{Layer, ServiceExt};

use super::json::{error_of, failure};
use crate::api::server::{ApiGate, Traced};
use crate::system::SystemIds;
use crate::transport::Reply;
use crate::transport::gate::{Gate, Gated};
use crate::transport::incoming::Connection;
use crate::transport::proto::internal::tunnels_client::TunnelsClient;
use crate::transport::proto::internal::tunnels_server::{Tunnels, TunnelsServer};
use crate::transport::proto::internal::{KeepReply, TunnelChunk};

/// The call whose rights a tunnel needs. Every token that the domain serves has them.
const EQUIVALENT_CALL: &str = "/jaco.v1.Cluster/Status";
/// Number of bytes that are buffered in each direction.
const BUFFER: usize = 64 << 10;
const MAX_STREAMS: u32 = 64;
/// Shorter than the idle timeout of common proxies, which is 30 s or more.
const PING_INTERVAL: Duration = Duration::from_secs(15);
/// Maximum time for a chunk, or for the response to a ping.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(60);

type MemberDialer = Box<dyn Fn(&str) -> Option<Channel> + Send>;
type SharedInlet = tokio::sync::Mutex<TunnelInlet>;

/// The tunnels of one node, which the exposed API and the listener for members share.
#[doc(hidden)]
#[derive(Default)]
pub struct OpenTunnels {
    /// The response of each tunnel keeps its entry alive.
    inlets: Mutex<BTreeMap<String, Weak<SharedInlet>>>,
    responses: RequestCounts,
    chunks: RequestCounts,
    members: Mutex<Option<MemberDialer>>,
}

struct TunnelInlet {
    writer: WriteHalf<DuplexStream>,
    received: u64,
}

/// The requests in progress. Each has a clone of its caller's [`Arc`].
#[derive(Default)]
struct RequestCounts(Mutex<BTreeMap<Identity, Arc<()>>>);

impl RequestCounts {
    /// Counts a request until the result is dropped.
    fn enter(&self, caller: &Caller) -> Result<Arc<()>, Error> {
        let mut requests = self.0.lock();
        let count = |shared: &Arc<()>| Arc::strong_count(shared) - 1;
        requests.retain(|_, shared| count(shared) > 0);

        let own = Arc::clone(requests.entry(caller.identity.origin()).or_default());
        check_tunnels(requests.values().map(count).sum(), count(&own))?;
        Ok(own)
    }
}

impl OpenTunnels {
    /// Returns the service for other members. `dial` returns the channel to a member's address.
    pub fn join(
        self: &Arc<Self>,
        dial: impl Fn(&str) -> Option<Channel> + Send + 'static,
    ) -> TunnelsServer<Self> {
        *self.members.lock() = Some(Box::new(dial));
        TunnelsServer::from_arc(Arc::clone(self))
    }

    /// Writes the part of a chunk that its tunnel has not received yet.
    async fn write(&self, chunk: &TunnelChunk) -> Result<(), Error> {
        let inlet = self
            .inlets
            .lock()
            .get(&chunk.key)
            .and_then(Weak::upgrade)
            .ok_or_else(closed)?;
        let mut inlet = inlet.lock().await;

        let repeated = inlet.received.checked_sub(chunk.offset);
        let repeated = repeated.ok_or_else(|| malformed("an earlier chunk is missing"))?;
        let mut rest = chunk.data.get(repeated as usize..).unwrap_or_default();

        // The request can be cancelled after any write, so each one is counted at once.
        while !rest.is_empty() {
            let count = inlet.writer.write(rest).await.map_err(|_| closed())?;
            inlet.received += count as u64;
            rest = &rest[count..];
        }
        Ok(())
    }
}

#[async_trait]
impl Tunnels for OpenTunnels {
    async fn append(&self, request: tonic::Request<TunnelChunk>) -> Reply<KeepReply> {
        self.write(request.get_ref())
            .await
            .map_err(|error| to_status(&error))?;
        Ok(tonic::Response::new(KeepReply {}))
    }
}

/// The handler of the requests of all tunnels.
pub(super) struct TunnelEndpoint<'a> {
    pub(super) tunnels: &'a OpenTunnels,
    pub(super) control_plane: &'a dyn ControlPlane,
    pub(super) gate: &'a ApiGate,
    pub(super) routes: &'a Routes,
}

impl TunnelEndpoint<'_> {
    pub(super) async fn answer(&self, request: Request<Body>) -> Response<Body> {
        let mut response = self
            .dispatch(request)
            .await
            .unwrap_or_else(|error| failure(&error));

        // The client distinguishes a daemon's response from a proxy's by this header.
        response
            .headers_mut()
            .entry(ID_HEADER)
            .or_insert(HeaderValue::from_static("-"));
        response
    }

    async fn dispatch(&self, mut request: Request<Body>) -> Result<Response<Body>, Error> {
        // The body of an unauthenticated client is never read.
        *request.uri_mut() = Uri::from_static(EQUIVALENT_CALL);
        let admitted = self.gate.admit(request).await;
        let (head, body) = admitted.map_err(|status| error_of(&status))?.into_parts();
        let caller: &Caller = head.extensions.get().expect("that call needs a token");

        if !head.headers.contains_key(ID_HEADER) {
            return self.open(&head, self.tunnels.responses.enter(caller)?);
        }

        let _counted = self.tunnels.chunks.enter(caller)?;
        let appended = tokio::time::timeout(CLIENT_TIMEOUT, self.append(&head, body)).await;
        appended.map_err(|_| malformed("a chunk has timed out"))??;
        let response = Response::builder().status(StatusCode::NO_CONTENT);
        response.body(Body::empty()).map_err(Error::internal)
    }

    fn open(&self, head: &Parts, counted: Arc<()>) -> Result<Response<Body>, Error> {
        let id = format!("{}/{}", self.control_plane.node(), &*SystemIds.secret());
        let (near, far) = tokio::io::duplex(BUFFER);
        let (reader, writer) = tokio::io::split(near);
        let inlet = Arc::new(SharedInlet::new(TunnelInlet {
            writer,
            received: 0,
        }));

        let mut inlets = self.tunnels.inlets.lock();
        inlets.retain(|_, inlet| inlet.strong_count() > 0);
        inlets.insert(key(&id, head), Arc::downgrade(&inlet));
        self.serve_calls(far, head.extensions.get().cloned());

        let held = (inlet, counted);
        let frames = futures::stream::unfold((reader, held), |(mut reader, held)| async {
            // Pings begin only after the handshake, which a client may never complete.
            let mut bytes = BytesMut::with_capacity(BUFFER);
            let read = tokio::time::timeout(2 * CLIENT_TIMEOUT, reader.read_buf(&mut bytes));
            let count = read.await.ok()?.ok()?;

            let frame = Ok::<Frame<Bytes>, Infallible>(Frame::data(bytes.freeze()));
            (count > 0).then_some((frame, (reader, held)))
        });

        // These headers keep proxies from buffering or compressing the response.
        Response::builder()
            .header(ID_HEADER, id)
            .header(CONTENT_TYPE, "text/event-stream")
            .header(CACHE_CONTROL, "no-store, no-transform")
            .header("x-accel-buffering", "no")
            .body(Body::new(StreamBody::new(frames)))
            .map_err(Error::internal)
    }

    /// Serves the API on `socket` until it closes.
    fn serve_calls(&self, socket: DuplexStream, client: Option<Connection>) {
        let calls = Gated(self.gate.clone()).layer(Traced.layer(self.routes.clone()));
        let service = hyper::service::service_fn(move |mut request: Request<Incoming>| {
            if let Some(client) = &client {
                request.extensions_mut().insert(client.clone());
            }
            calls.clone().oneshot(request.map(Body::new))
        });

        let connection = hyper::server::conn::http2::Builder::new(TokioExecutor::new())
            .timer(TokioTimer::new())
            .max_concurrent_streams(MAX_STREAMS)
            .keep_alive_interval(PING_INTERVAL)
            .keep_alive_timeout(CLIENT_TIMEOUT)
            .serve_connection(TokioIo::new(socket), service);
        tokio::spawn(connection);
    }

    async fn append(&self, head: &Parts, body: Body) -> Result<(), Error> {
        let header = |name| head.headers.get(name)?.to_str().ok();
        let id = header(ID_HEADER).unwrap_or_default();
        let (node, _) = id.split_once('/').ok_or_else(closed)?;
        let offset = header(OFFSET_HEADER).and_then(|text| text.parse().ok());
        let offset = offset.ok_or_else(|| malformed("a chunk needs its offset"))?;

        let data = Limited::new(body, MAX_CHUNK).collect().await;
        let data = data.map_err(|error| malformed(&format!("cannot read a chunk: {error}")))?;

        let chunk = TunnelChunk {
            key: key(id, head),
            offset,
            data: data.to_bytes().into(),
        };
        if self.tunnels.inlets.lock().contains_key(&chunk.key) {
            return self.tunnels.write(&chunk).await;
        }

        let state = self.control_plane.state(false).await?;
        let address = &state.nodes.get(node).ok_or_else(closed)?.cluster_address;
        let channel = self
            .tunnels
            .members
            .lock()
            .as_ref()
            .and_then(|dial| dial(address));
        let appended = TunnelsClient::new(channel.ok_or_else(closed)?)
            .append(chunk)
            .await;
        appended.map(drop).map_err(|status| error_of(&status))
    }
}

/// Returns the key of a tunnel. It includes the token, since a proxy may log the ID.
fn key(id: &str, head: &Parts) -> String {
    let token = head.headers.get(AUTHORIZATION).map(HeaderValue::as_bytes);
    sha256_hex(&[id.as_bytes(), b"\n", token.unwrap_or_default()].concat())
}

fn closed() -> Error {
    malformed("the tunnel is closed")
}

fn malformed(reason: &str) -> Error {
    Error::invalid("tunnel", reason)
}
