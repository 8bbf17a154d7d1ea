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
mod preview_login;
mod response_body;
mod response_rules;
mod responses;
mod route_rules;
mod target;
mod upgrade;
mod versions;

use std::net::IpAddr;
use std::rc::Rc;

use hyper::body::{Body as _, Incoming};
use hyper::header::{CONTENT_TYPE, EXPECT, HeaderValue};
use hyper::http::request::Parts;
use hyper::{Method, Request, Response, Version};
use jaco_core::ingress::certs::CHALLENGE_PATH;
use jaco_core::ingress::compression::Coding;
use jaco_core::ingress::protocol::{self, RequestKind};
use jaco_core::ingress::route_rules::{RequestCheck, UpstreamChoice};
use jaco_core::ingress::{Route, trust};

use self::versions::VersionedRequest;
use super::context::WorkerContext;
use super::table::Table;
use super::telemetry::RequestRecord;
use super::upstream::request_body::Upload;
use super::upstream::request_head::ForwardedHeaders;
use connection::{ClientConnection, RequestInProgress};
use error::ProxyError;
use exchange::Exchange;
use headers::Forwarded;
use response_rules::ResponseRules;
use route_rules::RoutedRequest;

#[cfg(test)]
mod fuzz;

pub(super) use response_body::ResponseBody;

