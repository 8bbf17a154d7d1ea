//! Clock driver: measures the offset between this host's clock and the leader's.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use async_trait::async_trait;
use jaco_core::cluster::ClusterState;
use jaco_core::node::health::clock::ClockOffset;
use jaco_core::node::health::intervals::RESYNC_INTERVAL;
use jaco_core::node::health::supervision::COMPUTE_DEADLINE;
use jaco_core::ports::Clock;

use crate::signals::Signals;
use crate::supervisor::{LoopSpec, Reads, Reconciler};

pub(super) struct ClockLoop {
    pub(super) clock: Arc<dyn Clock>,
    pub(super) signals: Arc<Signals>,
    pub(super) offset: ClockOffset,
    /// The log index of the last pass.
    pub(super) seen: Option<u64>,
}

#[async_trait]
impl Reconciler for ClockLoop {
    const SPEC: LoopSpec = LoopSpec {
        reads: Reads::CurrentState,
        deadline: COMPUTE_DEADLINE,
        ..LoopSpec::new("clock", "cluster")
    };
    type Error = Infallible;

    async fn reconcile(&mut self, state: &Arc<ClusterState>) -> Result<Duration, Infallible> {
        // Only an entry that has just arrived carries the leader's current time.
        if self
            .seen
            .replace(state.index)
            .is_some_and(|seen| state.index > seen)
        {
            self.offset.take(state.clock, self.clock.now());
            self.signals
                .clock_offset
                .store(self.offset.seconds(), Ordering::Relaxed);
        }
        Ok(RESYNC_INTERVAL)
    }
}
