//! Replicates the cluster state with openraft, using redb for storage and mutual TLS between
//! members. See `docs/concepts/cluster.md`.

mod batches;
mod compaction;
mod consensus;
mod disk;
mod election;
mod gate;
mod lineage;
mod log_store;
mod network;
mod probe;
mod recover;
mod server;
mod state_machine;
mod term;
mod types;
mod upgrade;
mod vouching;

use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use async_trait::async_trait;
use jaco_core::access::Author;
use jaco_core::cluster::queries::failure_detection::LEADER_LEASE;
use jaco_core::cluster::{Applied, ClusterState, Command};
use jaco_core::id::MemberId;
use jaco_core::members::fork::{ClusterFork, WITNESS_TIMEOUT};
use jaco_core::ports::{Clock, Consensus, ConsensusError, MemberLog, Meter, Sealer};
use openraft::async_runtime::WatchReceiver;
use openraft::errors::Fatal;
use openraft::storage::RaftLogStorage;
use openraft::{Config, SnapshotPolicy};
use redb::{Database, DatabaseError};
use rustls::ClientConfig;
use tokio::sync::{mpsc, watch};

pub use consensus::RaftConsensus;
pub use disk::OpenError;
pub use gate::MemberGate;
pub use log_store::LogStore;
pub use network::Peers;
pub use recover::{StoppedMember, Voter, seed};
pub use server::Handler;
pub use state_machine::StateMachine;
pub use types::{RaftPeer, RaftRecord, Types};

use crate::transport::proto::internal::raft_server::RaftServer;
use consensus::RaftShared;
use disk::{LOG_FILE, RaftStorage};
use lineage::{ForkMarker, GroupRole};
use log_store::open_database;

const HEARTBEAT: Duration = Duration::from_millis(100);
/// Time for which the leader waits for the answer to a heartbeat. openraft requires it to be less
/// than [`ELECTION_MIN`].
const HEARTBEAT_TIMEOUT: Duration = Duration::from_millis(290);
const ELECTION_MIN: Duration = Duration::from_millis(300);
/// openraft also uses this as the lease, which precedes the election timeout.
const ELECTION_MAX: Duration = LEADER_LEASE;
/// Number of entries between snapshots, and number of entries kept in the log for slow followers.
const SNAPSHOT_EVERY: u64 = 5_000;
const KEPT_ENTRIES: u64 = 1_000;
/// Maximum time to wait for the lock of the log.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(5);

/// Opens this member's log and state, and starts participating in consensus.
///
/// # Errors
///
/// Fails if the log or snapshot is corrupt or cannot be decrypted with the state key.
pub async fn open(
    dir: &Path,
    member: MemberId,
    sealer: Arc<dyn Sealer>,
    clock: Arc<dyn Clock>,
    meter: Arc<dyn Meter>,
    tls: Arc<ArcSwap<ClientConfig>>,
) -> Result<RaftConsensus, OpenError> {
    let log = |error: String| OpenError::Log {
        dir: dir.display().to_string(),
        reason: error,
    };
    std::fs::create_dir_all(dir).map_err(|error| log(error.to_string()))?;
    let db = open_when_released(&dir.join(LOG_FILE)).await;
    let db = db.map_err(|error| log(error.to_string()))?;
    let mut store =
        LogStore::new(db, Arc::clone(&sealer)).map_err(|error| log(error.to_string()))?;
    let stored = store.get_log_state().await;
    let last_entry = stored.map_err(|error| log(error.to_string()))?.last_log_id;
    let machine = StateMachine::open(dir, sealer).map_err(|error| log(error.to_string()))?;
    let mut machine = machine.metered(Arc::clone(&meter));
    machine.replay_until(
        store
            .read_committed()
            .await
            .map_err(|error| log(error.to_string()))?,
    );
    let state = machine.subscribe();
    let progress = machine.progress();
    let (queue, writes) = mpsc::unbounded_channel();
    let disk = RaftStorage {
        log: store.clone(),
        file: dir.join(LOG_FILE),
        snapshots: machine.disk(),
    };

    let fork = ForkMarker::open(dir).map_err(|error| log(error.to_string()))?;
    let role = lineage::prepare_start(&mut store, &mut machine, member, clock.now()).await;
    let role = role.map_err(|error| log(error.to_string()))?;

    let peers = Peers::new(tls).with_addresses_from(state.clone());
    let config = Arc::new(
        config(role, fork.get().is_some()).map_err(|error| OpenError::Start(error.to_string()))?,
    );
    let raft = openraft::Raft::new(member, config, peers.clone(), store, machine)
        .await
        .map_err(|error| OpenError::Start(error.to_string()))?;
    let shared = Arc::new(RaftShared {
        me: member,
        raft,
        clock,
        meter,
        peers,
        state,
        leader_seen: parking_lot::Mutex::new(Instant::now()),
        progress,
        queue,
        term: parking_lot::Mutex::new(term::ObservedTerm::new()),
        last_index_at_start: last_entry.map_or(0, |id| id.index()),
        log: disk.log.clone(),
        fork,
        witnesses_due: (role == GroupRole::OnlyVoter).then(|| Instant::now() + WITNESS_TIMEOUT),
    });

    if role == GroupRole::OnlyVoter && shared.fork.get().is_none() {
        let _ = shared.raft.trigger().elect(false).await;
    }
    tokio::spawn(Arc::clone(&shared).follow_leader());
    tokio::spawn(batches::run(Arc::downgrade(&shared), writes));
    tokio::spawn(upgrade::run(Arc::clone(&shared)));
    tokio::spawn(sync_commit_index(
        Arc::downgrade(&shared),
        shared.state.clone(),
    ));
    tokio::spawn(compaction::run(
        Arc::downgrade(&shared),
        disk.snapshots.clone(),
        shared.state.clone(),
    ));
    tokio::spawn(send_heartbeats(Arc::clone(&shared)));
    tokio::spawn(election::watch_leader(Arc::clone(&shared)));
    Ok(RaftConsensus { shared, disk })
}

