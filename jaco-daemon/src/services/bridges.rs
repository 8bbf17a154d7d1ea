//! Creates and removes the Docker networks of this node.

use std::sync::Arc;

use jaco_core::network::bridges::{self, Bridge, BridgeAction, is_orphaned, missing_chains};
use jaco_core::ports::{BridgeNetworks, HostNetwork, RuntimeError};
use tokio::sync::{Mutex, RwLock, RwLockReadGuard};

use crate::member::LocalMember;
use crate::supervisor::{report_progress, without_deadline};

/// The bridges of this node, shared by the network loop and container starts.
pub(crate) struct BridgeService {
    member: LocalMember,
    bridges: Arc<dyn BridgeNetworks>,
    host: Arc<dyn HostNetwork>,
    /// Held for reading while a container starts, and for writing while unused bridges are removed.
    in_use: RwLock<()>,
    /// Held while a bridge is being created, so that it is not mistaken for an orphan.
    creating: Mutex<()>,
}

impl BridgeService {
    pub(crate) fn new(
        member: LocalMember,
        bridges: Arc<dyn BridgeNetworks>,
        host: Arc<dyn HostNetwork>,
    ) -> Self {
        Self {
            member,
            bridges,
            host,
            in_use: RwLock::default(),
            creating: Mutex::default(),
        }
    }

    /// Prevents the removal of unused bridges until the guard is dropped.
    pub(crate) async fn reserve(&self) -> RwLockReadGuard<'_, ()> {
        self.in_use.read().await
    }

    /// Creates a bridge and enables proxy ARP on it for addresses behind the mesh.
    pub(crate) async fn ensure(&self, bridge: &Bridge) -> Result<(), RuntimeError> {
        let _guard = without_deadline(self.creating.lock()).await;
        while let Err(error) = self.bridges.ensure(bridge).await {
            if !self.clean_up_failed_create(bridge, &error).await {
                return Err(self.explain(error).await);
            }
        }

        let prepared = self.host.prepare_bridge(&bridge.interface).await;
        prepared.map_err(|error| RuntimeError::Refused(error.to_string()))
    }

    /// Adds the remedy to a failure that only an operator can resolve.
    async fn explain(&self, error: RuntimeError) -> RuntimeError {
        if let RuntimeError::Refused(reason) = &error
            && let Ok(observed) = self.bridges.observe(&self.member.cluster()).await
            && let Some(remedy) = bridges::explain_half_created(reason, &observed)
        {
            return RuntimeError::Refused(remedy);
        }
        error
    }

    /// Cleans up after the engine failed to create a network. Returns true if a missing iptables
    /// chain was created, so that a retry may succeed.
    async fn clean_up_failed_create(&self, bridge: &Bridge, error: &RuntimeError) -> bool {
        let RuntimeError::Refused(reason) = error else {
            return false;
        };

        let observed = self.bridges.observe(&self.member.cluster()).await;
        if observed.is_ok_and(|observed| is_orphaned(&bridge.interface, reason, &observed))
            && let Err(error) = self.host.remove_bridge(&bridge.interface).await
        {
            tracing::debug!(subsystem = "network", bridge.interface, %error, "failed to remove \
                orphaned bridge");
        }

        let mut was_missing = false;
        for chain in missing_chains(reason) {
            match self.host.ensure_engine_chain(&chain).await {
                Ok(made) => was_missing |= made,
                Err(error) => {
                    tracing::warn!(subsystem = "network", ?chain, %error, "failed to create \
                        iptables chain");
                }
            }
        }
        was_missing
    }

    /// Removes all of the cluster's networks and their rules. Called when this node leaves the
    /// cluster.
    pub(crate) async fn remove_all(&self) {
        for bridge in self
            .bridges
            .observe(&self.member.cluster())
            .await
            .unwrap_or_default()
        {
            let _ = self.bridges.remove(&bridge.engine_name).await;
        }

        if let Err(error) = self.host.ensure_engine_rules(&[]).await {
            tracing::warn!(subsystem = "network", %error, "failed to clean up Docker's chains");
        }
    }

    /// Removes networks that are unused or have the wrong settings. Returns true if all were
    /// removed.
    pub(crate) async fn remove_surplus(&self) -> Result<bool, RuntimeError> {
        // Do not use `write()`: a container start may hold the lock for minutes while a hook runs,
        // and a waiting writer would block all later starts.
        let exclusive = self.in_use.try_write();
        let observed = self.bridges.observe(&self.member.cluster()).await?;
        // Read the state after listing the networks, so that no network is newer than the state.
        let desired = bridges::desired(&self.member.state(), &self.member.name);

        let mut done = true;
        for action in bridges::diff(&desired, &observed) {
            let BridgeAction::Remove(name) = action else {
                continue;
            };
            // Keep unused networks while a container is starting, since it may need one. Remove
            // networks with wrong settings immediately, because starts fail until they are
            // replaced.
            if exclusive.is_err() && !desired.contains_key(&name) {
                done = false;
                continue;
            }

            report_progress();
            if let Err(error) = self.bridges.remove(&name).await {
                tracing::debug!(subsystem = "network", name, %error, "failed to remove network");
                done = false;
            }
        }
        Ok(done)
    }
}
