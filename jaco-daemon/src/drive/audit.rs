//! Audit driver: copies each event to the daemon's log. The state keeps only the newest events, so
//! a caller could otherwise evict older ones.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use jaco_core::access::view::audit::AuditRow;
use jaco_core::cluster::ClusterState;
use jaco_core::node::health::intervals::RESYNC_INTERVAL;
use serde_json::json;

use crate::supervisor::{LoopSpec, Reconciler};

pub(super) struct AuditLoop {
    /// The highest log index whose events have been copied.
    pub(super) logged: u64,
}

#[async_trait]
impl Reconciler for AuditLoop {
    const SPEC: LoopSpec = LoopSpec::new("audit", "audit");
    type Error = Infallible;

    async fn reconcile(&mut self, state: &Arc<ClusterState>) -> Result<Duration, Infallible> {
        let newest_first = state.audit.iter().rev();
        let new: Vec<_> = newest_first
            .take_while(|event| event.index > self.logged)
            .collect();
        for event in new.into_iter().rev() {
            let row = json!(AuditRow::from(event));
            tracing::info!(target: "audit", subsystem = "audit", "{row}");
        }

        self.logged = state.index;
        Ok(RESYNC_INTERVAL)
    }
}
