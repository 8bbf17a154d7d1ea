//! Handles one request: finds its route, forwards it to a replica and returns the response.

pub(super) mod activity;
mod attempts;
pub(super) mod connection;
mod error;
mod headers;
mod response_body;
mod responses;
mod target;
mod upgrade;

#[cfg(test)]
mod fuzz;

use std::rc::Rc;
use std::time::Instant;

use hyper::body::{Body as _, Incoming};
use hyper::header::{CONTENT_TYPE, EXPECT, HeaderValue};
use hyper::http::request::Parts;
use hyper::{Request, Response, StatusCode, Uri, Version};
use jaco_core::certs::CHALLENGE_PATH;
use jaco_core::node::balance;
use jaco_core::node::ingress::Route;
use jaco_core::node::protocol::{self, RequestKind};

use super::context::WorkerContext;
use super::table::{Table, UseKind};
use super::telemetry::RequestRecord;
use super::upstream::pool::{Lease, UpstreamConnection};
use super::upstream::request_body::Upload;
use attempts::{RequestAttempts, RequestHead, UpstreamResponse};
use connection::{ClientConnection, RequestInProgress};
use error::ProxyError;
use headers::Forwarded;
use response_body::IdleLimit;
pub(super) use response_body::ResponseBody;
use upgrade::UpgradeTunnel;

/// Returns a replica's response to a request, or an error response.
pub(super) async fn handle(
    context: Rc<WorkerContext>,
    client: Rc<ClientConnection>,
    request: Request<Incoming>,
) -> Response<ResponseBody> {
    let (head, body) = request.into_parts();
    let kind = kind(&head);
    let upload = upload(&head, body);
    let mut record = context.telemetry.record(&head, &client.address);
    let body = upload.clone();
    let forwarded = forward(&context, &client, head, body, kind, record.as_deref_mut()).await;
    if let Err(error @ ProxyError::NoUpstream) = &forwarded
        && let Some(entry) = record.as_mut().and_then(|record| record.entry.as_mut())
    {
        entry.error = Some(error.text().trim_end().into());
    }
    let mut response = forwarded.unwrap_or_else(|error| {
        if kind.grpc {
            responses::grpc_error(error)
        } else {
            responses::error(error)
        }
    });
    // hyper closes the connection if the request body was not fully read, so announce that.
    let is_unread = upload.is_some_and(|upload| !upload.has_ended());
    if !kind.http2 && (is_unread || context.in_flight.is_shutting_down()) {
        headers::end_connection(&mut response);
    }
    match record {
        Some(mut record) => {
            record.status = response.status();
            response.map(|body| body.with_record(record))
        }
        None => response,
    }
}

fn kind(head: &Parts) -> RequestKind {
    let http2 = head.version == Version::HTTP_2;
    let content_type = head.headers.get(CONTENT_TYPE).filter(|_| http2);
    RequestKind {
        http2,
        grpc: content_type.is_some_and(|it| protocol::is_grpc(it.as_bytes())),
        not_understood: false,
    }
}

/// Wraps the body of a request, if it has one.
fn upload(head: &Parts, body: Incoming) -> Option<Rc<Upload>> {
    let expects_continue = head.version == Version::HTTP_11 && head.headers.contains_key(EXPECT);
    (!body.is_end_stream()).then(|| Rc::new(Upload::new(body, expects_continue)))
}

async fn forward(
    context: &Rc<WorkerContext>,
    client: &Rc<ClientConnection>,
    mut head: Parts,
    upload: Option<Rc<Upload>>,
    kind: RequestKind,
    mut record: Option<&mut RequestRecord>,
) -> Result<Response<ResponseBody>, ProxyError> {
    let in_progress = RequestInProgress::new(client);
    let table = context.table();
    let host = target::host(&head)?;
    if let Some(answer) = challenge(&table, head.uri.path()) {
        return Ok(responses::challenge(answer));
    }
    let path = target::matched_path(&head.uri)?;
    let route = find_route(&table, host, &path, client.is_tls)?;
    if let Some(record) = &mut record {
        record.route = table.counts(route).cloned();
    }
    // TLS may have been terminated by a load balancer.
    let was_tls = client.is_tls || client.is_trusted && headers::is_forwarded_https(&head.headers);
    if !was_tls && let Some(redirect) = tls_redirect(context, &table, route, host, &head.uri) {
        return Ok(redirect);
    }
    let forwarded = describe_client(context, client, &head, was_tls);
    head.uri = target::for_upstream(&head.uri, path, route)?;
    if let Some(entry) = record.as_mut().and_then(|record| record.entry.as_mut()) {
        entry.request_id = Some(forwarded.request_id.clone());
    }
    let upgrade = convert_headers(&mut head, forwarded, upload.is_some())?;
    if upload.is_none() || head.version != Version::HTTP_11 {
        head.headers.remove(EXPECT);
    }
    let request_body = upload.as_ref().map(Rc::downgrade).unwrap_or_default();
    let attempts = RequestAttempts {
        context,
        client,
        table: &table,
        upstreams: &route.upstreams,
        began: Instant::now(),
        response_timeout: route
            .response_timeout
            .unwrap_or(context.limits.response_header),
        is_idempotent: balance::is_idempotent(head.method.as_str()),
        may_reuse: upgrade.is_none(),
        kind,
        upload,
        message: RequestHead::new(head),
    };
    context.pacing.admit().await;
    let mut entry = record.and_then(|record| record.entry.as_mut());
    let answered = attempts.run(entry.as_deref_mut()).await?;
    let address = answered.upstream.address;
    if let Some(entry) = &mut entry {
        entry.upstream = Some(address);
    }
    if answered.response.status() == StatusCode::SWITCHING_PROTOCOLS {
        if upgrade.is_some()
            && let Some(response) = Box::pin(switch(client, answered)).await
        {
            return Ok(response);
        }
        if let Some(entry) = entry {
            entry.error = Some(format!("{address}: failed to switch protocols").into());
        }
        return Err(ProxyError::Unreachable);
    }
    Ok(respond(
        context,
        answered,
        IdleLimit::new(context.limits.tcp_idle, request_body),
        in_progress,
    ))
}

