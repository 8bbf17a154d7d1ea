//! API calls that read the state, blobs and logs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::future::join_all;
use jaco_core::access::Caller;
use jaco_core::cluster::ClusterState;
use jaco_core::error::Error;
use jaco_core::health::view::usage_history::{self, UsageHistory};
use jaco_core::id::{NodeName, ReplicaId};
use jaco_core::members::fork::ClusterFork;
use jaco_core::ports::consensus::ConsensusStatus;
use jaco_core::ports::container_exec::{ExecInputs, ExecOutputs, ExecRequest};
use jaco_core::ports::container_logs::{LogLines, LogOptions};
use jaco_core::ports::control_plane::StateCalls;
use jaco_core::ports::{NodeApi, NodeError, RuntimeError};

use super::LocalControlPlane;
use crate::services::usage_files::UsageFiles;

/// A node that does not accept a connection within this time is considered unreachable.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

#[async_trait]
impl StateCalls for LocalControlPlane {
    fn node(&self) -> NodeName {
        NodeName::new(&self.config.hostname)
    }

    async fn state(&self, consistent: bool) -> Result<Arc<ClusterState>, Error> {
        let membership = self.require_member()?;
        if consistent {
            membership.require_unforked()?;
            membership.consensus.catch_up().await?;
        }
        Ok(membership.consensus.snapshot())
    }

    fn consensus(&self) -> ConsensusStatus {
        self.membership()
            .map(|membership| membership.consensus.status())
            .unwrap_or_default()
    }

    fn fork(&self) -> Option<ClusterFork> {
        self.membership()?.consensus.fork()
    }

    async fn unreachable_nodes(&self) -> BTreeSet<NodeName> {
        let Some(membership) = self.membership() else {
            return BTreeSet::new();
        };

        let state = membership.consensus.snapshot();
        let others = state.nodes.values().filter(|node| node.name != self.node());
        let unreachable = others.map(async |node| {
            let connected = self.ports.host.connect(&node.cluster_address);
            let connected = tokio::time::timeout(CONNECT_TIMEOUT, connected).await;
            (!matches!(connected, Ok(Ok(_)))).then(|| node.name.clone())
        });
        join_all(unreachable).await.into_iter().flatten().collect()
    }

    async fn changed_after(&self, index: u64) {
        match self.membership() {
            Some(membership) => membership.consensus.applied_after(index).await,
            None => std::future::pending().await,
        }
    }

    async fn contents(&self, hashes: BTreeSet<String>) -> BTreeMap<String, Vec<u8>> {
        match self.membership() {
            Some(membership) => membership.blobs.read(hashes).await,
            None => BTreeMap::new(),
        }
    }

    async fn fetch_blob(&self, hash: &str) -> Option<Vec<u8>> {
        let membership = self.membership()?;
        if let Err(reason) = membership.blobs.fetch([hash.to_owned()], None).await {
            tracing::debug!(subsystem = "cluster", %reason, "failed to fetch a blob");
        }

        membership
            .blobs
            .read([hash.to_owned()].into())
            .await
            .remove(hash)
    }

    async fn usage_history(&self, caller: &Caller, range: Duration) -> Result<UsageHistory, Error> {
        if !usage_history::is_recorded(&*self.state(false).await?) {
            return Ok(UsageHistory::default());
        }

        let files = UsageFiles::new(&self.ports.files, &self.config.data_dir);
        let now = self.ports.clock.now();
        let rights = caller.rights.clone();
        self.ports
            .compute
            .run(move || Ok(files.read(range, now, &rights)))
            .await
    }

    async fn exec(
        &self,
        replica: &ReplicaId,
        request: &ExecRequest,
        input: Box<dyn ExecInputs>,
    ) -> Result<Box<dyn ExecOutputs>, RuntimeError> {
        self.node_of(replica)?
            .containers()
            .exec(replica, request, input)
            .await
    }

    async fn logs(
        &self,
        replica: &ReplicaId,
        options: &LogOptions,
    ) -> Result<Box<dyn LogLines>, RuntimeError> {
        self.node_of(replica)?.logs().open(replica, options).await
    }

    fn node_api(&self, node: &NodeName) -> Result<Arc<dyn NodeApi>, NodeError> {
        let membership = self
            .require_member()
            .map_err(|error| NodeError::Failed(error.to_string()))?;
        membership.node(node)
    }
}

impl LocalControlPlane {
    /// Returns the API of the node that runs a replica.
    fn node_of(&self, replica: &ReplicaId) -> Result<Arc<dyn NodeApi>, RuntimeError> {
        let refused = |error: Error| RuntimeError::Refused(error.to_string());
        let membership = self.require_member().map_err(refused)?;
        let state = membership.member.state();
        let node = &state.replica(replica).map_err(refused)?.node;
        membership
            .node(node)
            .map_err(|error| RuntimeError::Refused(error.to_string()))
    }
}
