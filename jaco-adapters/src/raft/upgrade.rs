//! The leader's part while the log has an earlier format. `jaco-upgrade` explains the steps.

use std::sync::Arc;
use std::time::Duration;

use jaco_core::cluster::Applied;
use jaco_core::id::NodeName;
use jaco_upgrade::{RecordEffect, bridge};
use openraft::async_runtime::WatchReceiver;
use serde_json::value::RawValue;

use super::batches::append_all;
use super::consensus::{LeaderRefusal, RaftShared};
use super::types::RaftRecord;

const CHECK_INTERVAL: Duration = Duration::from_millis(500);

impl RaftShared {
    /// Commits a command in the earlier format. The sender of any other retries with the next
    /// leader.
    pub(super) async fn lead_former_write(
        &self,
        request: &[u8],
        sender: Option<&NodeName>,
    ) -> Result<Applied, LeaderRefusal> {
        let record = bridge::record(request, sender, self.clock.now())
            .and_then(|json| RawValue::from_string(json).ok())
            .ok_or(LeaderRefusal::NotLeader)?;

        match self.append(RaftRecord(record)).await? {
            RecordEffect::Command(applied) => Ok(applied),
            RecordEffect::Rows(_) => Err(LeaderRefusal::NotLeader),
        }
    }
}

/// Leads an upgrade to its end, and then takes a snapshot, which the previous version refuses.
pub(super) async fn run(shared: Arc<RaftShared>) {
    // An empty log has no format yet.
    let mut states = shared.state.clone();
    let is_started = states
        .wait_for(|state| state.cluster.is_some())
        .await
        .is_ok();
    if !is_started || !shared.awaits_upgrade() {
        return;
    }

    while shared.awaits_upgrade() {
        tokio::time::sleep(CHECK_INTERVAL).await;
        if shared
            .raft
            .metrics()
            .borrow_watched()
            .running_state
            .is_err()
        {
            return;
        }
        if shared.status().is_leader() && !shared.is_forked() {
            lead(&shared).await;
        }
    }

    tracing::info!(
        subsystem = "raft",
        "converted the state to the current format"
    );
    let _ = shared.raft.trigger().snapshot().await;
}

async fn lead(shared: &RaftShared) {
    let old = bridge::old_members(&shared.state.borrow());
    if !old.is_empty() {
        // Only a leader of the previous version schedules replicas and accepts deploys.
        let mut status = shared.status();
        // At the start of a term, a dead member has not been silent for long, but it lags.
        status
            .followers
            .retain(|member, follower| old.contains(member) && follower.lag == 0);
        if let Some(successor) = status.successor().filter(|_| !old.contains(&shared.me)) {
            let _ = shared.raft.trigger().transfer_leader(successor).await;
        }
        return;
    }

    let machine = shared.progress.borrow().machine.clone();
    match machine.switch(shared.clock.now()) {
        // The next check repeats a switch that had no effect.
        Ok(entries) => drop(append_all(shared, &entries).await),
        Err(error) => tracing::error!(subsystem = "raft", %error, "failed to convert the state"),
    }
}
