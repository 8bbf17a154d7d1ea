//! Sends an admitted request to a replica, and builds the response for the client.

use std::rc::{Rc, Weak};
use std::time::{Duration, Instant};

use hyper::header::SEC_WEBSOCKET_ACCEPT;
use hyper::http::request::Parts;
use hyper::{Response, StatusCode, Uri, Version};
use jaco_core::ingress::protocol::RequestKind;
use jaco_core::ingress::route_rules::{UpstreamChoice, is_forged_identity, is_identity_header};
use jaco_core::ingress::{Route, balance};

use super::attempts::{RequestAttempts, UpstreamResponse};
use super::connection::{ClientConnection, RequestInProgress};
use super::error::ProxyError;
use super::response_body::{IdleLimit, ResponseBody};
use super::response_rules::ResponseRules;
use super::upgrade::UpgradeTunnel;
use super::versions::VersionedRequest;
use super::{forward_auth, headers, preview_login};
use crate::ingress::context::WorkerContext;
use crate::ingress::table::{Table, UseKind};
use crate::ingress::telemetry::access_log::AccessLogEntry;
use crate::ingress::upstream::pool::{ConnectionPool, Lease, UpstreamConnection};
use crate::ingress::upstream::request_body::Upload;
use crate::ingress::upstream::request_head::{ForwardedHeaders, RequestHead};

/// A request whose route is known, and whose headers have been rewritten for the upstream.
pub(super) struct Exchange<'a> {
    pub(super) context: &'a WorkerContext,
    pub(super) client: &'a Rc<ClientConnection>,
    pub(super) table: &'a Table,
    pub(super) route: &'a Route,
    pub(super) choice: UpstreamChoice<'a>,
    pub(super) versioned: Option<Box<VersionedRequest>>,
    /// True if the client asks to switch protocols.
    pub(super) is_upgrade: bool,
    /// The name for TLS to the replicas, or `None` without TLS.
    pub(super) server_name: Option<Box<str>>,
    pub(super) forwarded: ForwardedHeaders,
    pub(super) in_progress: RequestInProgress,
}

