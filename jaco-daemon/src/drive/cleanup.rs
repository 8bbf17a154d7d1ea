//! Cleanup drivers: periodically remove unused images and obsolete unnamed volumes, and measure
//! the disks of volumes.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use jaco_core::cluster::ClusterState;
use jaco_core::node::health::intervals::{
    HOST_INTERVAL, IMAGES_INTERVAL, OBSOLETE_VOLUMES_INTERVAL, RESYNC_INTERVAL,
};
use jaco_core::node::health::supervision::TASK_DEADLINE;
use jaco_core::ports::RuntimeError;
use tokio::time::Instant;

use crate::member::LocalMember;
use crate::services::images::ImageService;
use crate::services::unnamed_volumes::NodeUnnamedVolumes;
use crate::services::volumes::VolumeService;
use crate::supervisor::{LoopSpec, Reads, Reconciler, Wake};

pub(super) struct ImageLoop {
    pub(super) images: Arc<ImageService>,
}

#[async_trait]
impl Reconciler for ImageLoop {
    const SPEC: LoopSpec = LoopSpec {
        wake: Wake::Timer,
        reads: Reads::CurrentState,
        deadline: TASK_DEADLINE,
        retry_after: RESYNC_INTERVAL,
        waits_for_upgrade: true,
        ..LoopSpec::new("images", "runtime")
    };
    type Error = RuntimeError;

    async fn reconcile(&mut self, _: &Arc<ClusterState>) -> Result<Duration, RuntimeError> {
        self.images.remove_expired().await?;
        Ok(IMAGES_INTERVAL)
    }
}

pub(super) struct VolumeLoop {
    pub(super) member: LocalMember,
    pub(super) unnamed: Arc<NodeUnnamedVolumes>,
    pub(super) volumes: Arc<VolumeService>,
    pub(super) measured_at: Instant,
}

#[async_trait]
impl Reconciler for VolumeLoop {
    const SPEC: LoopSpec = LoopSpec {
        wake: Wake::Timer,
        reads: Reads::CurrentState,
        deadline: TASK_DEADLINE,
        waits_for_upgrade: true,
        ..LoopSpec::new("volumes", "runtime")
    };
    type Error = RuntimeError;

    async fn reconcile(&mut self, _: &Arc<ClusterState>) -> Result<Duration, RuntimeError> {
        self.unnamed.recover(&self.member).await?;
        self.unnamed.remove_obsolete(&self.member.state()).await;

        if self.measured_at.elapsed() >= HOST_INTERVAL {
            self.measured_at = Instant::now();
            self.volumes.presence.measure_disks().await;
        }
        Ok(OBSOLETE_VOLUMES_INTERVAL)
    }
}
