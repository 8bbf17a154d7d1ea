//! A member's persistent storage: the raft log, keys and blobs.

use std::sync::{Arc, OnceLock};

use anyhow::Context;
use jaco_adapters::api::node::RemoteNode;
use jaco_adapters::contents::ContentStore;
use jaco_adapters::metrics::Metrics;
use jaco_adapters::raft::{self, Peers, RaftConsensus, StoppedMember};
use jaco_adapters::system::{DataDirectory, SystemClock, SystemIds};
use jaco_adapters::transport::pki;
use jaco_adapters::transport::tls::{self, MemberTls};
use jaco_core::id::{ClusterId, NodeName};
use jaco_core::ports::node_api::Dial;
use jaco_core::ports::{
    BlobStore, Clock, Consensus, ConsensusError, DataDisk, MemberLog, NodeApi, NodeError,
    NodeStorage, Sealer,
};

use super::backup::TarBackups;
use super::host::sealer;
use crate::daemon::config::Config;
use crate::daemon::identity::{self, Identity, StateKeys};
use crate::daemon::member::LocalMember;
use crate::daemon::services::backups::BackupService;
use crate::daemon::services::blobs::BlobService;
use crate::daemon::services::keys::{KeyService, StoredKeys};
use crate::daemon::services::uploads::Uploads;

/// The parts of a member that write to its data directory.
pub(in crate::daemon) struct MemberStorage {
    pub(in crate::daemon) link: ClusterLink,
    pub(in crate::daemon) keys: Arc<KeyService>,
    pub(in crate::daemon) blobs: Arc<BlobService>,
    pub(in crate::daemon) uploads: Uploads,
    pub(in crate::daemon) backups: Arc<BackupService>,
    pub(super) raft: Arc<RaftConsensus>,
    pub(super) tls: MemberTls,
}

impl MemberStorage {
    pub(in crate::daemon) fn log(&self) -> Arc<dyn MemberLog> {
        Arc::clone(&self.raft) as _
    }

    /// Starts a raft group with this node as its only member.
    pub(in crate::daemon) async fn initialize(&self, address: &str) -> Result<(), ConsensusError> {
        self.raft.initialize(&self.link.member.name, address).await
    }
}

/// Opens this member's raft log and other storage.
pub(in crate::daemon) async fn open(
    config: &Arc<Config>,
    identity: &Identity,
    state_keys: &StateKeys,
) -> anyhow::Result<MemberStorage> {
    // TLS checks membership against the state, but opening the state needs TLS, so link them later.
    let opened: Arc<OnceLock<Arc<RaftConsensus>>> = Arc::default();
    let state = Arc::clone(&opened);
    let refuses = move |key: &str, serial: &str| {
        let state = state.get().map(|consensus| consensus.snapshot());
        let state = state.filter(|state| state.cluster.is_some());
        state.is_some_and(|state| state.refuses(key, serial))
    };
    let refused: tls::Refused = Arc::new(refuses);
    let tls = MemberTls::new(&identity.ca_cert, &tls_identity(identity), refused)?;
    let sealer = Arc::new(sealer(state_keys));
    let dir = config.data_dir.join(identity::LOG_DIR);
    let clock: Arc<dyn Clock> = Arc::new(SystemClock);
    let metrics = Arc::new(Metrics::new());
    let meter = Arc::clone(&metrics) as _;
    let (member, sealing) = (identity.member, Arc::clone(&sealer) as _);
    let client = Arc::clone(&tls.client);
    let consensus = raft::open(&dir, member, sealing, clock, meter, client).await?;
    let consensus = Arc::new(consensus);
    let _ = opened.set(Arc::clone(&consensus));
    let store = |directory: &str| {
        let directory = config.data_dir.join(directory);
        ContentStore::open(&directory, Arc::clone(&sealer) as _)
            .with_context(|| format!("open {}", directory.display()))
    };
    let link = ClusterLink::new(
        identity,
        Arc::clone(&consensus) as _,
        consensus.peers(),
        Arc::clone(&sealer) as _,
        metrics,
    );
    let peers = consensus.peers();
    let dial: Dial<dyn NodeStorage> = Arc::new(move |address| Ok(remote_node(&peers, address)?));
    let disk: Arc<dyn DataDisk> = Arc::new(DataDirectory(config.data_dir.clone()));
    let parts = Arc::new(store(identity::UPLOADS_DIR)?.volatile());
    let uploads = Uploads::new(Arc::clone(&disk), Arc::new(SystemClock), parts);
    let container_logs = Arc::new(store(identity::CONTAINER_LOGS_DIR)?.volatile());
    let store: Arc<dyn BlobStore> = Arc::new(store(identity::CONTENTS_DIR)?);
    let blobs = Arc::new(BlobService::new(
        link.member.clone(),
        Arc::clone(&store),
        Arc::clone(&disk),
        Arc::clone(&dial),
    ));
    let keys = Arc::new(KeyService {
        config: Arc::clone(config),
        member: link.member.clone(),
        sealer: Arc::clone(&sealer) as _,
        pki: Arc::new(tls.clone()),
        ids: Arc::new(SystemIds),
        dial,
        log: Arc::clone(&consensus) as _,
        blobs: Arc::clone(&store),
        container_logs,
        uploads: uploads.clone(),
        stored: StoredKeys::new(identity.clone(), state_keys.clone()).into(),
    });
    let backups = Arc::new(BackupService {
        member: link.member.clone(),
        blobs: Arc::clone(&blobs),
        disk,
        media: Arc::new(TarBackups {
            config: Arc::clone(config),
            sealer,
            blobs: store,
        }),
    });
    Ok(MemberStorage {
        link,
        keys,
        blobs,
        uploads,
        backups,
        raft: consensus,
        tls,
    })
}