impl Exchange<'_> {
    /// Adds the user's identity to the request. Returns the response of the authentication server
    /// if it denies the request. `target` is the target that the client sent.
    pub(super) async fn authenticate(
        &self,
        rules: &mut ResponseRules,
        head: &mut Parts,
        target: &Uri,
    ) -> Result<Option<Response<ResponseBody>>, ProxyError> {
        let policy = &rules.policy;
        let login = policy.rules.forward_auth.as_ref().map(|auth| {
            let for_proxy = rules.proxy_credentials.take();
            (
                auth,
                forward_auth::credentials(&policy.rules, &head.headers, for_proxy),
            )
        });

        if let Some(auth) = &policy.service_auth {
            headers::remove_if(&mut head.headers, |name| is_forged_identity(auth, name));
            headers::drop_trailers_if(&mut head.headers, |name| is_identity_header(auth, name));
        }
        if self.route.deployment.is_preview() {
            preview_login::hide_cookies(&mut head.headers);
        }
        if policy.preview_login.is_some() {
            preview_login::hide_password(&mut head.headers);
        }
        if let Some(user) = rules.user.take() {
            head.headers.insert(headers::X_FORWARDED_USER, user);
        }

        let Some((auth, credentials)) = login else {
            return Ok(None);
        };
        let question = forward_auth::question(auth, &policy.auth_path, head, target, credentials);
        let mut attempts = RequestAttempts {
            context: self.context,
            client: self.client,
            table: self.table,
            upstreams: &policy.authenticators,
            pinned: None,
            server_name: policy.auth_tls.then(|| auth.host.as_str().into()),
            began: Instant::now(),
            response_timeout: forward_auth::TIMEOUT,
            is_idempotent: true,
            may_reuse: true,
            kind: RequestKind {
                http2: false,
                grpc: false,
                not_understood: false,
            },
            upload: None,
            was_dropped: false,
            message: question.ok_or(ProxyError::AuthUnavailable)?,
        };
        let answered = attempts.run(None).await.ok();
        let answered = answered.filter(|it| !it.response.status().is_informational());
        let answered = answered.ok_or(ProxyError::AuthUnavailable)?;
        let idle = IdleLimit::new(forward_auth::TIMEOUT, Weak::new());
        let answer = respond(
            self.client.pool(&self.context.pool),
            answered,
            idle,
            RequestInProgress::new(self.client),
        );
        if !answer.status().is_success() {
            rules.is_denied = true;
            return Ok(Some(answer));
        }
        rules
            .cookies
            .extend(forward_auth::accept(auth, answer, &mut head.headers).await);
        Ok(None)
    }

    /// Returns the response of a replica. Records the replica or the failure in `entry`.
    pub(super) async fn run(
        self,
        head: &mut Parts,
        upload: Option<Rc<Upload>>,
        kind: RequestKind,
        (mut entry, mut rules): (Option<&mut AccessLogEntry>, Option<&mut ResponseRules>),
    ) -> Result<Response<ResponseBody>, ProxyError> {
        let Self {
            context,
            client,
            route,
            ..
        } = self;
        let request_body = upload.as_ref().map(Rc::downgrade).unwrap_or_default();
        let mut attempts = RequestAttempts {
            context,
            client,
            table: self.table,
            upstreams: self.choice.upstreams,
            pinned: self.choice.pinned,
            server_name: self.server_name,
            began: Instant::now(),
            response_timeout: route
                .response_timeout
                .unwrap_or(context.limits.response_header),
            is_idempotent: balance::is_idempotent(head.method.as_str()),
            may_reuse: !self.is_upgrade,
            kind,
            upload,
            message: RequestHead::take(head, self.forwarded),
            was_dropped: false,
        };
        context.pacing.admit().await;
        let answered = match self.versioned.as_ref().zip(rules.as_deref_mut()) {
            Some((request, rules)) => {
                Box::pin(request.run(&mut attempts, entry.as_deref_mut(), rules)).await?
            }
            None => attempts.run(entry.as_deref_mut()).await?,
        };
        let address = answered.upstream.address;
        if let Some(entry) = &mut entry {
            entry.upstream = Some(address);
        }
        let mut idle_timeout = context.limits.tcp_idle;
        if let Some(rules) = rules {
            if self.versioned.is_none() {
                rules.pin(self.choice, &answered.upstream);
            }
            idle_timeout = rules.policy.rules.idle_timeout.unwrap_or(idle_timeout);
        }

        let headers = answered.response.headers();
        let spellings = if headers.contains_key(SEC_WEBSOCKET_ACCEPT) {
            Some(Box::pin(context.spellings()).await)
        } else {
            None
        };
        let is_switch = answered.response.status() == StatusCode::SWITCHING_PROTOCOLS;

        let mut response = if !is_switch {
            let idle = IdleLimit::new(idle_timeout, request_body);
            respond(client.pool(&context.pool), answered, idle, self.in_progress)
        } else if self.is_upgrade
            && let Some(response) = switch(client, answered, idle_timeout)
        {
            response
        } else {
            if let Some(entry) = entry {
                entry.error = Some(format!("{address}: failed to switch protocols").into());
            }
            return Err(ProxyError::Unreachable);
        };

        if let Some(spellings) = spellings {
            response.extensions_mut().extend(spellings);
        }
        Ok(response)
    }
}

/// Builds the response for the client. Its body holds the upstream connection until it ends.
fn respond(
    pool: &Rc<ConnectionPool>,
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
    let lease = Lease::new(connection, Rc::clone(pool), upstream.address, upstream_use);
    let mut response = response.map(|()| ResponseBody::download(lease, idle, in_progress));
    *response.version_mut() = Version::HTTP_11;
    headers::to_client(response.headers_mut());
    response
}

/// Stores the upstream's stream as the client's tunnel and returns the `101` response.
fn switch(
    client: &ClientConnection,
    answered: UpstreamResponse,
    idle_timeout: Duration,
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
    let mut response = response.map(|()| ResponseBody::empty());
    let protocol = response.headers().get(hyper::header::UPGRADE).cloned();
    headers::to_client(response.headers_mut());
    if let Some(protocol) = protocol {
        headers::set_upgrade(response.headers_mut(), protocol);
    }
    let (upstream, early) = connection.into_stream()?;
    upstream_use.change_kind(UseKind::Lasting);
    client.tunnel.replace(Some(UpgradeTunnel {
        upstream,
        early,
        upstream_use,
        idle_timeout,
    }));
    Some(response)
}
