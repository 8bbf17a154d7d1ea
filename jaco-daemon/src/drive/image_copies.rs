//! Image copy driver: keeps the images of which this node should have a copy, and reports those
//! that it cannot get.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use jaco_core::cluster::ClusterState;
use jaco_core::cluster::node_findings::{LackingImages, NodeFinding};
use jaco_core::cluster::queries::images::{ClusterImage, reported_lacking};
use jaco_core::images::copies::kept_by;
use jaco_core::node::health::attempts::RecurringWork;
use jaco_core::node::health::intervals::{IMAGE_COPIES_INTERVAL, IMAGE_RECHECK_INTERVAL};
use tokio::time::Instant;

use crate::services::image_copies::ImageCopies;
use crate::supervisor::{LoopSpec, Reads, Reconciler, Wake, without_deadline};

pub(super) struct ImageCopyLoop {
    pub(super) copies: ImageCopies,
    pub(super) checks: BTreeMap<ClusterImage, RecurringWork>,
    pub(super) started_at: Instant,
}

#[async_trait]
impl Reconciler for ImageCopyLoop {
    const SPEC: LoopSpec = LoopSpec {
        wake: Wake::Timer,
        reads: Reads::CurrentState,
        waits_for_upgrade: true,
        ..LoopSpec::new("image_copies", "runtime")
    };
    type Error = Infallible;

    async fn reconcile(&mut self, state: &Arc<ClusterState>) -> Result<Duration, Infallible> {
        let member = &self.copies.member;
        let kept = kept_by(state, &member.name);
        let wanted: BTreeSet<&ClusterImage> = kept.iter().map(|(_, image)| image).collect();
        self.checks.retain(|image, _| wanted.contains(image));

        let mut lacking = LackingImages::new();
        for (deployment, image) in kept {
            let check = self.checks.entry(image.clone()).or_default();
            if check.is_due(self.started_at.elapsed()) {
                // No deadline: each chunk of a pull or a copy has its own.
                let outcome = without_deadline(self.copies.ensure(&image)).await;
                check.record(outcome, IMAGE_RECHECK_INTERVAL, self.started_at.elapsed());
            }

            if let Some(reason) = check.lasting_failure() {
                lacking
                    .entry(deployment)
                    .or_default()
                    .insert(image.name, reason.to_owned());
            }
        }

        if lacking != reported_lacking(&member.state(), &member.name) {
            member.report(NodeFinding::LacksImages(lacking)).await;
        }
        Ok(IMAGE_COPIES_INTERVAL)
    }
}