/// Returns a replica's response to a request, or an error response.
pub(super) async fn handle(
    context: Rc<WorkerContext>,
    client: Rc<ClientConnection>,
    request: Request<Incoming>,
) -> Response<ResponseBody> {
    let (mut head, body) = request.into_parts();
    let kind = kind(&head);
    let is_head = head.method == Method::HEAD;
    let upload = upload(&head, body);
    let mut record = context.telemetry.record(&head, &client.address);
    let body = upload.clone();
    let mut coding = compression::accepted(&head);
    let mut rules = None;
    let outputs = (record.as_deref_mut(), &mut rules);
    // The steps borrow the head, because an async function stores each of its arguments twice.
    let forwarded = forward(&context, &client, &mut head, body, kind, coding, outputs).await;
    if let Err(
        error @ (ProxyError::NoUpstream | ProxyError::AuthUnavailable | ProxyError::NoCertificate),
    ) = &forwarded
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
    if let Some(rules) = rules {
        coding = coding.filter(|_| !rules.policy.rules.uncompressed);
        rules.apply(&mut response);
    }
    if let Some(coding) = coding {
        compression::apply(&context, coding, &mut response);
    }
    if is_head {
        responses::omit_body(&mut response);
    }

    let unread = upload.filter(|upload| !upload.has_ended());
    if !kind.http2 && (unread.is_some() || context.in_flight.is_shutting_down()) {
        // hyper closes the connection if the request body was not fully read, so announce that.
        headers::end_connection(&mut response);
    } else if let Some(upload) = unread.filter(|_| !response.status().is_success()) {
        tokio::task::spawn_local(upload.discard());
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
    coding: Option<Coding>,
    (mut record, rules): (Option<&mut RequestRecord>, &mut Option<Box<ResponseRules>>),
) -> Result<Response<ResponseBody>, ProxyError> {
    let in_progress = RequestInProgress::new(client);
    let (table, later_table) = (context.table(), &mut None);
    let mut table = &table;

    client.isolate_login(&head.headers);
    if let Some(pool) = client.private_pool.get() {
        // The worker cleans up only the shared pool.
        pool.close_idle(table, context.limits.idle);
    }

    let host = target::host(head)?;
    if let Some(answer) = challenge(table, head.uri.path()) {
        return Ok(responses::challenge(answer));
    }
    let path = target::matched_path(&head.uri)?;
    let mut route = find_route(table, host, &path, client)?;

    let mut address = Some(client.ip.to_canonical());
    let (mut origin, mut was_tls) = (None, client.is_tls);
    if client.is_trusted {
        (address, origin) = reported_client(context, client, table, head);
        was_tls |= headers::is_forwarded_https(&head.headers);
    } else if route.policy.is_some() && headers::names_client(&head.headers) {
        address = trust::address_of_unlisted_proxy(client.ip);
    }
    if let Some(record) = &mut record {
        record.route = table.counts(route).cloned();
        if let Some((entry, origin)) = record.entry.as_mut().zip(origin.as_ref()) {
            entry.client = origin.clone();
        }
    }

    if route.policy.is_some() || route.tls && !was_tls {
        let request = RoutedRequest {
            context,
            client,
            address,
            head,
            upload: upload.as_deref(),
            host,
            path: &path,
            was_tls,
        };
        let mut is_due: fn(RequestCheck) -> bool = |_| true;

        if let Some(hold) = route
            .policy
            .as_ref()
            .and_then(|policy| policy.hold_for(address))
        {
            let screened = request.screen(table, route, rules, RequestCheck::precedes_hold);
            if let Some(response) = Box::pin(screened).await? {
                return Ok(refusal(response, kind));
            }

            table = later_table.insert(Box::pin(request.hold(route, hold)).await);
            route = find_route(table, host, &path, client)?;
            is_due = RequestCheck::follows_hold;
        }
        if let Some(response) = Box::pin(request.screen(table, route, rules, is_due)).await? {
            return Ok(refusal(response, kind));
        }
    }

    // A route with a policy needs the host after the headers have changed.
    let host: Option<Box<str>> = route.policy.as_ref().map(|_| host.into());
    let forwarded = describe_client(context, client, head, origin, was_tls);
    let target = target::for_upstream(&head.uri, path, route)?;
    let target = std::mem::replace(&mut head.uri, target);
    if let Some(entry) = record.as_mut().and_then(|record| record.entry.as_mut()) {
        entry.request_id = Some(forwarded.request_id.clone());
    }
    let (forwarded, upgrade) = convert_headers(head, forwarded)?;
    if route.strip_path {
        headers::set_stripped_prefix(&mut head.headers, &route.path);
    }
    if upload.is_none() || head.version != Version::HTTP_11 {
        head.headers.remove(EXPECT);
    }
    if coding.is_some() && (route.policy.as_ref()).is_none_or(|policy| !policy.rules.uncompressed) {
        compression::restart_download(&mut head.headers);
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
        versioned: None,
        is_upgrade: upgrade.is_some(),
        server_name: None,
        forwarded,
        in_progress,
    };

    if let (Some(policy), Some(rules), Some(host)) = (&route.policy, rules.as_deref_mut(), host) {
        headers::remove_aliases(&mut head.headers, &policy.rules);

        // The rules can read and replace these headers.
        std::mem::take(&mut exchange.forwarded).insert_into(&mut head.headers);
        if let Some(denial) = Box::pin(exchange.authenticate(rules, head, &target)).await? {
            return Ok(refusal(denial, kind));
        }

        exchange.choice = route_rules::choose(context, policy, &route.upstreams, &head.headers);
        let sender = address.unwrap_or(client.ip);
        exchange.versioned =
            VersionedRequest::draw(route, exchange.choice, head, sender, context.random());
        response_rules::change_headers(&mut head.headers, &policy.rules.request_headers);
        exchange.server_name = policy.rules.upstream_tls.then_some(host);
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
    client: &ClientConnection,
) -> Result<&'a Route, ProxyError> {
    let route = table.routes.find(host, path);
    // A route without TLS is not served over TLS.
    let route = route.filter(|route| route.tls || !client.is_tls);

    // The containers of a preview reach no other deployment.
    let preview = table.previews.owner(client.ip);
    route
        .filter(|route| preview.is_none_or(|own| *own == route.deployment))
        .ok_or(ProxyError::NoRoute)
}

/// Adapts a response that does not come from the service to the client's protocol.
fn refusal(response: Response<ResponseBody>, kind: RequestKind) -> Response<ResponseBody> {
    if kind.grpc {
        responses::grpc_refusal(response)
    } else {
        response
    }
}

/// Returns the address of the client behind a trusted load balancer, and its text if the balancer
/// has reported one.
fn reported_client(
    context: &WorkerContext,
    balancer: &ClientConnection,
    table: &Table,
    head: &Parts,
) -> (Option<IpAddr>, Option<HeaderValue>) {
    let lines = head.headers.get_all(headers::X_FORWARDED_FOR).iter();
    let lines = lines.map(|line| line.to_str().unwrap_or_default());
    let is_trusted = |peer: IpAddr| context.shared.proxy_header_policy(table, peer).is_some();
    let address = trust::client_address(balancer.ip, lines, is_trusted);

    let is_reported = head.headers.contains_key(headers::X_FORWARDED_FOR);
    let shown = address.unwrap_or(balancer.ip.to_canonical());
    let text = is_reported.then(|| headers::value(format_args!("{shown}"), 45));
    (address, text)
}

/// Collects the client information for the upstream. `head` must still have the original target,
/// which may contain the host.
fn describe_client<'a>(
    context: &WorkerContext,
    client: &'a ClientConnection,
    head: &Parts,
    origin: Option<HeaderValue>,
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
        origin,
        is_trusted: client.is_trusted,
        is_tls: client.is_tls,
        port: context.port(was_tls),
        host: authority.and_then(|name| name.as_str().parse().ok()),
        request_id,
    }
}

/// Rewrites a client's headers for the upstream. Returns the headers to add, and the protocol that
/// the client asks to switch to.
fn convert_headers(
    head: &mut Parts,
    forwarded: Forwarded<'_>,
) -> Result<(ForwardedHeaders, Option<HeaderValue>), ProxyError> {
    if head.version == Version::HTTP_2 {
        headers::from_http2(&mut head.headers);
    }
    let upgrade = headers::requested_upgrade(&head.headers);
    let added = headers::to_upstream(&mut head.headers, forwarded)?;
    if let Some(protocol) = &upgrade {
        headers::set_upgrade(&mut head.headers, protocol.clone());
    }
    Ok((added, upgrade))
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
