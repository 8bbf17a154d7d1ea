//! Network driver: maintains the Docker networks and bridges that this node's replicas need, and
//! removes unused ones. New ones are also created on demand when a container starts.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use jaco_core::cluster::ClusterState;
use jaco_core::network::bridges::{self, Bridge};
use jaco_core::node::health::intervals::BRIDGES_RETRY_AFTER;
use jaco_core::ports::RuntimeError;

use super::resync::Resync;
use crate::member::LocalMember;
use crate::services::bridges::BridgeService;
use crate::supervisor::{LoopSpec, Reads, Reconciler};

pub(super) struct NetworkLoop {
    pub(super) member: LocalMember,
    pub(super) bridges: Arc<BridgeService>,
    pub(super) resync: Resync,
    pub(super) applied: Option<BTreeMap<String, Bridge>>,
}

#[async_trait]
impl Reconciler for NetworkLoop {
    const SPEC: LoopSpec = LoopSpec {
        reads: Reads::CurrentState,
        retry_after: BRIDGES_RETRY_AFTER,
        ..LoopSpec::new("network", "network")
    };
    type Error = RuntimeError;

    async fn reconcile(&mut self, state: &Arc<ClusterState>) -> Result<Duration, RuntimeError> {
        let member = &self.member;
        let needed = bridges::desired(state, &member.name);
        if !self.resync.is_due() && self.applied.as_ref() == Some(&needed) {
            return Ok(self.resync.left());
        }

        self.applied = None;
        let is_clean = self.bridges.remove_surplus().await?;

        // A failure of one bridge must not block the others.
        let mut result = Ok(());
        for bridge in bridges::desired(&member.state(), &member.name).values() {
            result = result.and(self.bridges.ensure(bridge).await);
        }
        result?;

        if !is_clean {
            return Ok(BRIDGES_RETRY_AFTER);
        }
        self.applied = Some(needed);
        Ok(self.resync.left())
    }
}
