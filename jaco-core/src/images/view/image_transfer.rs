//! The plan and the progress of a push by layers, and the output of a build on a node.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::image::{ImagePush, PushOutcome};
use crate::cluster::ClusterState;
use crate::id::NodeName;
use crate::images::layers::{ImageOffer, ImagesByNode, LayeredImage, PushScope};

/// The layers that each node lacks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PushPlan {
    /// The nodes that receive nothing.
    pub settled: BTreeMap<NodeName, PushOutcome>,
    /// The other nodes, each with the number of base layers that it has.
    pub reused: BTreeMap<NodeName, usize>,
    /// The hashes of the chunks that the caller may name instead of sending them.
    pub cached: BTreeSet<String>,
}

impl PushPlan {
    /// Plans a push to the nodes of `held`.
    pub fn new(
        state: &ClusterState,
        offer: &ImageOffer,
        scope: &PushScope,
        held: ImagesByNode,
    ) -> Self {
        let is_same =
            |image: &LayeredImage| image.id == offer.image.id && offer.is_loaded_as(image);

        let mut plan = Self::default();
        for (name, images) in held {
            let engine = state.nodes.get(&name).and_then(|node| node.engine());
            let outcome = match (images, engine) {
                (Err(reason), _) => PushOutcome::Failed(reason),
                (_, Some(engine)) if engine.arch != offer.image.arch => {
                    PushOutcome::OtherPlatform(engine.arch.clone())
                }
                (Ok(images), _) if !offer.all_layers && images.iter().any(is_same) => {
                    PushOutcome::Present
                }
                (Ok(images), _) => {
                    plan.reused
                        .insert(name, offer.reusable_layers(scope, &images));
                    continue;
                }
            };
            plan.settled.insert(name, outcome);
        }
        plan
    }

    /// Returns the number of base layers that no node needs, or `None` if there is nothing to do.
    pub fn skipped(&self) -> Option<usize> {
        self.reused.values().copied().min()
    }

    /// Fails the nodes that need one of the base layers that the source leaves out.
    pub fn without_base(mut self, skipped: usize) -> Self {
        for (name, _) in self.reused.extract_if(.., |_, reused| *reused < skipped) {
            let reason = "the node lacks a layer that was not sent; push again";
            self.settled
                .insert(name, PushOutcome::Failed(reason.to_owned()));
        }
        self
    }

    /// Returns an offer of all layers to the nodes that have failed with only some.
    ///
    /// A node can remove an image during the push. The containerd store also cannot reuse a layer
    /// that it has in another compression, and does not report which one it has.
    pub fn second_offer(&self, offer: &ImageOffer, pushed: &ImagePush) -> Option<ImageOffer> {
        let has_failed = |name| matches!(pushed.nodes.get(name), Some(PushOutcome::Failed(_)));
        let to: BTreeSet<NodeName> = self
            .reused
            .iter()
            .filter(|(name, reused)| **reused > 0 && has_failed(*name))
            .map(|(name, _)| name.clone())
            .collect();

        (!to.is_empty()).then(|| ImageOffer {
            to,
            all_layers: true,
            ..offer.clone()
        })
    }
}

/// A message in the response to a push or a build.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ImageEvent {
    /// A line of the builder's output.
    Output(String),
    Progress(BTreeMap<NodeName, LayerProgress>),
    /// The last message of a build.
    Built(ImageOffer),
    /// The last message of a push.
    Pushed(ImagePush),
}

/// The layers that one node receives.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LayerProgress {
    pub layers: usize,
    pub total_bytes: u64,
    pub sent_bytes: u64,
}
