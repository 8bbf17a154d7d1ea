//! Degraded mode for a member whose disk is not writable. Every call is rejected with the reason,
//! the ingress and DNS serve the last saved state, and no new containers start. The member recovers
//! automatically once there is space.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use jaco_core::access::Author;
use jaco_core::cluster::{Applied, ClusterState, Command};
use jaco_core::id::{MemberId, NodeName};
use jaco_core::ports::BlobStore;
use jaco_core::ports::consensus::ConsensusStatus;
use jaco_core::ports::{Clock, Consensus, ConsensusError};

use super::config::Config;
use super::identity::{Identity, StateKeys};
use super::services::blobs;
use super::supervisor::Supervisor;
use super::{drive, wiring};

/// Interval between checks of a full disk.
const DISK_CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Starts serving from the last saved state, if it can be read.
pub(super) async fn begin(
    supervisor: &Arc<Supervisor>,
    config: &Arc<Config>,
    identity: &Identity,
    state_keys: &StateKeys,
) {
    tracing::error!(
        subsystem = "cluster",
        "data directory is not writable; staying out of the cluster until it is"
    );
    let state = match wiring::open_stopped_member(config, state_keys).await {
        Ok(stopped) => stopped.state().clone(),
        Err(error) => {
            tracing::error!(subsystem = "cluster", %error, "failed to read the saved state");
            return;
        }
    };
    let store: Option<Arc<dyn BlobStore>> = match wiring::blob_store(config, state_keys) {
        Ok(store) => Some(Arc::new(store)),
        Err(error) => {
            tracing::warn!(subsystem = "cluster", %error, "failed to open the blob store");
            None
        }
    };
    // Unreferenced blobs may be what filled the disk.
    if let Some(store) = &store
        && let Err(error) = blobs::prune(&**store, &state, wiring::SystemClock.now()).await
    {
        tracing::warn!(subsystem = "cluster", %error, "failed to delete unreferenced blobs");
    }
    let last = Arc::new(LastState(Arc::new(state)));
    let link = wiring::from_last_state(identity, state_keys, last);
    match link.and_then(|link| wiring::node_components(config, identity, &link)) {
        Ok(node) => drive::start_front_ends(supervisor, &node, store),
        Err(error) => {
            let error = format!("{error:#}");
            tracing::error!(subsystem = "ingress", error, "failed to start the ingress");
        }
    }
}

/// Waits until the data directory is writable again.
pub(super) async fn wait_for_disk_space(config: &Config) {
    while wiring::check_disk(config).is_err() {
        tokio::time::sleep(DISK_CHECK_INTERVAL).await;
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
