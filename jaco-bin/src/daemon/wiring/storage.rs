//! A member's persistent storage: the raft log, keys and blobs.

use std::io;
use std::sync::{Arc, OnceLock};

use anyhow::Context;
use async_trait::async_trait;
use jaco_adapters::api::client::{CallError, Client};
use jaco_adapters::api::exposed::OpenTunnels;
use jaco_adapters::blobs::ContentStore;
use jaco_adapters::metrics::Metrics;
use jaco_adapters::raft::{self, Peers, StoppedMember};
use jaco_adapters::system::SystemClock;
use jaco_adapters::transport::pki;
use jaco_adapters::transport::tls::{self, MemberTls};
use jaco_core::access::Author;
use jaco_core::cluster::node_findings::NodeFinding;
use jaco_core::cluster::{ClusterState, Command};
use jaco_core::error::{Error, ErrorCode};
use jaco_core::id::NodeName;
use jaco_core::ports::control_plane::{Admission, AdmissionRequest};
use jaco_core::ports::{BlobStore, Keyring, Sealer};
use jaco_daemon::config::Config;
use jaco_daemon::identity::{self, Identity};
use jaco_daemon::ports::{BlobStores, MemberAdapters, NodeAdapters, StoragePorts};
use tokio::sync::watch;

use super::backup::TarBackups;
use super::listeners::MemberListeners;
use super::node::{DockerNode, remote_node};

/// A raft log and blobs in the data directory.
pub(super) struct RaftAdapters {
    pub(super) config: Arc<Config>,
    pub(super) tunnels: Arc<OpenTunnels>,
}

#[async_trait]
impl MemberAdapters for RaftAdapters {
    async fn present_join_token(
        &self,
        peer: &str,
        ca_hash: &str,
        request: AdmissionRequest,
    ) -> Result<Admission, Error> {
        let client = Client::joining(peer, ca_hash)?;
        client
            .present_join_token(request)
            .await
            .map_err(|error| match error {
                CallError::Refused(error) => error,
                unreachable => Error::new(ErrorCode::ValidationFailed, unreachable.to_string())
                    .with("field", "peer"),
            })
    }

    async fn open(
        &self,
        identity: &Identity,
        keyring: Arc<dyn Keyring>,
    ) -> anyhow::Result<StoragePorts> {
        let config = &self.config;
        let server = open_log(config, &self.tunnels, identity, Arc::clone(&keyring) as _).await?;

        let store = |name: &str| {
            let directory = config.data_dir.join(name);
            ContentStore::open(&directory, Arc::clone(&keyring) as _)
                .with_context(|| format!("open {}", directory.display()))
        };
        let blobs = BlobStores::new(
            Arc::new(store(identity::CONTENTS_DIR)?),
            Arc::new(store(identity::UPLOADS_DIR)?.volatile()),
            Arc::new(store(identity::CONTAINER_LOGS_DIR)?.volatile()),
        );

        let backups = TarBackups {
            sealer: Arc::clone(&keyring) as _,
            blobs: Arc::clone(&blobs.files),
        };

        let peers = server.raft.peers();
        let node = DockerNode {
            config: Arc::clone(config),
            keyring,
            peers: peers.clone(),
            metrics: Arc::clone(&server.metrics),
        };

        Ok(StoragePorts::new(
            Arc::clone(&server.raft) as _,
            Arc::new(server.tls.clone()),
            blobs,
            Arc::new(backups),
            Arc::new(move |address| Ok(remote_node(&peers, address)?)),
            Arc::new(server),
            Arc::new(node),
        ))
    }

    async fn saved_state(&self, keyring: Arc<dyn Keyring>) -> anyhow::Result<ClusterState> {
        let stopped = open_stopped_member(&self.config, keyring).await?;
        Ok(stopped.state().clone())
    }

    fn saved_blobs(&self, keyring: Arc<dyn Keyring>) -> io::Result<Arc<dyn BlobStore>> {
        let directory = self.config.data_dir.join(identity::CONTENTS_DIR);
        Ok(Arc::new(ContentStore::open(&directory, keyring)?))
    }

    fn without_log(
        &self,
        identity: &Identity,
        keyring: Arc<dyn Keyring>,
    ) -> anyhow::Result<Arc<dyn NodeAdapters>> {
        Ok(Arc::new(DockerNode {
            config: Arc::clone(&self.config),
            keyring,
            peers: peers_without_log(identity)?,
            metrics: Arc::new(Metrics::new()),
        }))
    }

    async fn report_without_log(
        &self,
        identity: &Identity,
        state: &ClusterState,
        finding: NodeFinding,
    ) -> bool {
        let Ok(peers) = peers_without_log(identity) else {
            return false;
        };

        let name = NodeName::new(&identity.hostname);
        let author = Author::Member(name.clone());
        let command = Command::ReportOfNode(name, finding);
        let written = peers.write_without_log(state, identity.member, &author, &command);
        written.await.is_ok()
    }
}

fn peers_without_log(identity: &Identity) -> anyhow::Result<Peers> {
    let refuses_none: tls::Refused = Arc::new(|_, _| false);
    let client = tls::member_client(&identity.ca_cert, &tls_identity(identity), refuses_none)?;
    Ok(Peers::new(Arc::new(client.into())))
}

async fn open_log(
    config: &Arc<Config>,
    tunnels: &Arc<OpenTunnels>,
    identity: &Identity,
    sealer: Arc<dyn Sealer>,
) -> anyhow::Result<MemberListeners> {
    // TLS checks membership against the state, but opening the state needs TLS, so link them later.
    let opened: Arc<OnceLock<watch::Receiver<Arc<ClusterState>>>> = Arc::default();
    let log = Arc::clone(&opened);
    let refused: tls::Refused = Arc::new(move |key: &str, serial: &str| {
        log.get()
            .map(|states| states.borrow())
            .is_some_and(|state| state.cluster.is_some() && state.refuses(key, serial))
    });
    let tls = MemberTls::new(&identity.ca_cert, &tls_identity(identity), refused)?;

    let metrics = Arc::new(Metrics::new());
    let raft = raft::open(
        &config.data_dir.join(identity::LOG_DIR),
        identity.member,
        sealer,
        Arc::new(SystemClock),
        Arc::clone(&metrics) as _,
        Arc::clone(&tls.client),
    )
    .await
    .map(Arc::new)
    .map_err(|error| anyhow::anyhow!("{error}; see `jaco explain storage_failed`"))?;
    let _ = opened.set(raft.states());

    Ok(MemberListeners {
        config: Arc::clone(config),
        raft,
        tls,
        metrics,
        tunnels: Arc::clone(tunnels),
    })
}

fn tls_identity(identity: &Identity) -> pki::TlsIdentity {
    pki::TlsIdentity {
        chain: identity.chain.clone(),
        key: identity.key.to_string(),
    }
}

/// Opens the log and state of a member whose daemon is not running.
pub(in crate::daemon) async fn open_stopped_member(
    config: &Config,
    sealer: Arc<dyn Sealer>,
) -> Result<StoppedMember, raft::OpenError> {
    StoppedMember::open(&config.data_dir.join(identity::LOG_DIR), sealer).await
}
