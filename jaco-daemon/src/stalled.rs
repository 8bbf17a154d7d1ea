//! Degraded mode for a member whose disk is not writable. Every call is rejected with the reason,
//! the ingress and DNS serve the last saved state, and no new containers start. The member reports
//! the reason to the leader, and recovers automatically once there is space.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use jaco_core::access::Author;
use jaco_core::cluster::node_findings::NodeFinding;
use jaco_core::cluster::{Applied, ClusterState, Command};
use jaco_core::id::{MemberId, NodeName};
use jaco_core::ports::consensus::ConsensusStatus;
use jaco_core::ports::{Consensus, ConsensusError, Keyring};

use crate::components::NodeComponents;
use crate::config::Config;
use crate::drive;
use crate::drive::floating::FloatingLoop;
use crate::identity::Identity;
use crate::ports::DaemonPorts;
use crate::services::blobs;
use crate::storage::ClusterLink;
use crate::supervisor::Supervisor;

/// Interval between checks of a full disk.
const DISK_CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Starts serving from the last saved state, and returns that state if it can be read.
pub(crate) async fn begin(
    supervisor: &Arc<Supervisor>,
    ports: &DaemonPorts,
    config: &Arc<Config>,
    identity: &Identity,
    keyring: Arc<dyn Keyring>,
) -> Option<Arc<ClusterState>> {
    tracing::error!(
        subsystem = "cluster",
        "data directory is not writable; staying out of the cluster until it is"
    );

    let state = match ports.member.saved_state(Arc::clone(&keyring)).await {
        Ok(state) => Arc::new(state),
        Err(error) => {
            tracing::error!(subsystem = "cluster", %error, "failed to read the saved state");
            return None;
        }
    };

    let store = match ports.member.saved_blobs(Arc::clone(&keyring)) {
        Ok(store) => Some(store),
        Err(error) => {
            tracing::warn!(subsystem = "cluster", %error, "failed to open the blob store");
            None
        }
    };

    // Unreferenced blobs may be what filled the disk.
    if let Some(store) = &store
        && let Err(error) = blobs::prune(&**store, &state, ports.clock.now()).await
    {
        tracing::warn!(subsystem = "cluster", %error, "failed to delete unreferenced blobs");
    }

    let last = Arc::new(LastState(Arc::clone(&state)));
    let link = ports
        .member
        .without_log(identity, Arc::clone(&keyring))
        .map(|adapters| ClusterLink::new(ports, identity, last, keyring, adapters));
    match link.and_then(|link| NodeComponents::new(ports, config, identity, &link, None)) {
        Ok(node) => {
            drive::start_front_ends(supervisor, &node, store, None);
            FloatingLoop::start(supervisor, &node.member, &node.signals, &ports.floating);
        }
        Err(error) => {
            let error = format!("{error:#}");
            tracing::error!(subsystem = "ingress", error, "failed to start the ingress");
        }
    }
    Some(state)
}

/// Reports the full disk to the members of `state`, and waits until it is writable again.
pub(crate) async fn wait_for_disk_space(
    ports: DaemonPorts,
    identity: Identity,
    state: Option<Arc<ClusterState>>,
) {
    let report = async {
        while let Some(state) = &state
            && !ports
                .member
                .report_without_log(&identity, state, NodeFinding::DiskFull)
                .await
        {
            tokio::time::sleep(DISK_CHECK_INTERVAL).await;
        }
        std::future::pending::<()>().await;
    };
    let wait = async {
        while ports.host.check_disk().is_err() {
            tokio::time::sleep(DISK_CHECK_INTERVAL).await;
        }
    };
    tokio::select! {
        biased;
        () = wait => {}
        () = report => {}
    }

    tracing::info!(
        subsystem = "cluster",
        "data directory is writable again; restarting"
    );
}

/// A read-only stand-in for consensus that always returns the last saved state.
struct LastState(Arc<ClusterState>);

#[async_trait]
impl Consensus for LastState {
    async fn write(&self, _: &Author, _: Command) -> Result<Applied, ConsensusError> {
        Err(ConsensusError::QuorumLost)
    }

    async fn write_leading(&self, _: &Author, _: Command) -> Result<Applied, ConsensusError> {
        Err(ConsensusError::NoLeader)
    }

    /// Succeeds immediately, because this member cannot receive a newer state.
    async fn catch_up(&self) -> Result<(), ConsensusError> {
        Ok(())
    }

    fn snapshot(&self) -> Arc<ClusterState> {
        Arc::clone(&self.0)
    }

    async fn applied_after(&self, _: u64) {
        std::future::pending::<()>().await;
    }

    async fn elected_after(&self, _: u64) {
        std::future::pending::<()>().await;
    }

    fn status(&self) -> ConsensusStatus {
        ConsensusStatus::default()
    }

    async fn add_learner(&self, _: MemberId, _: NodeName, _: String) -> Result<(), ConsensusError> {
        Err(ConsensusError::NoLeader)
    }

    async fn change_members(
        &self,
        _: BTreeSet<MemberId>,
        _: BTreeSet<MemberId>,
    ) -> Result<(), ConsensusError> {
        Err(ConsensusError::NoLeader)
    }

    async fn shutdown(&self) {}
}
