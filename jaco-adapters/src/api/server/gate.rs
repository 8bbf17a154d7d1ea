//! Authenticates the caller and checks its rights before a request's body is read. See
//! `docs/reference/rights.md`.

use std::net::IpAddr;
use std::sync::Arc;

use http::request::Parts;
use http_body_util::Limited;
use jaco_client::transport::convert::{WRITE_ID, to_status};
use jaco_core::access::logins::Logins;
use jaco_core::access::rpc::{self, Need};
use jaco_core::access::{Caller, Role};
use jaco_core::cluster::Command;
use jaco_core::error::{Error, ErrorCode};
use jaco_core::hash::sha256_hex;
use jaco_core::node::health::backlog::MANIFEST_CALLS;
use jaco_core::ports::{Clock, ControlPlane};
use jaco_core::secret::Secret;
use jaco_core::time::Timestamp;
use parking_lot::Mutex;
use tonic::Status;
use tonic::body::Body;
use tonic::transport::server::UdsConnectInfo;

use super::Authentication;
use super::backlog::Backlog;
use super::refusals::AuditedCall;
use crate::system::{SystemClock, user_name};
use crate::transport::{gate, incoming};

/// Maximum size in bytes of an unauthenticated request, which holds only a join token and a
/// certificate request.
const MAX_JOIN_REQUEST: usize = 64 << 10;

/// Checks every request on a listener before it reaches a service.
#[derive(Clone)]
pub struct ApiGate {
    control_plane: Arc<dyn ControlPlane>,
    auth_mode: Authentication,
    logins: Arc<Mutex<Logins>>,
    backlog: Arc<Backlog>,
}

impl ApiGate {
    /// Creates the gate for one listener.
    pub fn new(control_plane: Arc<dyn ControlPlane>, auth_mode: Authentication) -> Self {
        Self {
            control_plane,
            auth_mode,
            logins: Arc::default(),
            backlog: Arc::new(Backlog::new()),
        }
    }

    /// Authenticates a request. Returns `None` if the credential is in the request body.
    async fn caller(&self, request: &Parts) -> Result<Option<Caller>, Error> {
        let path = request.uri.path();
        let Some(rpc) = rpc::of_path(path) else {
            let message = format!("unknown RPC {path}; client and daemon versions may differ");
            return Err(Error::new(ErrorCode::ValidationFailed, message).with("field", "path"));
        };
        let check_listener = |role| match self.auth_mode {
            Authentication::Exposed => rpc::check_exposed(rpc, role),
            Authentication::Local | Authentication::Remote => Ok(()),
        };
        check_listener(Role::Read)?;

        // A script on a node that presents a token expects that token's limits.
        let has_token = request.headers.contains_key(http::header::AUTHORIZATION);

        match (self.auth_mode, rpc.need) {
            (_, Need::JoinToken) => Ok(None),
            (Authentication::Local, need) if !has_token || matches!(need, Need::Socket) => {
                let connection = request.extensions.get::<UdsConnectInfo>();
                let uid = connection
                    .and_then(|it| it.peer_cred)
                    .map(|peer| peer.uid());
                // Without peer credentials the caller is anonymous; the socket's permissions
                // already admitted it.
                let (uid, user) = match uid {
                    Some(uid) => (uid, user_name(uid)),
                    None => (u32::MAX, "unknown".to_owned()),
                };
                Ok(Some(Caller::local(self.control_plane.node(), uid, user)))
            }
            (_, Need::Socket) => {
                let message = format!("`jaco {}` can only be run on the host itself", rpc.command);
                Err(Error::new(ErrorCode::PermissionDenied, message).with("right", "unix socket"))
            }
            (_, Need::Role(role)) => {
                let caller = self
                    .login(request, incoming::peer(&request.extensions))
                    .await?;
                let state = self.control_plane.state(false).await?;

                // The other side may have revoked the token.
                if let Some(fork) = self.control_plane.fork() {
                    return Err(fork.refusal());
                }

                let checked = check_listener(caller.rights.role)
                    .and_then(|()| caller.require(&state, role, None));
                if checked.is_err()
                    && let Some(call) = AuditedCall::of(&self.control_plane, &caller, request)
                {
                    call.record_refusal();
                }
                checked.map(|()| Some(caller))
            }
        }
    }

