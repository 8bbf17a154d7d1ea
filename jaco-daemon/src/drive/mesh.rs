//! Mesh driver: keeps this node's WireGuard peers and routes in sync with replica placement.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use jaco_core::cluster::ClusterState;
use jaco_core::network::forwarding;
use jaco_core::network::mesh::{self, DesiredMesh, PeerAction, RouteAction};
use jaco_core::node::health::intervals::{MESH_RESTORE_TIMEOUT, MESH_RETRY_AFTER};
use jaco_core::node::health::supervision::TASK_DEADLINE;
use jaco_core::ports::{HostError, HostNetwork, Mesh};

use super::resync::Resync;
use crate::member::LocalMember;
use crate::services::hosts::Hosts;
use crate::signals::Signals;
use crate::supervisor::{LoopSpec, Reads, Reconciler};

pub(super) struct MeshLoop {
    pub(super) member: LocalMember,
    pub(super) mesh: Arc<dyn Mesh>,
    pub(super) host: Arc<dyn HostNetwork>,
    pub(super) hosts: Arc<Hosts>,
    pub(super) signals: Arc<Signals>,
    pub(super) resync: Resync,
    pub(super) applied: Option<MeshConfig>,
}

/// The peers of the mesh, and all addresses that are routed into it.
#[derive(PartialEq, Eq)]
pub(super) struct MeshConfig {
    mesh: DesiredMesh,
    routes: BTreeSet<Ipv4Addr>,
}

#[async_trait]
impl Reconciler for MeshLoop {
    const SPEC: LoopSpec = LoopSpec {
        reads: Reads::CurrentState,
        retry_after: MESH_RETRY_AFTER,
        // A pass may wait several times for the lock of iptables.
        deadline: TASK_DEADLINE,
        ..LoopSpec::new("mesh", "mesh")
    };
    type Error = HostError;

    /// Restores the mesh from the last known state. Removes nothing, since that state may be stale.
    async fn prepare(&mut self) {
        let restored = async {
            match self.desired(&self.member.state()).await {
                Some(wanted) => self.apply(&wanted, false).await,
                None => Ok(()),
            }
        };
        match tokio::time::timeout(MESH_RESTORE_TIMEOUT, restored).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::debug!(subsystem = "mesh", %error, "failed to restore mesh"),
            Err(_) => tracing::debug!(subsystem = "mesh", "mesh restore timed out"),
        }

        self.signals.mesh_restored.notify_one();
    }

    async fn reconcile(&mut self, state: &Arc<ClusterState>) -> Result<Duration, HostError> {
        if self.resync.is_due() {
            self.applied = None;
            // Hostnames may resolve to new addresses.
            self.hosts.refresh();
        }

        if let Some(wanted) = self.desired(state).await
            && self.applied.as_ref() != Some(&wanted)
        {
            let before = self.applied.take().map(|applied| applied.mesh.engine_rules);
            self.apply(&wanted, true).await?;

            // Most changes only move replicas, and reading the rules takes several programs.
            if before.as_ref() != Some(&wanted.mesh.engine_rules) {
                self.host
                    .ensure_engine_rules(&wanted.mesh.engine_rules)
                    .await?;
            }
            self.applied = Some(wanted);
        }

        Ok(self.resync.left())
    }
}

impl MeshLoop {
    async fn desired(&self, state: &ClusterState) -> Option<MeshConfig> {
        let hosts = self.hosts.addresses(state).await;
        let mesh = mesh::desired(state, &self.member.name, |host| hosts.get(host).copied())?;

        let mut routes = mesh.routes();
        routes.extend(forwarding::kept_routes(state, &self.member.name));
        Some(MeshConfig { mesh, routes })
    }

    async fn apply(&self, config: &MeshConfig, is_current: bool) -> Result<(), HostError> {
        let wanted = &config.mesh;
        let end = self.mesh.ensure(wanted.address).await;
        let end = end.inspect_err(|_| self.signals.set_mesh(None))?;
        self.signals.set_mesh(Some(end));

        for action in mesh::diff_peers(wanted, &self.mesh.observe().await?) {
            tracing::debug!(subsystem = "mesh", ?action, "peer");
            match action {
                PeerAction::Set(peer) => self.mesh.set(&peer).await?,
                PeerAction::Remove(key) if is_current => self.mesh.remove(key).await?,
                PeerAction::Remove(_) => {}
            }
        }

        for action in mesh::diff_addresses(&config.routes, &self.host.routes().await?) {
            match action {
                RouteAction::Add(to) => self.host.add_route(to, wanted.address).await?,
                RouteAction::Remove(to) if is_current => self.host.remove_route(to).await?,
                RouteAction::Remove(_) => {}
            }
        }

        self.signals.meshed.send_replace(config.routes.clone());
        Ok(())
    }
}
