//! The guard, which enforces leases and ends pauses without the daemon or the engine.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use jaco_core::id::ReplicaId;
use jaco_core::ports::RuntimeError;
use jaco_core::ports::volume_guard::VolumeGuard;
use jaco_core::volumes::OwnedVolume;
use tokio::time::sleep;

use super::access::HostAccess;
use crate::sim::manifests::SimContainer;
use crate::sim::world::host::SimHost;

const PASS_INTERVAL: Duration = Duration::from_millis(200);

/// Carries out the orders until the host loses power.
pub(crate) async fn run(host: Arc<SimHost>) {
    let runtime = &host.machine.runtime;
    loop {
        sleep(PASS_INTERVAL).await;
        let now = host.uptime();
        let orders = &mut *host.guard.lock();

        for (volume, _) in orders
            .leases
            .iter()
            .filter(|(_, deadline)| **deadline <= now)
        {
            for (id, container) in runtime.processes() {
                if container.mounts(volume) {
                    tracing::info!(host = %host.name, replica = %container.name, "lease expired");
                    runtime.exit(container.name.as_str(), 137);
                    orders.killed.insert(id);
                }
            }
        }

        if orders.resume_at <= now {
            for replica in orders.paused.drain(..) {
                runtime.set_paused(replica.as_str(), false);
            }
        }
    }
}

#[async_trait]
impl VolumeGuard for HostAccess {
    async fn set_leases(
        &self,
        deadlines: BTreeMap<OwnedVolume, Duration>,
    ) -> Result<(), RuntimeError> {
        self.delay(1..200).await;
        self.host.guard.lock().leases = deadlines;
        Ok(())
    }

    async fn limit_pauses(
        &self,
        replicas: &[ReplicaId],
        limit: Duration,
    ) -> Result<(), RuntimeError> {
        // The adapter asks the engine for the IDs of the containers.
        self.query(async { Ok(()) }).await?;
        self.host.guard.lock().paused = replicas.to_vec();
        self.extend_pauses(limit);
        Ok(())
    }

    fn extend_pauses(&self, limit: Duration) -> bool {
        let now = self.host.uptime();
        now < std::mem::replace(&mut self.host.guard.lock().resume_at, now + limit)
    }

    async fn has_writers(
        &self,
        volumes: &[OwnedVolume],
        containers: &[String],
    ) -> Result<bool, RuntimeError> {
        Ok(self.runtime().processes().iter().any(|(id, container)| {
            containers.contains(id) || volumes.iter().any(|volume| container.mounts(volume))
        }))
    }

    fn has_killed(&self, container_id: &str) -> bool {
        self.host.guard.lock().killed.contains(container_id)
    }
}
