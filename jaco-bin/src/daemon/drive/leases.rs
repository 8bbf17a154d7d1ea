//! Lease driver: renews this node's right to run containers on volumes that another node would take
//! over. See `jaco_core::volumes::standby`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use jaco_core::cluster::ClusterState;
use jaco_core::node::intervals::{LOCK_INTERVAL, RESYNC_INTERVAL};
use jaco_core::ports::RuntimeError;
use jaco_core::ports::volume_copies::VolumeHelpers;
use jaco_core::volumes::standby::{RENEW_INTERVAL, leases, may_renew};
use tokio::time::Instant;

use crate::daemon::member::LocalMember;
use crate::daemon::services::volume_locks::VolumeLocks;
use crate::daemon::supervisor::{LoopSpec, Reconciler};

pub(super) struct LeaseLoop {
    pub(super) member: LocalMember,
    pub(super) helpers: Arc<dyn VolumeHelpers>,
    pub(super) locks: Arc<VolumeLocks>,
    /// The time of the last renewal, and the duration of each lease.
    pub(super) renewed: Option<(Instant, BTreeMap<String, Duration>)>,
}

#[async_trait]
impl Reconciler for LeaseLoop {
    const SPEC: LoopSpec = LoopSpec {
        min_interval: LOCK_INTERVAL,
        ..LoopSpec::new("leases", "runtime")
    };
    type Error = RuntimeError;

    async fn reconcile(&mut self, state: &Arc<ClusterState>) -> Result<Duration, RuntimeError> {
        let member = &self.member;
        let wanted = leases(state, &member.name);
        match &self.renewed {
            Some((_, held)) if held.is_empty() && wanted.is_empty() => return Ok(RESYNC_INTERVAL),
            Some((at, held)) if *held == wanted && at.elapsed() < RENEW_INTERVAL => {
                return Ok(RENEW_INTERVAL.saturating_sub(at.elapsed()));
            }
            _ => {}
        }
        // A lease counts from before the read that justifies it.
        let (at, uptime) = (Instant::now(), self.helpers.uptime()?);
        let read = tokio::time::timeout(RENEW_INTERVAL, member.consensus.catch_up()).await;
        let state = member.state();
        if !matches!(read, Ok(Ok(()))) || !may_renew(&state, &member.name) {
            return Ok(RENEW_INTERVAL / 4);
        }
        let held = leases(&state, &member.name);
        let deadlines = held.iter().map(|(name, it)| (name.clone(), uptime + *it));
        let deadlines = deadlines.collect();
        self.helpers.fence(&deadlines).await?;
        *self.locks.deadlines.lock() = deadlines;
        self.renewed = Some((at, held));
        Ok(RENEW_INTERVAL)
    }
}
