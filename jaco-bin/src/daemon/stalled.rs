//! A member whose disk takes nothing (spec 04, Failure): every call is refused with the reason,
//! visitors and containers are served from the state that it remembers, nothing new runs. It comes
//! back by itself once there is room.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use jaco_core::access::Author;
use jaco_core::cluster::{Applied, ClusterState, Command};
use jaco_core::id::{MemberId, NodeName};
use jaco_core::ports::consensus::ConsensusStatus;
use jaco_core::ports::{Clock, Consensus, ConsensusError};

use super::config::Config;
use super::identity::{Identity, StateKeys};
use super::services::blobs;
use super::supervisor::Supervisor;
use super::{drive, wiring};

/// How often a full disk is checked.
const DISK_CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Serves what this member served, as far as it can read it.
pub(super) async fn begin(
    supervisor: &Arc<Supervisor>,
    config: &Arc<Config>,
    identity: &Identity,
    state_keys: &StateKeys,
) {
    tracing::error!(
        subsystem = "cluster",
        "cannot write to the data directory: this node stays out of the cluster until it can"
    );
    let state = match wiring::survivor(config, state_keys).await {
        Ok(survivor) => survivor.state().clone(),
        Err(error) => {
            tracing::error!(subsystem = "cluster", %error, "the state cannot be read either");
            return;
        }
    };
    // They may be what has filled it.
    let pruned = async {
        blobs::prune(
            &wiring::blob_store(config, state_keys)?,
            &state,
            wiring::SystemClock.now(),
        )
        .await
    };
    if let Err(error) = pruned.await {
        tracing::warn!(subsystem = "cluster", %error, "delete contents that nothing names");
    }
    let last = Arc::new(LastState(Arc::new(state)));
    let link = wiring::from_last_state(identity, state_keys, last);
    match link.and_then(|link| wiring::node_components(config, identity, &link)) {
        Ok(node) => drive::start_front_ends(supervisor, &node),
        Err(error) => {
            let error = format!("{error:#}");
            tracing::error!(subsystem = "ingress", error, "visitors cannot be served");
        }
    }
}

/// Returns once the disk takes what a member writes.
pub(super) async fn until_room(config: &Config) {
    while wiring::check_disk(config).is_err() {
        tokio::time::sleep(DISK_CHECK_INTERVAL).await;
    }
    tracing::info!(
        subsystem = "cluster",
        "the data directory can be written again"
    );
}

/// The last state that this member has, which does not change.
struct LastState(Arc<ClusterState>);

#[async_trait]
impl Consensus for LastState {
    async fn write(&self, _: &Author, _: Command) -> Result<Applied, ConsensusError> {
        Err(ConsensusError::QuorumLost)
    }

    async fn write_leading(&self, _: &Author, _: Command) -> Result<Applied, ConsensusError> {
        Err(ConsensusError::NoLeader)
    }

    /// There is nothing newer that this member could learn.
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
