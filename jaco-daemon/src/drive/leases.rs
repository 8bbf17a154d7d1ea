//! Lease driver: renews this node's right to run containers on volumes that another node would take
//! over. See `jaco_core::volumes::standby`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use jaco_core::cluster::ClusterState;
use jaco_core::cluster::volume_copies::CopyFinding;
use jaco_core::node::health::intervals::{LOCK_INTERVAL, RESYNC_INTERVAL};
use jaco_core::ports::RuntimeError;
use jaco_core::ports::volume_copies::VolumeHelpers;
use jaco_core::ports::volume_guard::VolumeGuard;
use jaco_core::volumes::OwnedVolume;
use jaco_core::volumes::failover::container_ids;
use jaco_core::volumes::standby::{
    GUARD_GRACE, RENEW_INTERVAL, is_relied_on, may_renew, owned_leases,
};
use tokio::time::Instant;

use crate::member::LocalMember;
use crate::services::volume_locks::VolumeLocks;
use crate::supervisor::{LoopSpec, Reconciler};

pub(super) struct LeaseLoop {
    pub(super) member: LocalMember,
    pub(super) helpers: Arc<dyn VolumeHelpers>,
    pub(super) guard: Arc<dyn VolumeGuard>,
    pub(super) locks: Arc<VolumeLocks>,
    /// The time of the last renewal, and the duration of each lease.
    pub(super) renewed: Option<(Instant, BTreeMap<OwnedVolume, Duration>)>,
    /// The time since which no guard has confirmed a renewal.
    pub(super) unguarded_since: Option<Instant>,
}

#[async_trait]
impl Reconciler for LeaseLoop {
    const SPEC: LoopSpec = LoopSpec {
        min_interval: LOCK_INTERVAL,
        retry_after: RENEW_INTERVAL,
        ..LoopSpec::new("leases", "runtime")
    };
    type Error = RuntimeError;

    async fn reconcile(&mut self, state: &Arc<ClusterState>) -> Result<Duration, RuntimeError> {
        let member = &self.member;
        let wanted = owned_leases(state, &member.name);
        match &self.renewed {
            Some((_, held)) if held.is_empty() && wanted.is_empty() => return Ok(RESYNC_INTERVAL),
            Some((at, held)) if *held == wanted && at.elapsed() < RENEW_INTERVAL => {
                return Ok(RENEW_INTERVAL.saturating_sub(at.elapsed()));
            }
            _ => {}
        }

        // A lease counts from before the read that justifies it.
        let at = Instant::now();
        let uptime = self.helpers.uptime()?;
        let read = tokio::time::timeout(RENEW_INTERVAL, member.consensus.catch_up()).await;
        let state = member.state();
        if !matches!(read, Ok(Ok(()))) || !may_renew(&state, &member.name) {
            return Ok(RENEW_INTERVAL / 4);
        }

        let held = owned_leases(&state, &member.name);
        let deadlines: BTreeMap<OwnedVolume, Duration> = held
            .iter()
            .map(|(id, lease)| (id.clone(), uptime + *lease))
            .collect();

        if let Err(error) = self.guard.set_leases(deadlines.clone()).await {
            if self.unguarded_since.get_or_insert(at).elapsed() >= GUARD_GRACE {
                self.report_unguarded(&state, held.keys()).await;
            }
            return Err(error);
        }

        *self.locks.deadlines.lock() = deadlines;
        self.renewed = Some((at, held));
        self.unguarded_since = None;
        Ok(RENEW_INTERVAL)
    }
}

impl LeaseLoop {
    /// Turns off the automatic promotion of volumes whose containers no guard would kill.
    async fn report_unguarded(
        &self,
        state: &ClusterState,
        volumes: impl Iterator<Item = &OwnedVolume>,
    ) {
        for id in volumes.filter(|id| is_relied_on(state, id)) {
            let containers = container_ids(state, &self.member.name, id);
            let writers = self
                .guard
                .has_writers(std::slice::from_ref(id), &containers);

            if writers.await != Ok(false) {
                self.member
                    .report_finding(id, &CopyFinding::Unguarded)
                    .await;
            }
        }
    }
}
