//! Writes the calls that exceed a token's rights to the audit log.

use std::net::IpAddr;
use std::sync::Arc;

use futures::TryFutureExt;
use http::request::Parts;
use jaco_core::access::rpc::{self, Rpc};
use jaco_core::access::{Caller, refusals};
use jaco_core::error::Error;
use jaco_core::id::Identity;
use jaco_core::ports::ControlPlane;
use tokio::sync::Semaphore;
use tonic::service::Routes;
use tonic::{Code, Status};
use tower::{ServiceExt, service_fn};

use crate::transport::incoming;

/// Limits the writes in progress, so that a flood of refusals cannot fill the raft log.
static WRITES: Semaphore = Semaphore::const_new(4);

/// A call with a valid token, which may yet be refused.
#[derive(Clone)]
pub(super) struct AuditedCall {
    control_plane: Arc<dyn ControlPlane>,
    token: Identity,
    rpc: &'static Rpc,
    address: IpAddr,
}

impl AuditedCall {
    /// Returns `None` for a call over the unix socket.
    pub(super) fn of(
        control_plane: &Arc<dyn ControlPlane>,
        caller: &Caller,
        request: &Parts,
    ) -> Option<Self> {
        Some(Self {
            control_plane: Arc::clone(control_plane),
            token: caller.identity.clone(),
            rpc: rpc::of_path(request.uri.path())?,
            address: incoming::peer(&request.extensions)?,
        })
    }

    /// Records the call if its response is a refusal.
    fn check_response(self, headers: &http::HeaderMap) {
        if Status::from_header_map(headers)
            .is_some_and(|status| status.code() == Code::PermissionDenied)
        {
            self.record_refusal();
        }
    }

    /// Records the call in the background.
    pub(super) fn record_refusal(self) {
        let Ok(permit) = WRITES.try_acquire() else {
            return;
        };

        tokio::spawn(async move {
            if let Err(error) = self.write().await {
                tracing::debug!(subsystem = "api", %error, "failed to record a refused call");
            }
            drop(permit);
        });
    }

    async fn write(self) -> Result<(), Error> {
        let state = self.control_plane.state(false).await?;
        let node = self.control_plane.node();
        let daemon = Caller::member(node.clone());

        if let Some(command) = refusals::audit(&state, node, self.token, self.rpc, self.address) {
            self.control_plane.write(&daemon, command).await?;
        }
        Ok(())
    }
}

/// Wraps services, so that their refusals are recorded.
pub(super) fn audited(routes: Routes) -> Routes {
    let routes = routes.prepare();
    let service = service_fn(move |mut request: http::Request<_>| {
        let call = request.extensions_mut().remove::<AuditedCall>();

        routes.clone().oneshot(request).inspect_ok(|response| {
            if let Some(call) = call {
                call.check_response(response.headers());
            }
        })
    });

    Routes::default()
        .into_axum_router()
        .fallback_service(service)
        .into()
}
