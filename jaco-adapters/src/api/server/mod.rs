//! The services of a daemon, over its unix socket and over TLS.

mod archives;
mod backlog;
mod cluster;
mod deploy;
mod exec;
mod files;
mod gate;
mod logs;
mod notify;
mod streams;
mod tokens;
mod traced;
mod turns;
mod volumes;

use std::sync::Arc;

use jaco_core::access::{Author, Caller, Role};
use jaco_core::cluster::{ClusterState, Command, Outcome};
use jaco_core::error::Error;
use jaco_core::id::DeploymentName;
use jaco_core::ports::{Clock, ControlPlane};
use tokio::sync::{Semaphore, mpsc};
use tonic::service::Routes;
use tonic::{Request, Status};

pub use gate::ApiGate;
pub use traced::Traced;
pub use turns::{MANIFEST_TURNS, Turns};

use super::convert::to_status;
use super::exec::RIGHTS_CHECK_INTERVAL;
use crate::system::SystemClock;
use crate::transport::proto::v1::audit_server::AuditServer;
use crate::transport::proto::v1::cluster_server::ClusterServer;
use crate::transport::proto::v1::deploy_server::DeployServer;
use crate::transport::proto::v1::exec_server::ExecServer;
use crate::transport::proto::v1::file_server::FileServer;
use crate::transport::proto::v1::logs_server::LogsServer;
use crate::transport::proto::v1::notify_server::NotifyServer;
use crate::transport::proto::v1::token_server::TokenServer;
use crate::transport::proto::v1::volume_server::VolumeServer;
use crate::transport::proto::v1::watch_server::WatchServer;

/// How a listener knows its callers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Authentication {
    /// The unix socket: whoever may open it is the local operator.
    Local,
    /// TLS: a bearer token says who it is.
    Remote,
}

/// The services behind one listener.
#[derive(Clone)]
pub struct Api {
    control_plane: Arc<dyn ControlPlane>,
    /// For those who send contents, which are in memory until they are whole.
    uploads: Arc<Semaphore>,
    /// For images, which take long.
    pushes: Arc<Semaphore>,
}

/// Streams of contents that are taken at once.
const MAX_UPLOADS: usize = 4;
/// Images that are given to nodes at once.
const MAX_PUSHES: usize = 2;

/// Everything that a listener serves behind a [`ApiGate`].
pub fn routes(control_plane: Arc<dyn ControlPlane>) -> Routes {
    let uploads = Arc::new(Semaphore::new(MAX_UPLOADS));
    let api = Api {
        control_plane,
        uploads,
        pushes: Arc::new(Semaphore::new(MAX_PUSHES)),
    };
    Routes::new(ClusterServer::new(api.clone()))
        .add_service(DeployServer::new(api.clone()))
        .add_service(TokenServer::new(api.clone()))
        .add_service(AuditServer::new(api.clone()))
        .add_service(WatchServer::new(api.clone()))
        .add_service(ExecServer::new(api.clone()))
        .add_service(FileServer::new(api.clone()))
        .add_service(NotifyServer::new(api.clone()))
        .add_service(VolumeServer::new(api.clone()))
        .add_service(LogsServer::new(api))
}

impl Api {
    /// The caller, as the gate has identified it, and the request.
    #[allow(clippy::result_large_err)] // what the generated traits return
    fn open<T>(&self, request: Request<T>) -> Result<(Caller, T), Status> {
        let caller = request.extensions().get::<Caller>().cloned();
        let caller = caller.ok_or_else(|| refuse(Error::internal("a call came past the gate")))?;
        Ok((caller, request.into_inner()))
    }

    async fn write(&self, caller: &Caller, command: Command) -> Result<Outcome, Status> {
        let written = self.control_plane.write(caller, command).await;
        written.map_err(refuse)
    }

    /// What a caller may see of the state.
    async fn seen(&self, caller: &Caller, consistent: bool) -> Result<Arc<ClusterState>, Status> {
        let state = self.control_plane.state(consistent).await.map_err(refuse)?;
        Ok(state.seen_with(&caller.rights))
    }

    /// Refuses a caller who may not do this with a deployment.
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

    /// For streams, which outlive the question at the gate: what the caller may see, at once or
    /// after news since `after`. `None` ends the stream: its reader has left, or the caller's token
    /// no longer counts, which the reader is told.
    async fn next_seen<T>(
        &self,
        caller: &Caller,
        reader: &mpsc::Sender<Result<T, Status>>,
        after: Option<u64>,
    ) -> Option<Arc<ClusterState>> {
        if let Some(index) = after {
            let news = self.control_plane.changed_after(index);
            tokio::select! {
                _ = tokio::time::timeout(RIGHTS_CHECK_INTERVAL, news) => {}
                () = reader.closed() => return None,
            }
        }
        match self.still_seen(caller).await {
            Ok(state) => Some(state),
            Err(error) => {
                let _ = reader.send(Err(refuse(error))).await;
                None
            }
        }
    }

    async fn still_seen(&self, caller: &Caller) -> Result<Arc<ClusterState>, Error> {
        let state = self.control_plane.state(false).await?;
        let rights = match &caller.author {
            Author::Token(hash) => Caller::of_token(&state, hash, SystemClock.now())?.rights,
            _ => caller.rights.clone(),
        };
        Ok(state.seen_with(&rights))
    }
}

/// Lets `?` turn an [`Error`] into the status that carries it.
#[allow(clippy::needless_pass_by_value)] // the shape that `map_err` wants
fn refuse(error: Error) -> Status {
    to_status(&error)
}

/// An empty text means: not given.
fn given<T: From<String>>(text: String) -> Option<T> {
    Some(text).filter(|text| !text.is_empty()).map(T::from)
}