fn remote_node(peers: &Peers, address: &str) -> Result<Arc<RemoteNode>, NodeError> {
    let node = (peers.channel(address))
        .and_then(|channel| Ok(RemoteNode::new(channel, peers.bulk_channel(address)?)));
    node.map(Arc::new)
        .map_err(|error| NodeError::Failed(error.to_string()))
}

fn tls_identity(identity: &Identity) -> pki::TlsIdentity {
    pki::TlsIdentity {
        chain: identity.chain.clone(),
        key: identity.key.to_string(),
    }
}

/// Opens the blobs of a member whose log is not open.
pub(in crate::daemon) fn blob_store(
    config: &Config,
    state_keys: &StateKeys,
) -> std::io::Result<impl BlobStore + use<>> {
    let directory = config.data_dir.join(identity::CONTENTS_DIR);
    ContentStore::open(&directory, Arc::new(sealer(state_keys)))
}

/// Opens the log and state of a member whose daemon is not running.
pub(in crate::daemon) async fn open_stopped_member(
    config: &Config,
    state_keys: &StateKeys,
) -> Result<StoppedMember, raft::OpenError> {
    let sealer = Arc::new(sealer(state_keys));
    StoppedMember::open(&config.data_dir.join(identity::LOG_DIR), sealer).await
}

/// The parts of a member that exist even while its disk is full.
pub(in crate::daemon) struct ClusterLink {
    pub(in crate::daemon) member: LocalMember,
    pub(in crate::daemon) dial: Dial<dyn NodeApi>,
    pub(in crate::daemon) sealer: Arc<dyn Sealer>,
    pub(super) metrics: Arc<Metrics>,
}

impl ClusterLink {
    fn new(
        identity: &Identity,
        consensus: Arc<dyn Consensus>,
        peers: Peers,
        sealer: Arc<dyn Sealer>,
        metrics: Arc<Metrics>,
    ) -> Self {
        Self {
            member: LocalMember {
                name: NodeName::new(&identity.hostname),
                cluster: ClusterId::new(&identity.cluster_id),
                consensus,
                clock: Arc::new(SystemClock),
            },
            dial: Arc::new(move |address| Ok(remote_node(&peers, address)?)),
            sealer,
            metrics,
        }
    }
}

/// Creates the link for a member that has only its last saved state.
pub(in crate::daemon) fn from_last_state(
    identity: &Identity,
    state_keys: &StateKeys,
    consensus: Arc<dyn Consensus>,
) -> anyhow::Result<ClusterLink> {
    let refuses_none: tls::Refused = Arc::new(|_, _| false);
    let client = tls::member_client(&identity.ca_cert, &tls_identity(identity), refuses_none)?;
    Ok(ClusterLink::new(
        identity,
        consensus,
        Peers::new(Arc::new(client.into())),
        Arc::new(sealer(state_keys)),
        Arc::new(Metrics::new()),
    ))
}
