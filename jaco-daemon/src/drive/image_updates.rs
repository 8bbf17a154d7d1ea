//! Image update driver: on the leader, checks watched tags and rolls out their new images.

use std::convert::Infallible;
use std::panic::resume_unwind;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use jaco_core::cluster::ClusterState;
use jaco_core::status::tag_checks as updates;
use jaco_core::status::tag_checks::{POLL_INTERVAL, TagWork};

use crate::member::LocalMember;
use crate::services::images::ImageService;
use crate::supervisor::{LoopSpec, Reconciler, Wake};

pub(super) struct ImageUpdateLoop {
    pub(super) member: LocalMember,
    pub(super) images: Arc<ImageService>,
}

#[async_trait]
impl Reconciler for ImageUpdateLoop {
    const SPEC: LoopSpec = LoopSpec {
        wake: Wake::Timer,
        min_interval: Duration::from_secs(1),
        waits_for_upgrade: true,
        ..LoopSpec::new("image_updates", "scheduler")
    };
    type Error = Infallible;

    async fn reconcile(&mut self, state: &Arc<ClusterState>) -> Result<Duration, Infallible> {
        let member = &self.member;
        if !member.consensus.status().is_leader() || !updates::is_used(state) {
            return Ok(POLL_INTERVAL);
        }

        // An update parses the manifests, which would delay heartbeats on this thread.
        let state = Arc::clone(state);
        let now = member.clock.now();
        let work = member
            .executor
            .unblock(move || updates::next_work(&state, now))
            .await
            .unwrap_or_else(|panic| resume_unwind(panic));

        let command = match work {
            Some(TagWork::Roll(command)) => *command,
            Some(TagWork::Check(check)) => {
                check.outcome(self.images.registry_digests(check.images.clone()).await)
            }
            _ => return Ok(POLL_INTERVAL),
        };

        if member.write_as_leader(command).await {
            Ok(Duration::ZERO)
        } else {
            Ok(POLL_INTERVAL)
        }
    }
}
