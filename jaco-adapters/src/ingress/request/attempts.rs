//! Sends a request to replicas until one responds or the retry policy gives up.

use std::future::poll_fn;
use std::io::ErrorKind;
use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use hyper::client::conn::TrySendError;
use hyper::{Request, Response};
use jaco_core::ingress::Upstream;
use jaco_core::ingress::balance::{self, AttemptFailure, RetryDecision};
use jaco_core::ingress::protocol::{self, RequestKind, UpstreamProtocol};

use super::connection::ClientConnection;
use super::error::ProxyError;
use crate::ingress::context::WorkerContext;
use crate::ingress::table::{Table, UpstreamUse, UseKind};
use crate::ingress::telemetry::access_log::AccessLogEntry;
use crate::ingress::upstream::h2c::{ConnectError, H2cStream};
use crate::ingress::upstream::http1::{Http1, Http1Error};
use crate::ingress::upstream::pool::{UpstreamConnection, WantedConnection};
use crate::ingress::upstream::request_body::{RequestBody, Upload};
use crate::ingress::upstream::request_head::RequestHead;
use crate::transport::web::innermost;

/// A request and the context needed to attempt it.
pub(super) struct RequestAttempts<'a> {
    pub(super) context: &'a WorkerContext,
    pub(super) client: &'a ClientConnection,
    pub(super) table: &'a Table,
    pub(super) upstreams: &'a [Upstream],
    /// The index of the upstream to try first, unless it is ejected.
    pub(super) pinned: Option<usize>,
    /// The name for TLS to the upstreams, or `None` without TLS.
    pub(super) server_name: Option<Box<str>>,
    pub(super) began: Instant,
    /// Maximum time from the end of the request to the start of the response.
    pub(super) response_timeout: Duration,
    pub(super) is_idempotent: bool,
    /// True if a pooled connection may be used.
    pub(super) may_reuse: bool,
    pub(super) kind: RequestKind,
    pub(super) upload: Option<Rc<Upload>>,
    pub(super) message: RequestHead,
    /// Set once a replica has received the request and failed to respond.
    pub(super) was_dropped: bool,
}

/// The head of a response, and the connection that carries its body.
pub(super) struct UpstreamResponse {
    pub(super) response: Response<()>,
    pub(super) connection: UpstreamConnection,
    pub(super) upstream: Upstream,
    pub(super) upstream_use: UpstreamUse,
}

/// The reason why a replica did not respond.
#[derive(Debug, thiserror::Error)]
enum AttemptError {
    #[error("failed to connect: {0}")]
    Connect(std::io::Error),
    #[error("failed to get a response: {}", innermost(&**.0))]
    Exchange(Box<dyn std::error::Error>),
    #[error(transparent)]
    Invalid(Http1Error),
    #[error("timed out waiting for the response")]
    Timeout,
}

/// An attempt that produced no response.
struct FailedAttempt {
    error: AttemptError,
    /// True if the replica may have received the request.
    was_sent: bool,
    /// True if the attempt used a pooled connection.
    was_reused: bool,
    /// True if the replica's response was HTTP/2.
    not_understood: bool,
}

impl FailedAttempt {
    fn unreachable(error: std::io::Error) -> Self {
        Self {
            error: AttemptError::Connect(error),
            was_sent: false,
            was_reused: false,
            not_understood: false,
        }
    }

    /// Creates a timeout failure. The request counts as sent, since a retry would be just as slow.
    fn timeout() -> Self {
        Self {
            error: AttemptError::Timeout,
            was_sent: true,
            was_reused: false,
            not_understood: false,
        }
    }

    fn over_http1(error: Http1Error, was_reused: bool) -> Self {
        let was_sent = !matches!(error, Http1Error::Unusable);
        Self {
            was_sent,
            was_reused,
            // An HTTP/2 server sends data on a new connection before it gets a request.
            not_understood: matches!(error, Http1Error::Http2) || !was_reused && !was_sent,
            error: match error {
                Http1Error::Invalid(_) | Http1Error::Http2 => AttemptError::Invalid(error),
                _ => AttemptError::Exchange(error.into()),
            },
        }
    }

    fn over_http2(error: TrySendError<Request<RequestBody>>) -> Self {
        let (was_sent, error) = (error.message().is_none(), error.into_error());
        Self {
            was_sent,
            // The connection may have just been closed, so allow a retry on a new one.
            was_reused: true,
            not_understood: false,
            error: AttemptError::Exchange(error.into()),
        }
    }
}

