//! Creates and removes the Docker networks of this node.

use std::sync::Arc;

use jaco_core::node::bridges::{self, Bridge, BridgeAction, is_left_over, missing_chains};
use jaco_core::ports::{BridgeNetworks, HostNetwork, RuntimeError};
use tokio::sync::{Mutex, RwLock, RwLockReadGuard};

use crate::daemon::member::LocalMember;
use crate::daemon::supervisor::{report_progress, without_deadline};

/// The bridges of this node, shared by the network loop and the starts of containers.
pub(crate) struct BridgeService {
    member: LocalMember,
    bridges: Arc<dyn BridgeNetworks>,
    host: Arc<dyn HostNetwork>,
    /// Held for reading while a container starts, and for writing while unused bridges are removed.
    in_use: RwLock<()>,
    /// Held while a bridge is created, which would otherwise look like an orphaned one.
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

    /// Makes a bridge, and has it answer ARP requests for addresses behind the mesh.
    pub(crate) async fn ensure(&self, bridge: &Bridge) -> Result<(), RuntimeError> {
        let _alone = without_deadline(self.creating.lock()).await;
        while let Err(error) = self.bridges.ensure(bridge).await {
            if !self.clear_up(bridge, &error).await {
                return Err(error);
            }
        }
        let prepared = self.host.prepare_bridge(&bridge.interface).await;
        prepared.map_err(|error| RuntimeError::Refused(error.to_string()))
    }

    /// Removes what is left of a network that the engine could not make. True when it lacked
    /// something that is there now.
    async fn clear_up(&self, bridge: &Bridge, error: &RuntimeError) -> bool {
        let RuntimeError::Refused(reason) = error else {
            return false;
        };
        let observed = self.bridges.observe(&self.member.cluster).await;
        if observed.is_ok_and(|observed| is_left_over(&bridge.interface, reason, &observed))
            && let Err(error) = self.host.remove_bridge(&bridge.interface).await
        {
            tracing::debug!(subsystem = "network", bridge.interface, %error, "remove a bridge");
        }
        let mut was_missing = false;
        for chain in missing_chains(reason) {
            match self.host.ensure_engine_chain(&chain).await {
                Ok(made) => was_missing |= made,
                Err(error) => tracing::warn!(subsystem = "network", ?chain, %error, "make a chain"),
            }
        }
        was_missing
    }

    /// Removes all networks of the cluster and their rules, when this node leaves it.
    pub(crate) async fn remove_all(&self) {
        for bridge in self
            .bridges
            .observe(&self.member.cluster)
            .await
            .unwrap_or_default()
        {
            let _ = self.bridges.remove(&bridge.engine_name).await;
        }
        if let Err(error) = self.host.ensure_engine_rules(&[]).await {
            tracing::warn!(subsystem = "network", %error, "failed to clean up Docker's chains");
        }
    }

    /// Removes networks that are unused or have the wrong settings. Returns true if none is left.
    pub(crate) async fn remove_surplus(&self) -> Result<bool, RuntimeError> {
        // Not `write()`: the start of a container may hold the lock for minutes while a hook runs,
        // and a writer that waits would block every later start.
        let alone = self.in_use.try_write();
        let observed = self.bridges.observe(&self.member.cluster).await?;
        // Read after the networks were listed, so that none of them is newer than the state.
        let desired = bridges::desired(&self.member.state(), &self.member.name);
        let mut done = true;
        for action in bridges::diff(&desired, &observed) {
            let BridgeAction::Remove(name) = action else {
                continue;
            };
            // A container may be starting on one that was not needed until now. One with the wrong
            // settings must go immediately, because starts fail until it is replaced.
            if alone.is_err() && !desired.contains_key(&name) {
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
