//! The daemon's listeners: the Unix socket, the remote API and the member API.

use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use async_trait::async_trait;
use jaco_adapters::api::exposed::OpenTunnels;
use jaco_adapters::api::server::{self, ApiGate, Authentication, Traced};
use jaco_adapters::api::{node, volumes};
use jaco_adapters::metrics::Metrics;
use jaco_adapters::raft::RaftConsensus;
use jaco_adapters::transport::gate::Gated;
use jaco_adapters::transport::incoming;
use jaco_adapters::transport::tls::MemberTls;
use jaco_core::id::NodeName;
use jaco_core::ports::{Consensus, ConsensusError, ControlPlane};
use jaco_daemon::Supervisor;
use jaco_daemon::config::Config;
use jaco_daemon::ports::{MemberApis, MemberServer};
use tokio::net::UnixListener;
use tokio_stream::wrappers::UnixListenerStream;
use tonic::transport::Server;

use super::host::{FD_STORE, connection_limits, listen};
use super::telemetry::serve_metrics;

/// Maximum number of pending stream resets from one member. After a network failure, all delayed
/// calls and their cancellations arrive together, and closing the connection would cause a second
/// failure.
const MAX_PENDING_RESETS: usize = 1024;

/// Maximum number of open connections from other members.
const MAX_MEMBER_CONNECTIONS: usize = 256;
/// Maximum number of concurrent calls on one API connection.
const MAX_STREAMS: u32 = 64;
/// Maximum time from a request to the start of its response.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(120);
/// Ping interval for idle API connections, and the timeout of each ping.
const KEEPALIVE: Duration = Duration::from_secs(20);
/// The group whose members may use the Unix socket.
const OPERATORS: &str = "jaco";

/// Serves the API on the Unix socket, using the service manager's socket if it passed one.
/// Otherwise, returns the path of the new socket, which must be removed at shutdown.
pub(in crate::daemon) async fn serve_local(
    supervisor: &Arc<Supervisor>,
    config: &Config,
    control_plane: Arc<dyn ControlPlane>,
) -> anyhow::Result<Option<PathBuf>> {
    let path = &config.unix_socket;
    let (listener, own) = match FD_STORE.take_local() {
        Some(inherited) => {
            inherited.set_nonblocking(true)?;
            (UnixListener::from_std(inherited)?, None)
        }
        None => (open_socket(path)?, Some(path.clone())),
    };
    let serve = Server::builder()
        .layer(Gated(ApiGate::new(
            Arc::clone(&control_plane),
            Authentication::Local,
        )))
        .layer(Traced)
        .add_routes(server::routes(control_plane))
        .serve_with_incoming(UnixListenerStream::new(listener));
    supervisor.spawn_forever("local_api", serve);
    Ok(own)
}

fn open_socket(path: &Path) -> anyhow::Result<UnixListener> {
    if let Some(dir) = path.parent().filter(|dir| !dir.exists()) {
        make_socket_directory(dir).with_context(|| format!("create {}", dir.display()))?;
    }
    if std::os::unix::net::UnixStream::connect(path).is_ok() {
        anyhow::bail!("another daemon is listening on {}", path.display());
    }
    let _ = std::fs::remove_file(path);
    listen_locally(path).with_context(|| format!("listen on {}", path.display()))
}

/// Creates a directory that only this user and the operators' group can access.
fn make_socket_directory(dir: &Path) -> std::io::Result<()> {
    std::fs::DirBuilder::new()
        .recursive(true)
        .mode(0o750)
        .create(dir)?;
    match jaco_adapters::system::group(OPERATORS) {
        Some(group) => std::os::unix::fs::chown(dir, None, Some(group)),
        None => Ok(()),
    }
}

/// Binds a socket that only this user and the operators' group can access, with no window in which
/// others could connect.
fn listen_locally(path: &Path) -> std::io::Result<UnixListener> {
    let listener = jaco_adapters::system::with_umask(0o117, || UnixListener::bind(path))?;
    if let Some(group) = jaco_adapters::system::group(OPERATORS) {
        std::os::unix::fs::chown(path, None, Some(group))?;
    }
    Ok(listener)
}

/// The remote API, the member API and the metrics of a member.
pub(super) struct MemberListeners {
    pub(super) config: Arc<Config>,
    pub(super) raft: Arc<RaftConsensus>,
    pub(super) tls: MemberTls,
    pub(super) metrics: Arc<Metrics>,
    pub(super) tunnels: Arc<OpenTunnels>,
}

#[async_trait]
impl MemberServer for MemberListeners {
    async fn initialize(&self, node: &NodeName, address: &str) -> Result<(), ConsensusError> {
        self.raft.initialize(node, address).await
    }

    async fn serve(&self, supervisor: &Arc<Supervisor>, apis: MemberApis) -> anyhow::Result<()> {
        let api = listen(apis.api_address).await?;
        let members = listen(apis.cluster_address).await?;

        let consensus = Arc::clone(&self.raft);
        let is_member: incoming::IsMember = Arc::new(move |address| {
            let state = consensus.snapshot();
            let address = address.to_canonical().to_string();
            state.nodes.values().any(|node| node.host() == address)
        });

        let api_tls = Arc::clone(&self.tls.api);
        let serve = Server::builder()
            .max_concurrent_streams(MAX_STREAMS)
            .timeout(REQUEST_TIMEOUT)
            .http2_keepalive_interval(Some(KEEPALIVE))
            .http2_keepalive_timeout(Some(KEEPALIVE))
            .layer(Gated(ApiGate::new(
                Arc::clone(&apis.control_plane),
                Authentication::Remote,
            )))
            .layer(Traced)
            .add_routes(server::routes(apis.control_plane))
            .serve_with_incoming(incoming::tls(
                api,
                api_tls,
                Arc::clone(&is_member),
                connection_limits().api,
            ));
        supervisor.spawn_forever("remote_api", serve);

        let peers = self.raft.peers();
        let tunnels = self
            .tunnels
            .join(move |address| peers.bulk_channel(address).ok());
        let serve = Server::builder()
            .http2_max_pending_accept_reset_streams(Some(MAX_PENDING_RESETS))
            .layer(Gated(self.raft.gate()))
            .add_service(self.raft.service())
            .add_service(tunnels)
            .add_service(volumes::service(&*apis.node))
            .add_service(node::disks(Arc::clone(&apis.node)))
            .add_service(node::processes(Arc::clone(&apis.node)))
            .add_service(node::service(apis.node, apis.storage))
            .serve_with_incoming(incoming::tls(
                members,
                Arc::clone(&self.tls.members),
                is_member,
                MAX_MEMBER_CONNECTIONS,
            ));
        supervisor.spawn_forever("member_api", serve);

        serve_metrics(supervisor, &self.config, &self.raft, &self.metrics);
        Ok(())
    }
}