impl RequestAttempts<'_> {
    /// Returns the first response. If all attempts fail, records the last failure in the log
    /// `entry`.
    pub(super) async fn run(
        &mut self,
        entry: Option<&mut AccessLogEntry>,
    ) -> Result<UpstreamResponse, ProxyError> {
        let mut tried = Vec::new();
        let mut fresh = !self.may_reuse;
        let mut last_failure = None;
        let mut again = None;
        for retries in 0.. {
            let Some(at) = again.take().or_else(|| self.choose(&tried)) else {
                break;
            };
            if retries > 0 {
                self.context
                    .telemetry
                    .counts
                    .retries
                    .fetch_add(1, Ordering::Relaxed);
            }
            let failed = match self.attempt(&self.upstreams[at], fresh).await {
                Ok(answered) => return Ok(answered),
                Err(failed) => failed,
            };
            let (address, decision) = (self.upstreams[at].address, self.after(&failed, retries));
            tracing::debug!(%address, error = %failed.error, failed.was_sent, "attempt failed");
            // A pooled connection may just have expired, and a client can break off its upload.
            self.was_dropped |= failed.was_sent
                && !failed.was_reused
                && !failed.not_understood
                && self.upload.as_ref().is_none_or(|upload| upload.has_ended());
            last_failure = Some((address, failed.error));
            match decision {
                RetryDecision::GiveUp => break,
                RetryDecision::SameReplica => (again, fresh) = (Some(at), true),
                RetryDecision::OtherReplica => tried.push(at),
            }
        }
        let (address, error) = last_failure.ok_or(ProxyError::NoUpstream)?;
        if let Some(entry) = entry {
            entry.error = Some(format!("{address}: {error}").into());
        }
        let is_too_large = self
            .upload
            .as_ref()
            .is_some_and(|upload| upload.is_too_large());
        Err(match error {
            _ if is_too_large => ProxyError::TooLarge,
            AttemptError::Connect(error) if error.kind() == ErrorKind::InvalidData => {
                ProxyError::NoUpstreamTls
            }
            AttemptError::Connect(_) | AttemptError::Exchange(_) => ProxyError::Unreachable,
            AttemptError::Invalid(_) => ProxyError::InvalidResponse,
            AttemptError::Timeout => ProxyError::Timeout,
        })
    }

    /// Sends the request once, to one of the upstreams that are not `excluded`.
    pub(super) async fn run_once(&self, excluded: &[usize]) -> Option<UpstreamResponse> {
        let upstream = &self.upstreams[self.choose(excluded)?];

        self.attempt(upstream, true).await.ok()
    }

    pub(super) fn choose(&self, tried: &[usize]) -> Option<usize> {
        let load = |upstream: &Upstream| self.table.load(upstream);
        let is_usable = |at: &usize| !tried.contains(at) && !load(&self.upstreams[*at]).ejected;
        // All steps of a login on a connection must reach the same replica.
        let logged_in = || {
            let pool = self.client.private_pool.get()?;
            self.upstreams
                .iter()
                .position(|upstream| pool.has_idle(upstream.address))
        };
        if let Some(pinned) = self.pinned.or_else(logged_in).filter(is_usable) {
            return Some(pinned);
        }
        balance::power_of_two(self.upstreams, tried, self.context.random(), load)
    }

    /// Decides whether to retry after a failed attempt. A request that the replica could not parse
    /// was not executed, and may succeed over HTTP/2.
    fn after(&mut self, failed: &FailedAttempt, retries: u8) -> RetryDecision {
        let not_understood = failed.not_understood && self.kind.http2;
        self.kind.not_understood |= not_understood;
        balance::after(&AttemptFailure {
            retries,
            elapsed: self.began.elapsed(),
            idempotent: self.is_idempotent,
            sent: failed.was_sent && !not_understood,
            replayable: self
                .upload
                .as_ref()
                .is_none_or(|upload| !upload.has_begun()),
            pooled: failed.was_reused || not_understood,
        })
    }

    /// Sends the request to one replica.
    async fn attempt(
        &self,
        upstream: &Upstream,
        fresh: bool,
    ) -> Result<UpstreamResponse, FailedAttempt> {
        let upstream_use = self.table.begin(upstream, UseKind::Request);
        if protocol::choose(upstream_use.protocol(), self.kind) == UpstreamProtocol::H2c
            && self.server_name.is_none()
        {
            let (h2c, limits) = (&self.context.h2c, &self.context.limits);
            // Box rarely used steps, because every request's future is as large as its largest
            // step.
            match Box::pin(h2c.take(upstream.address, limits)).await {
                Ok(stream) => {
                    // A gRPC call proves nothing about other requests: a server with pages on the
                    // same port may hand every HTTP/2 connection to its gRPC handler.
                    if self.kind.not_understood {
                        upstream_use.set_http2(true);
                    }
                    return Box::pin(self.over_http2(upstream, upstream_use, stream)).await;
                }
                Err(ConnectError::NotHttp2) => upstream_use.set_http2(false),
                Err(ConnectError::Unreachable(kind)) => {
                    return Err(self.eject(&upstream_use, kind.into()));
                }
            }
        }
        self.over_http1(upstream, upstream_use, fresh).await
    }

    async fn over_http1(
        &self,
        upstream: &Upstream,
        upstream_use: UpstreamUse,
        fresh: bool,
    ) -> Result<UpstreamResponse, FailedAttempt> {
        let limits = &self.context.limits;
        let server_name = self.server_name.as_deref();
        let idle = if fresh {
            None
        } else {
            self.client
                .pool(&self.context.pool)
                .take(&WantedConnection {
                    address: upstream.address,
                    server_name,
                    is_repeatable: self.is_idempotent && self.upload.is_none(),
                    now: self.began,
                })
        };
        let was_reused = idle.is_some();
        let mut connection = match idle {
            Some(connection) => connection,
            None => {
                let connected =
                    Box::pin(Http1::connect(upstream.address, server_name, limits)).await;
                connected.map_err(|error| self.eject(&upstream_use, error))?
            }
        };
        let broken = |error: Http1Error| {
            // A request whose body is gone gets no second attempt that could record this.
            if matches!(error, Http1Error::Http2) {
                upstream_use.set_http2(true);
            }
            FailedAttempt::over_http1(error, was_reused)
        };
        connection
            .begin(&self.message, self.body())
            .map_err(broken)?;
        let response = poll_fn(|cx| match connection.poll_response(cx) {
            Poll::Ready(response) => Poll::Ready(response.map_err(broken)),
            Poll::Pending => {
                let overdue = self.poll_overdue(cx, connection.processing_at);
                overdue.map(|()| Err(FailedAttempt::timeout()))
            }
        });
        Ok(UpstreamResponse {
            response: response.await?,
            connection: UpstreamConnection::Http1(connection),
            upstream: upstream.clone(),
            upstream_use,
        })
    }

    async fn over_http2(
        &self,
        upstream: &Upstream,
        upstream_use: UpstreamUse,
        stream: H2cStream,
    ) -> Result<UpstreamResponse, FailedAttempt> {
        let request = self.message.for_http2(self.body());
        let response = stream.send(request, |cx| self.poll_overdue(cx, None)).await;
        let response = response.ok_or_else(FailedAttempt::timeout)?;
        let (head, body) = response.map_err(FailedAttempt::over_http2)?.into_parts();
        Ok(UpstreamResponse {
            response: Response::from_parts(head, ()),
            connection: UpstreamConnection::H2c {
                body,
                _stream: stream,
            },
            upstream: upstream.clone(),
            upstream_use,
        })
    }

    fn body(&self) -> RequestBody {
        (self.upload.clone()).map_or(RequestBody::Empty, RequestBody::Upload)
    }

    /// Returns `Ready` once the response is overdue. `102 Processing` restarts the timeout.
    fn poll_overdue(&self, cx: &mut Context<'_>, processing_at: Option<Instant>) -> Poll<()> {
        let mut due = self.response_due();
        if let Some(processing_at) = processing_at {
            due = due.max(processing_at.checked_add(self.response_timeout));
        }

        let mut timer = self.client.response_timer(&self.context.limits);
        timer.poll(cx, due, self.response_timeout)
    }

    /// Temporarily excludes a replica that could not be reached.
    fn eject(&self, used: &UpstreamUse, error: std::io::Error) -> FailedAttempt {
        used.eject(self.context.limits.ejection);
        FailedAttempt::unreachable(error)
    }

    /// Returns the deadline for the start of the response, counted from the end of the request.
    /// Returns `None` while a gRPC call is still sending, since it may pause indefinitely.
    fn response_due(&self) -> Option<Instant> {
        let since = match &self.upload {
            Some(upload) if self.kind.grpc && !upload.has_ended() => return None,
            // A request may have been held since its body was last read.
            Some(upload) => upload.last_read().max(self.began),
            None => self.began,
        };
        since.checked_add(self.response_timeout)
    }
}