/// Opens the log's file, which the tasks of a stopped member of this process may still hold.
async fn open_when_released(file: &Path) -> Result<Database, DatabaseError> {
    let started_at = Instant::now();

    loop {
        match open_database(file) {
            Err(DatabaseError::DatabaseAlreadyOpen) if started_at.elapsed() < RELEASE_TIMEOUT => {}
            opened => return opened,
        }
        tokio::time::sleep(HEARTBEAT).await;
    }
}

/// Syncs the commit index after the last of a series of entries. A node that starts alone has no
/// leader to learn it from, and would forget the last command.
async fn sync_commit_index(
    shared: Weak<RaftShared>,
    mut states: watch::Receiver<Arc<ClusterState>>,
) {
    while states.changed().await.is_ok() {
        tokio::time::sleep(HEARTBEAT).await;

        if matches!(states.has_changed(), Ok(false))
            && let Some(shared) = shared.upgrade()
            && let Err(error) = shared.log.sync().await
        {
            tracing::warn!(subsystem = "raft", %error, "failed to sync the commit index");
        }
    }
}

/// Sends the leader's heartbeats until raft stops or forks.
///
/// openraft has one setting for their interval and their timeout. With its own timer, a member
/// whose round trip is longer than the interval would never be heard.
async fn send_heartbeats(shared: Arc<RaftShared>) {
    while !shared.is_forked() && shared.elected_after(0).await {
        tokio::time::sleep(HEARTBEAT).await;

        if shared.raft.trigger().heartbeat().await.is_err() {
            return;
        }
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).expect("raft timeouts fit in a u64")
}

fn config(role: GroupRole, is_forked: bool) -> Result<Config, openraft::ConfigError> {
    Config {
        cluster_name: "jaco".to_owned(),
        heartbeat_interval: millis(HEARTBEAT_TIMEOUT),
        enable_heartbeat: false,
        election_timeout_min: millis(ELECTION_MIN),
        election_timeout_max: millis(ELECTION_MAX),
        enable_pre_vote: Some(true),
        enable_elect: !is_forked,
        // A follower from an old disk gets its entries again, and a leader must win a new election.
        allow_log_reversion: Some(true),
        enable_leader_restore: Some(role == GroupRole::OnlyMember),
        snapshot_policy: SnapshotPolicy::LogsSinceLast(SNAPSHOT_EVERY),
        max_in_snapshot_log_to_keep: KEPT_ENTRIES,
        ..Config::default()
    }
    .validate()
}

impl RaftConsensus {
    /// Returns the gRPC service for consensus messages from other members.
    pub fn service(&self) -> RaftServer<Handler> {
        server::service(Arc::clone(&self.shared))
    }

    /// Returns the gate that every call from another member must pass.
    pub fn gate(&self) -> MemberGate {
        MemberGate {
            shared: Arc::clone(&self.shared),
            newer: Arc::default(),
            inquiring: Arc::default(),
        }
    }

    /// Returns a handle to the latest state, which does not keep the log open.
    pub fn states(&self) -> watch::Receiver<Arc<ClusterState>> {
        self.shared.state.clone()
    }

    /// Returns the channels to the other members, for calls other than consensus.
    pub fn peers(&self) -> Peers {
        self.shared.peers.clone()
    }
}

#[async_trait]
impl MemberLog for RaftConsensus {
    async fn ended(&self) -> String {
        let mut metrics = self.shared.raft.metrics();
        loop {
            let state = metrics.borrow_watched().running_state.clone();
            match state {
                Err(Fatal::Stopped) => std::future::pending().await,
                Err(fatal) => return fatal.to_string(),
                Ok(()) => {}
            }
            if metrics.changed().await.is_err() {
                return "raft stopped without reporting an error".to_owned();
            }
        }
    }

    async fn reseal(&self) -> std::io::Result<()> {
        let disk = self.disk.clone();
        let work = move || {
            disk.snapshots.reseal()?;
            disk.log.reseal(&disk.file)
        };
        let done = tokio::task::spawn_blocking(work).await;
        done.map_err(std::io::Error::other)?
    }

    fn hears_leader(&self) -> bool {
        self.shared.hears_leader()
    }

    async fn is_revoked_by(&self, address: &str) -> bool {
        self.shared.peers.is_revoked_by(address).await
    }

    fn record_fork(&self, fork: ClusterFork) {
        self.shared.record_fork(&fork);
    }

    async fn write_unheard(
        &self,
        author: &Author,
        command: Command,
    ) -> Result<Applied, ConsensusError> {
        if self.status().leader.is_some() {
            return self.write(author, command).await;
        }
        self.shared.offer_write(author, &command).await
    }
}