fn find_route<'a>(
    table: &'a Table,
    host: &str,
    path: &str,
    is_tls: bool,
) -> Result<&'a Route, ProxyError> {
    let route = table.routes.find(host, path);
    // A route without TLS is not served over TLS.
    let route = route.filter(|route| route.tls || !is_tls);
    route.ok_or(ProxyError::NoRoute)
}

/// Returns a redirect to HTTPS if the route uses TLS and has a certificate.
fn tls_redirect(
    context: &WorkerContext,
    table: &Table,
    route: &Route,
    host: &str,
    uri: &Uri,
) -> Option<Response<ResponseBody>> {
    let is_served = route.tls && table.certificate(host).is_some();
    is_served.then(|| responses::redirect(target::with_tls(host, context.https_port, uri)))
}

/// Collects the client information for the upstream. `head` must still have the original target,
/// which may contain the host.
fn describe_client<'a>(
    context: &WorkerContext,
    client: &'a ClientConnection,
    head: &Parts,
    was_tls: bool,
) -> Forwarded<'a> {
    let forwarded_id = client
        .is_trusted
        .then(|| headers::forwarded_id(&head.headers));
    let request_id = forwarded_id
        .flatten()
        .unwrap_or_else(|| headers::request_id(context.random(), context.random()));
    let authority = head.uri.authority();
    Forwarded {
        client: &client.address,
        is_trusted: client.is_trusted,
        is_tls: client.is_tls,
        port: context.port(was_tls),
        host: authority.and_then(|name| name.as_str().parse().ok()),
        request_id,
    }
}

/// Rewrites a client's headers for the upstream. Returns the protocol that the client asks to
/// switch to.
fn convert_headers(
    head: &mut Parts,
    forwarded: Forwarded<'_>,
    has_body: bool,
) -> Result<Option<HeaderValue>, ProxyError> {
    if head.version == Version::HTTP_2 {
        headers::from_http2(&mut head.headers, has_body);
    }
    let upgrade = headers::requested_upgrade(&head.headers);
    headers::to_upstream(&mut head.headers, forwarded)?;
    if let Some(protocol) = &upgrade {
        headers::set_upgrade(&mut head.headers, protocol.clone());
    }
    Ok(upgrade)
}

/// Builds the response for the client. Its body holds the upstream connection until it ends.
fn respond(
    context: &WorkerContext,
    answered: UpstreamResponse,
    idle: IdleLimit,
    in_progress: RequestInProgress,
) -> Response<ResponseBody> {
    let UpstreamResponse {
        response,
        connection,
        upstream,
        upstream_use,
    } = answered;
    let pool = Rc::clone(&context.pool);
    let lease = Lease::new(connection, pool, upstream.address, upstream_use);
    let mut response =
        response.map(|incoming| ResponseBody::download(incoming, lease, idle, in_progress));
    *response.version_mut() = Version::HTTP_11;
    headers::to_client(response.headers_mut());
    response
}

/// Returns the response to an ACME challenge at `path`, if there is one.
fn challenge<'a>(table: &'a Table, path: &str) -> Option<&'a str> {
    let challenges = &table.routes.challenges;
    if challenges.is_empty() {
        return None;
    }
    let token = path.strip_prefix(CHALLENGE_PATH)?;
    challenges.get(token).map(String::as_str)
}

/// Stores the upstream's stream as the client's tunnel and returns the `101` response.
async fn switch(
    client: &ClientConnection,
    answered: UpstreamResponse,
) -> Option<Response<ResponseBody>> {
    let UpstreamResponse {
        response,
        connection: UpstreamConnection::Http1(connection),
        mut upstream_use,
        ..
    } = answered
    else {
        return None;
    };
    let (head, _) = response.into_parts();
    let mut response = Response::from_parts(head, ResponseBody::empty());
    let protocol = response.headers().get(hyper::header::UPGRADE).cloned();
    headers::to_client(response.headers_mut());
    if let Some(protocol) = protocol {
        headers::set_upgrade(response.headers_mut(), protocol);
    }
    let (upstream, early) = connection.into_stream().await?;
    upstream_use.change_kind(UseKind::Lasting);
    client.tunnel.replace(Some(UpgradeTunnel {
        upstream,
        early,
        upstream_use,
    }));
    Some(response)
}
