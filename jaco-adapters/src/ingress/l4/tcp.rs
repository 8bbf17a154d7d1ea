//! Published TCP ports: copies bytes between a client and the least busy replica.

use std::future::{Future, poll_fn};
use std::net::{Ipv4Addr, SocketAddr};
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::Poll;
use std::time::{Duration, Instant};

use jaco_core::ingress::{PortRoute, RouteTable, balance};
use jaco_core::manifest::spec::Protocol;
use tokio::io::{AsyncWriteExt, copy_bidirectional_with_sizes};
use tokio::net::TcpStream;

use crate::ingress::context::WorkerContext;
use crate::ingress::deadline::DeadlineTimer;
use crate::ingress::proxy_protocol;
use crate::ingress::table::{Table, UpstreamUse, UseKind};
use crate::ingress::upstream::dial_from;
use crate::transport::connection_slots::LimitedStream;

/// Size of the copy buffer for each direction of a connection.
const COPY_BUFFER: usize = 32 * 1024;

/// Serves one connection until both sides have closed it, or a standby has replaced its replica.
pub(crate) async fn serve(
    context: Rc<WorkerContext>,
    client: LimitedStream<TcpStream>,
    peer: SocketAddr,
    port: u16,
) {
    let table = table_after_hold(&context, port).await;
    let Some(route) = table.routes.ports.get(&(port, Protocol::Tcp)) else {
        return;
    };
    if !route.admits(peer.ip()) {
        return;
    }

    let source = table
        .port_sources
        .as_ref()
        .and_then(|sources| sources.source_for((port, Protocol::Tcp), peer.ip()));
    let Some((mut upstream, upstream_use)) = connect(&context, &table, route, source).await else {
        return;
    };
    if route.proxy_protocol {
        let Ok(to) = client.get_ref().local_addr() else {
            return;
        };
        let header = proxy_protocol::header(peer, to);
        if upstream.write_all(&header).await.is_err() {
            return;
        }
    }
    // A long-lived connection must not keep this table in memory.
    drop(table);
    let copied = copy(client, upstream, context.limits.tcp_idle);
    upstream_use.unless_severed(copied).await;
}

async fn table_after_hold(context: &WorkerContext, port: u16) -> Arc<Table> {
    let key = (port, Protocol::Tcp);
    let table = context.table();
    let Some(PortRoute {
        deployment,
        hold: Some(limit),
        ..
    }) = table.routes.ports.get(&key)
    else {
        return table;
    };

    let is_held = |routes: &RouteTable| {
        routes
            .ports
            .get(&key)
            .is_some_and(|route| route.hold.is_some())
    };
    // The box keeps the task of an ordinary connection small.
    Box::pin(context.hold(deployment, *limit, is_held)).await
}

/// Copies bytes in both directions until both sides have closed, or nothing was transferred for
/// `idle_timeout`.
async fn copy(
    mut client: LimitedStream<TcpStream>,
    mut upstream: TcpStream,
    idle_timeout: Duration,
) {
    // All bytes pass through the client stream, so its slot tracks activity in both directions.
    let slot = client.slot();
    let mut timer = DeadlineTimer::new(idle_timeout);
    let (mut last_activity, mut since) = (slot.last_activity(), Instant::now());
    let copied =
        copy_bidirectional_with_sizes(&mut client, &mut upstream, COPY_BUFFER, COPY_BUFFER);
    let mut copied = pin!(copied);
    poll_fn(|cx| {
        // An error means that one side has disconnected; dropping both streams closes the other.
        if copied.as_mut().poll(cx).is_ready() {
            return Poll::Ready(());
        }
        // Check for eviction here: while the replica is not reading, the copy does not poll the
        // client.
        if slot.poll_lost(cx).is_ready() {
            return Poll::Ready(());
        }
        if slot.last_activity() != last_activity {
            (last_activity, since) = (slot.last_activity(), Instant::now());
        }
        timer.poll(cx, since.checked_add(idle_timeout), idle_timeout)
    })
    .await;
}

/// Tries the upstreams in turn, least busy first.
async fn connect(
    context: &WorkerContext,
    table: &Table,
    route: &PortRoute,
    source: Option<Ipv4Addr>,
) -> Option<(TcpStream, UpstreamUse)> {
    let upstreams = &route.upstreams;
    let mut tried = Vec::new();
    while let Some(at) = balance::least_connections(upstreams, &tried, |u| table.load(u)) {
        let upstream_use = table.begin(&upstreams[at], UseKind::Connection);
        let dialled = dial_from(source, upstreams[at].address, context.limits.connect);
        match upstream_use.unless_severed(dialled).await? {
            Ok(stream) => return Some((stream, upstream_use)),
            Err(_) => upstream_use.eject(context.limits.ejection),
        }
        tried.push(at);
    }
    None
}
