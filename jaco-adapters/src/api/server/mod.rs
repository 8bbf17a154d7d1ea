//! The daemon's gRPC services, served over its Unix socket and over TLS.

mod archives;
mod backlog;
mod cluster;
mod deploy;
mod disasters;
mod dns_records;
mod exec;
mod exposure;
mod files;
mod gate;
mod host_data;
mod images;
mod logs;
mod nodes;
mod notify;
mod permits;
mod previews;
mod refusals;
mod releases;
mod sources;
mod streams;
mod tokens;
mod traced;
mod volumes;

use std::sync::Arc;

use jaco_client::transport::convert::to_status;
use jaco_core::access::{Author, Caller, Role};
use jaco_core::cluster::{ClusterState, Command, Outcome};
use jaco_core::error::Error;
use jaco_core::id::DeploymentName;
use jaco_core::manifest::bounds::MAX_REQUEST;
use jaco_core::node::health::backlog::MANIFEST_CALLS;
use jaco_core::ports::{Clock, ControlPlane};
use tokio::sync::{Semaphore, mpsc};
use tonic::service::Routes;
use tonic::{Request, Status};

use super::exec::RIGHTS_CHECK_INTERVAL;
use crate::system::SystemClock;
use crate::transport::proto::v1::audit_server::AuditServer;
use crate::transport::proto::v1::cluster_server::ClusterServer;
use crate::transport::proto::v1::commits_server::CommitsServer;
use crate::transport::proto::v1::deploy_server::DeployServer;
use crate::transport::proto::v1::disasters_server::DisastersServer;
use crate::transport::proto::v1::dns_records_server::DnsRecordsServer;
use crate::transport::proto::v1::exec_server::ExecServer;
use crate::transport::proto::v1::exposure_server::ExposureServer;
use crate::transport::proto::v1::file_server::FileServer;
use crate::transport::proto::v1::host_data_server::HostDataServer;
use crate::transport::proto::v1::imports_server::ImportsServer;
use crate::transport::proto::v1::logs_server::LogsServer;
use crate::transport::proto::v1::notify_server::NotifyServer;
use crate::transport::proto::v1::preview_server::PreviewServer;
use crate::transport::proto::v1::releases_server::ReleasesServer;
use crate::transport::proto::v1::source_server::SourceServer;
use crate::transport::proto::v1::token_server::TokenServer;
use crate::transport::proto::v1::volume_server::VolumeServer;
use crate::transport::proto::v1::watch_server::WatchServer;

pub use gate::ApiGate;
pub use permits::{ComputePermits, MANIFEST_PERMITS};
pub use traced::Traced;

/// The way in which a listener authenticates its callers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Authentication {
    /// The Unix socket. Any process that can open it acts as the local operator.
    Local,
    /// TLS, where a bearer token identifies the caller.
    Remote,
    /// The domain of `jaco api expose`, which takes bearer tokens other than an admin's.
    Exposed,
}

/// The implementation of all services of one listener.
#[derive(Clone)]
pub struct Api {
    control_plane: Arc<dyn ControlPlane>,
    /// Limits concurrent blob uploads, which are buffered in memory until they are complete.
    uploads: Arc<Semaphore>,
    /// Limits concurrent image pushes, which are slow.
    pushes: Arc<Semaphore>,
    /// Limits the pushes of other roles than `admin`, so that they cannot hold up an admin's.
    deployment_pushes: Arc<Semaphore>,
    /// Limits concurrent plans of actions.
    plans: Arc<Semaphore>,
}

/// Maximum number of concurrent blob uploads.
const MAX_UPLOADS: usize = 4;
/// Maximum number of concurrent image pushes.
const MAX_PUSHES: usize = 2;
const MAX_PLANS: usize = 8;

