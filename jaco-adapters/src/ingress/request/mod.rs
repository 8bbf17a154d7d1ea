//! Handles one request: finds its route, forwards it to a replica and returns the response.

pub(super) mod activity;
mod attempts;
mod basic_auth;
mod compression;
pub(super) mod connection;
mod encoder;
mod error;
mod exchange;
mod forward_auth;
mod headers;
mod response_body;
mod responses;
mod rules;
mod target;
mod upgrade;

#[cfg(test)]
mod fuzz;

use std::rc::Rc;

use hyper::body::{Body as _, Incoming};
use hyper::header::{CONTENT_TYPE, EXPECT, HeaderValue};
use hyper::http::request::Parts;
use hyper::{Request, Response, Uri, Version};
use jaco_core::certs::CHALLENGE_PATH;
use jaco_core::node::ingress::Route;
use jaco_core::node::ingress::policy::UpstreamChoice;
use jaco_core::node::protocol::{self, RequestKind};

use super::context::WorkerContext;
use super::table::Table;
use super::telemetry::RequestRecord;
use super::upstream::request_body::Upload;
use connection::{ClientConnection, RequestInProgress};
use error::ProxyError;
use exchange::Exchange;
use headers::Forwarded;
pub(super) use response_body::ResponseBody;
use rules::{ResponseRules, RoutedRequest};

/// Returns a replica's response to a request, or an error response.
pub(super) async fn handle(
    context: Rc<WorkerContext>,
    client: Rc<ClientConnection>,
    request: Request<Incoming>,
) -> Response<ResponseBody> {
    let (mut head, body) = request.into_parts();
    let kind = kind(&head);
    let upload = upload(&head, body);
    let mut record = context.telemetry.record(&head, &client.address);
    let body = upload.clone();
    let coding = compression::accepted(&head);
    let mut rules = None;
    let outputs = (record.as_deref_mut(), &mut rules);
    // The steps borrow the head, because an async function stores each of its arguments twice.
    let forwarded = forward(&context, &client, &mut head, body, kind, outputs).await;
    if let Err(error @ (ProxyError::NoUpstream | ProxyError::AuthUnavailable)) = &forwarded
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
    let coding = coding.filter(|_| {
        rules
            .as_ref()
            .is_none_or(|it| !it.policy.rules.uncompressed)
    });
    if let Some(rules) = rules {
        rules.apply(&mut response);
    }
    if let Some(coding) = coding {
        compression::apply(&context, coding, &mut response);
    }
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
    let is_grpc = |content_type: &HeaderValue| protocol::is_grpc(content_type.as_bytes());
    RequestKind {
        http2,
        grpc: http2 && head.headers.get(CONTENT_TYPE).is_some_and(is_grpc),
        not_understood: false,
    }
}

/// Wraps the body of a request, if it has one.
fn upload(head: &Parts, body: Incoming) -> Option<Rc<Upload>> {
    if body.is_end_stream() {
        return None;
    }
    let expects_continue = head.version == Version::HTTP_11 && head.headers.contains_key(EXPECT);
    Some(Rc::new(Upload::new(body, expects_continue)))
}

/// Routes a request. Sets `rules` if the route has a policy, which also applies to an error.
async fn forward(
    context: &Rc<WorkerContext>,
    client: &Rc<ClientConnection>,
    head: &mut Parts,
    upload: Option<Rc<Upload>>,
    kind: RequestKind,
    (mut record, rules): (Option<&mut RequestRecord>, &mut Option<Box<ResponseRules>>),
) -> Result<Response<ResponseBody>, ProxyError> {
    let in_progress = RequestInProgress::new(client);
    let (table, later_table) = (context.table(), &mut None);
    let mut table = &table;
    let host = target::host(head)?;
    if let Some(answer) = challenge(table, head.uri.path()) {
        return Ok(responses::challenge(answer));
    }
    let path = target::matched_path(&head.uri)?;
    let mut route = find_route(table, host, &path, client.is_tls)?;
    if let Some(hold) = route.policy.as_ref().and_then(|policy| policy.hold()) {
        let deadline = tokio::time::Instant::now() + hold;
        table = later_table.insert(Box::pin(rules::hold(context, (host, &path), deadline)).await);
        route = find_route(table, host, &path, client.is_tls)?;
    }
    if let Some(record) = &mut record {
        record.route = table.counts(route).cloned();
    }
    // TLS may have been terminated by a load balancer.
    let was_tls = client.is_tls || client.is_trusted && headers::is_forwarded_https(&head.headers);
    let mut own_response = None;
    if !was_tls {
        own_response = tls_redirect(context, table, route, host, &head.uri);
    }
    if let Some(policy) = &route.policy {
        let rules = rules.insert(Box::new(ResponseRules::new(policy, head, was_tls)));
        let (head, upload, path) = (&*head, upload.as_deref(), &*path);
        let request = RoutedRequest {
            context,
            client,
            table,
            route,
            head,
            upload,
            host,
            path,
        };
        own_response = Box::pin(request.screen(rules, own_response)).await?;
    }
    if let Some(response) = own_response {
        return Ok(response);
    }
    let forwarded = describe_client(context, client, head, was_tls);
    let target = target::for_upstream(&head.uri, path, route)?;
    let target = std::mem::replace(&mut head.uri, target);
    if let Some(entry) = record.as_mut().and_then(|record| record.entry.as_mut()) {
        entry.request_id = Some(forwarded.request_id.clone());
    }
    let upgrade = convert_headers(head, forwarded)?;
    if route.strip_path {
        headers::set_stripped_prefix(&mut head.headers, &route.path);
    }
    if upload.is_none() || head.version != Version::HTTP_11 {
        head.headers.remove(EXPECT);
    }
    let mut exchange = Exchange {
        context,
        client,
        table,
        route,
        choice: UpstreamChoice {
            upstreams: &route.upstreams,
            pinned: None,
        },
        is_upgrade: upgrade.is_some(),
        in_progress,
    };
    if let Some(rules) = rules
        && let Some(denial) = Box::pin(exchange.authenticate(rules, head, &target)).await?
    {
        return Ok(denial);
    }
    if let Some(policy) = &route.policy {
        exchange.choice = rules::choose(context, policy, &route.upstreams, &head.headers);
        rules::change_headers(&mut head.headers, &policy.rules.request_headers);
    }
    let entry = record.and_then(|record| record.entry.as_mut());
    exchange
        .run(head, upload, kind, (entry, rules.as_deref_mut()))
        .await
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

/// Returns a redirect to HTTPS if the route uses TLS and has a certificate, or may get one on
/// demand.
fn tls_redirect(
    context: &WorkerContext,
    table: &Table,
    route: &Route,
    host: &str,
    uri: &Uri,
) -> Option<Response<ResponseBody>> {
    let is_served =
        route.tls && (table.certificate(host).is_some() || table.routes.is_on_demand(host));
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
) -> Result<Option<HeaderValue>, ProxyError> {
    if head.version == Version::HTTP_2 {
        headers::from_http2(&mut head.headers);
    }
    let upgrade = headers::requested_upgrade(&head.headers);
    headers::to_upstream(&mut head.headers, forwarded)?;
    if let Some(protocol) = &upgrade {
        headers::set_upgrade(&mut head.headers, protocol.clone());
    }
    Ok(upgrade)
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
