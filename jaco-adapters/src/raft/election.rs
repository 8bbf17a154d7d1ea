//! Calls an election as soon as the lease of a leader that is gone has expired. openraft alone
//! would wait for its random timeout on top of the lease.

use std::sync::Arc;
use std::time::Duration;

use jaco_core::cluster::queries::failure_detection::{
    EARLY_ELECTIONS_UNTIL, LEADER_PROBE_TIMEOUT, PROBE_LEADER_AFTER, elect_after,
};
use openraft::async_runtime::WatchReceiver;
use tokio::time::sleep;

use super::consensus::RaftShared;
use super::probe::probe_member;

/// Delay before another attempt, because another voter's lease may not have expired yet.
const RETRY_AFTER: Duration = Duration::from_millis(75);

/// Watches the leader until raft stops.
pub(super) async fn watch_leader(shared: Arc<RaftShared>) {
    while shared.raft.metrics().borrow_watched().running_state.is_ok() && !shared.is_forked() {
        let silence = shared.leader_silent_for();
        let pause = if silence < PROBE_LEADER_AFTER {
            PROBE_LEADER_AFTER - silence
        } else if silence < EARLY_ELECTIONS_UNTIL {
            replace_leader(&shared).await;
            RETRY_AFTER
        } else {
            PROBE_LEADER_AFTER
        };
        sleep(pause).await;
    }
}

/// Probes a silent leader, and starts a pre-vote when it is this member's turn. Returns `None` if
/// it started none.
async fn replace_leader(shared: &RaftShared) -> Option<()> {
    let before = shared.metrics();
    let leader = before.current_leader.filter(|id| *id != shared.me)?;
    let group = &before.membership_config;
    let address = shared
        .peers
        .address_of(leader, group.membership().get_node(&leader)?);
    let probe = probe_member(&address, LEADER_PROBE_TIMEOUT).await;
    let due = elect_after(shared.me, leader, &group.voter_ids().collect(), probe)?;
    sleep(due.saturating_sub(shared.leader_silent_for())).await;
    if shared.metrics().vote != before.vote || shared.leader_silent_for() < due {
        return None;
    }
    tracing::debug!(
        subsystem = "raft",
        ?probe,
        "leader is gone; calling an election"
    );
    shared.raft.trigger().elect(true).await.ok()
}