/// Returns all services of a listener. They must be served behind an [`ApiGate`].
pub fn routes(control_plane: Arc<dyn ControlPlane>) -> Routes {
    let uploads = Arc::new(Semaphore::new(MAX_UPLOADS));
    let api = Api {
        control_plane,
        uploads,
        pushes: Arc::new(Semaphore::new(MAX_PUSHES)),
        deployment_pushes: Arc::new(Semaphore::new(MAX_PUSHES)),
        plans: Arc::new(Semaphore::new(MAX_PLANS)),
    };
    let services = Routes::new(ClusterServer::new(api.clone()))
        .add_service(DeployServer::new(api.clone()))
        .add_service(TokenServer::new(api.clone()))
        .add_service(AuditServer::new(api.clone()))
        .add_service(WatchServer::new(api.clone()))
        .add_service(ExecServer::new(api.clone()))
        .add_service(FileServer::new(api.clone()))
        .add_service(NotifyServer::new(api.clone()))
        .add_service(VolumeServer::new(api.clone()))
        .add_service(ExposureServer::new(api.clone()))
        .add_service(PreviewServer::new(api.clone()))
        .add_service(ReleasesServer::new(api.clone()))
        .add_service(ImportsServer::new(api.clone()))
        .add_service(DisastersServer::new(api.clone()))
        .add_service(DnsRecordsServer::new(api.clone()))
        .add_service(HostDataServer::new(api.clone()))
        .add_service(CommitsServer::new(api.clone()))
        .add_service(SourceServer::new(api.clone()))
        .add_service(LogsServer::new(api.clone()));

    // Only the calls that the backlog counts may be larger than tonic's default of 4 MiB.
    let large = Routes::new(DeployServer::new(api.clone()).max_decoding_message_size(MAX_REQUEST))
        .add_service(PreviewServer::new(api).max_decoding_message_size(MAX_REQUEST))
        .prepare();
    let mut router = services.into_axum_router();
    for call in MANIFEST_CALLS {
        router = router.route_service(&format!("/jaco.v1.{call}"), large.clone());
    }

    refusals::audited(router.into())
}

impl Api {
    /// Splits a request into the caller that the gate authenticated and the message.
    #[allow(clippy::result_large_err)] // the generated traits return `Status`
    fn authenticated<T>(&self, request: Request<T>) -> Result<(Caller, T), Status> {
        let caller = request.extensions().get::<Caller>().cloned();
        let caller =
            caller.ok_or_else(|| refuse(Error::internal("request was not authenticated")))?;
        Ok((caller, request.into_inner()))
    }

    async fn write(&self, caller: &Caller, command: Command) -> Result<Outcome, Status> {
        let written = self.control_plane.write(caller, command).await;
        written.map_err(refuse)
    }

    /// Returns a state that includes the call's own write, even if this node lags behind.
    async fn state_after_write(&self) -> Result<Arc<ClusterState>, Status> {
        let state = self.control_plane.state(true).await;
        state.map_err(|error| refuse(error.after_change()))
    }

    /// Returns the part of the state that is visible to the caller.
    async fn visible_state(
        &self,
        caller: &Caller,
        consistent: bool,
    ) -> Result<Arc<ClusterState>, Status> {
        let state = self.control_plane.state(consistent).await.map_err(refuse)?;
        Ok(state.visible_to(&caller.rights))
    }

    /// Fails unless the caller has `role` for the deployment.
    async fn require(
        &self,
        caller: &Caller,
        role: Role,
        deployment: &DeploymentName,
    ) -> Result<(), Status> {
        let state = self.control_plane.state(false).await.map_err(refuse)?;
        caller
            .require(&state, role, Some(deployment))
            .map_err(refuse)
    }

    /// Returns the state visible to the caller of a stream, checking its token again because
    /// streams outlive the check at the gate. If `after` is set, first waits for a newer state or
    /// the next periodic check.
    ///
    /// Returns `None` if the client has disconnected or its token is no longer valid. In the second
    /// case, the error is sent to the client.
    async fn next_visible_state<T>(
        &self,
        caller: &Caller,
        reader: &mpsc::Sender<Result<T, Status>>,
        after: Option<u64>,
    ) -> Option<Arc<ClusterState>> {
        if let Some(index) = after {
            let changed = self.control_plane.changed_after(index);
            tokio::select! {
                _ = tokio::time::timeout(RIGHTS_CHECK_INTERVAL, changed) => {}
                () = reader.closed() => return None,
            }
        }
        match self.reauthorize(caller).await {
            Ok(state) => Some(state),
            Err(error) => {
                let _ = reader.send(Err(refuse(error))).await;
                None
            }
        }
    }

    async fn reauthorize(&self, caller: &Caller) -> Result<Arc<ClusterState>, Error> {
        let state = self.control_plane.state(false).await?;
        let rights = match &caller.author {
            Author::Token(hash) => Caller::of_token(&state, hash, SystemClock.now())?.rights,
            _ => caller.rights.clone(),
        };
        Ok(state.visible_to(&rights))
    }
}

/// Converts an [`Error`] to a status, for use with `map_err`.
#[allow(clippy::needless_pass_by_value)] // `map_err` passes the error by value
fn refuse(error: Error) -> Status {
    to_status(&error)
}

/// Converts an empty string to `None`.
fn non_empty<T: From<String>>(text: String) -> Option<T> {
    Some(text).filter(|text| !text.is_empty()).map(T::from)
}
