//! Preview driver: the leader ends the previews that are due, and every node removes their volumes.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use jaco_core::cluster::ClusterState;
use jaco_core::deployments::previews::{self, CHECK_INTERVAL};
use jaco_core::node::health::supervision::TASK_DEADLINE;
use jaco_core::ports::RuntimeError;
use jaco_core::ports::volume_copies::VolumeHelpers;
use jaco_core::ports::volume_store::VolumeStore;

use crate::member::LocalMember;
use crate::services::volumes::VolumeService;
use crate::supervisor::{LoopSpec, Reads, Reconciler, Wake};

pub(super) struct PreviewLoop {
    pub(super) member: LocalMember,
    pub(super) store: Arc<dyn VolumeStore>,
    pub(super) helpers: Arc<dyn VolumeHelpers>,
    pub(super) volumes: Arc<VolumeService>,
    /// False once this node is known to have no volume of a preview, which spares its engine.
    pub(super) may_have_volumes: bool,
}

#[async_trait]
impl Reconciler for PreviewLoop {
    const SPEC: LoopSpec = LoopSpec {
        wake: Wake::Timer,
        reads: Reads::CurrentState,
        deadline: TASK_DEADLINE,
        waits_for_upgrade: true,
        ..LoopSpec::new("previews", "runtime")
    };
    type Error = Infallible;

    async fn reconcile(&mut self, state: &Arc<ClusterState>) -> Result<Duration, Infallible> {
        let member = &self.member;
        if member.consensus.status().is_leader()
            && let Some(command) = previews::expiry(state, member.clock.now())
        {
            member.write_as_leader(command).await;
        }

        let is_used = previews::is_used(state);
        if is_used || self.may_have_volumes {
            let removed = self.remove_orphans().await;
            self.may_have_volumes = is_used || removed.is_err();

            // After a node returns, its old containers still mount the volumes for a moment.
            if let Err(error) = removed {
                tracing::debug!(subsystem = "runtime", %error, "failed to remove preview volume");
            }
        }
        Ok(CHECK_INTERVAL)
    }
}

impl PreviewLoop {
    async fn remove_orphans(&self) -> Result<(), RuntimeError> {
        let mut outcome = Ok(());

        for volume in self.store.list(&self.member.cluster()).await? {
            if previews::is_orphan(&self.member.state(), &volume) {
                let id = (volume.deployment, volume.name);
                let _removal = self.volumes.presence.begin_removal(&id)?;
                outcome = self.helpers.discard(&id.1).await.and(outcome);
            }
        }

        outcome
    }
}
