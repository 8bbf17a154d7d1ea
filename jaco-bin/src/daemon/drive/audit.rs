//! Audit: copies each event to the daemon's log. The state keeps only the newest events, so a
//! caller could push older ones out of it.

use std::sync::Arc;

use serde_json::json;

use crate::daemon::member::Member;

/// Logs the events after the log index `logged`, for as long as the daemon is a member.
pub(crate) async fn run(member: Arc<Member>, mut logged: u64) {
    loop {
        member.consensus.applied_after(logged).await;
        let state = member.state();
        if state.index == logged {
            // Consensus has shut down.
            return;
        }
        let newest_first = state.audit.iter().rev();
        let new: Vec<_> = newest_first.take_while(|it| it.index > logged).collect();
        for event in new.into_iter().rev() {
            tracing::info!(target: "audit", subsystem = "audit", "{}", json!(event));
        }
        logged = state.index;
    }
}