    async fn login(&self, request: &Parts, from: Option<IpAddr>) -> Result<Caller, Error> {
        let now = SystemClock.now();
        let header = request.headers.get(http::header::AUTHORIZATION);
        let header = header.and_then(|value| value.to_str().ok());
        let secret = header
            .and_then(|header| header.split_once(' '))
            .and_then(|(scheme, secret)| scheme.eq_ignore_ascii_case("bearer").then_some(secret));
        let found = match secret {
            Some(secret) => self.caller_with(secret, from, now).await,
            None => Err(Error::new(
                ErrorCode::TokenInvalid,
                "this address requires a bearer token",
            )),
        };
        let (Err(error), Some(from)) = (&found, from) else {
            return found;
        };
        if ![ErrorCode::TokenInvalid, ErrorCode::TokenRevoked].contains(&error.code) {
            return found;
        }
        let (limited, report) = {
            let mut logins = self.logins.lock();
            (logins.admit(from, now), logins.fail(from, now))
        };
        if let Some(report) = report {
            let address = report
                .address
                .map_or("many".to_owned(), |it| it.to_string());
            tracing::warn!(
                subsystem = "api",
                address,
                count = report.count,
                code = error.code.as_str(),
                "failed logins"
            );
            self.record(report.address, report.count);
        }
        limited?;
        found
    }

    /// Finds the caller that a bearer token belongs to.
    ///
    /// The local state may be missing a recent token, for example after a restart on a partitioned
    /// host. An unknown token is therefore looked up again in a state confirmed by the leader.
    /// Without a leader this fails as unavailable, and the client tries another node.
    async fn caller_with(
        &self,
        secret: &str,
        from: Option<IpAddr>,
        now: Timestamp,
    ) -> Result<Caller, Error> {
        let hash = sha256_hex(secret.as_bytes());
        let state = self.control_plane.state(false).await?;
        let found = Caller::of_token(&state, &hash, now);
        let is_unknown = found
            .as_ref()
            .is_err_and(|error| error.code == ErrorCode::TokenInvalid);
        let is_admitted = from.is_none_or(|from| self.logins.lock().admit(from, now).is_ok());
        if !is_unknown || !is_admitted {
            return found;
        }
        let state = self.control_plane.state(true).await?;
        Caller::of_token(&state, &hash, now)
    }

    /// Records failed logins in the audit log, in the background.
    fn record(&self, address: Option<IpAddr>, count: u32) {
        let control_plane = Arc::clone(&self.control_plane);
        let node = control_plane.node();
        let daemon = Caller::member(node.clone());
        let command = Command::LoginFailed {
            node,
            address,
            count,
        };
        tokio::spawn(async move {
            if let Err(error) = control_plane.write(&daemon, command).await {
                tracing::debug!(subsystem = "api", %error, "failed to record login failures");
            }
        });
    }
}

/// Returns the write ID from the request's metadata, if it is well-formed.
fn write_id(request: &Parts) -> Option<Secret> {
    let id = request.headers.get(WRITE_ID)?.to_str().ok()?;
    let is_id = id.len() == 64 && id.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_id.then(|| id.to_owned().into())
}

impl gate::Gate for ApiGate {
    async fn admit(&self, request: http::Request<Body>) -> Result<http::Request<Body>, Status> {
        let (mut head, mut body) = request.into_parts();
        match self.caller(&head).await.map_err(|it| to_status(&it))? {
            Some(mut caller) => {
                caller.write_id = write_id(&head);
                if rpc::of_path(head.uri.path())
                    .is_some_and(|rpc| MANIFEST_CALLS.contains(&rpc.path))
                {
                    let counted =
                        self.backlog
                            .enter(&caller.identity.origin(), &mut head.extensions, body);
                    body = counted.map_err(|error| to_status(&error))?;
                }
                if let Some(call) = AuditedCall::of(&self.control_plane, &caller, &head) {
                    head.extensions.insert(call);
                }
                head.extensions.insert(caller);
            }
            None => body = Body::new(Limited::new(body, MAX_JOIN_REQUEST)),
        }
        Ok(http::Request::from_parts(head, body))
    }
}
