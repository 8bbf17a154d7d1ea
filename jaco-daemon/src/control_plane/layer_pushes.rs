//! Sends nodes the layers that they lack, and starts builds on them. See ADR 0041.

use std::sync::Arc;

use futures::future::{join, join_all};
use jaco_core::access::Caller;
use jaco_core::cluster::Command;
use jaco_core::error::{Error, ErrorCode};
use jaco_core::id::NodeName;
use jaco_core::images::building::NodeBuild;
use jaco_core::images::layers::{ImageOffer, LayerPush, LayerSource, LayeredImage, PushScope};
use jaco_core::images::view::image::{ImagePush, PushOutcome};
use jaco_core::images::view::image_transfer::PushPlan;
use jaco_core::ports::NodeError;
use jaco_core::ports::container_runtime::{Archive, ImageEvents};
use jaco_core::ports::control_plane::Parts;

use super::active_member::ActiveMember;
use crate::ports::Executor;
use crate::services::image_feeds::ImageFeeds;
use crate::services::layer_archives::LayerArchives;

impl ActiveMember {
    /// Asks the nodes for their layers, and returns those that each lacks.
    pub(super) async fn plan_push(
        &self,
        caller: &Caller,
        offer: &ImageOffer,
    ) -> Result<PushPlan, Error> {
        let state = self.member.state();
        let scope = PushScope::of(&state, caller, &offer.name)?;

        // Refuse now, since a client sends no push if the nodes already have the image.
        let record = Command::ImagePush {
            image: offer.name.clone(),
            id: offer.image.id.clone(),
        };
        super::deployments::dry_run(&state, caller, record.clone(), state.clock)?;

        let prefix = &scope.prefix();
        let requests = offer.targets(&state)?.into_iter().map(|node| async move {
            let images = self.layers_on(&node, prefix).await;
            (node, images.map(Option::unwrap_or_default))
        });
        let held = join_all(requests).await.into_iter().collect();

        Ok(PushPlan {
            cached: self.uploads.held_for(&scope).await,
            ..PushPlan::new(&state, offer, &scope, held)
        })
    }

    /// Loads an image on the nodes that lack it.
    pub(super) async fn push_layers(
        &self,
        caller: &Caller,
        push: LayerPush,
        parts: Box<dyn Parts>,
        executor: Arc<dyn Executor>,
        events: &dyn ImageEvents,
    ) -> Result<ImagePush, Error> {
        let offer = &push.offer;
        let scope = PushScope::of(&self.member.state(), caller, &offer.name)?;

        // The client's plan proves nothing, and may be stale.
        let plan = self
            .plan_push(caller, offer)
            .await?
            .without_base(push.skipped);
        let record = Command::ImagePush {
            image: offer.name.clone(),
            id: offer.image.id.clone(),
        };
        self.write(caller, record).await?;

        let (contents, source) = match push.source {
            LayerSource::Client(contents) => {
                (contents, self.uploads.assemble(scope.clone(), parts))
            }
            LayerSource::Node(name) => {
                let failed = |error| failed_on(&name, &error);
                let node = self.node(&name).map_err(failed)?;
                node.export_image(&offer.name, push.skipped)
                    .await
                    .map_err(failed)?
            }
        };
        let contents = scope.admit(contents);
        contents.check(&offer.image.diff_ids)?;

        let receivers = plan.reused.keys().cloned().collect();
        let (feeds, loads) = ImageFeeds::open(|node| self.node(node), &offer.name, receivers);
        let archives = LayerArchives {
            offer,
            contents: &contents,
            reused: &plan.reused,
            source,
            feeds,
            executor,
            events,
        };
        let (written, loaded) = join(archives.write(push.skipped), loads).await;
        written?;

        let confirmations = loaded.into_iter().map(|(node, outcome)| async move {
            let outcome = match outcome {
                PushOutcome::Loaded => self.confirm_load(&node, offer).await,
                failed => failed,
            };
            (node, outcome)
        });
        let mut nodes = plan.settled;
        nodes.extend(join_all(confirmations).await);
        Ok(ImagePush {
            image: offer.name.clone(),
            nodes,
        })
    }

    /// Builds an image on a node, and returns the offer for the other nodes.
    pub(super) async fn build_image(
        &self,
        caller: &Caller,
        build: &NodeBuild,
        context: Box<dyn Archive>,
        events: &dyn ImageEvents,
    ) -> Result<ImageOffer, Error> {
        build.check(&self.member.state(), caller)?;
        let record = Command::ImagePush {
            image: build.temporary_name(),
            id: format!("build on {}", build.node),
        };
        self.write(caller, record).await?;

        let failed = |error| failed_on(&build.node, &error);
        let node = self.node(&build.node).map_err(failed)?;
        node.build_image(build, context, events)
            .await
            .map_err(failed)
    }

    /// Checks a load, because the containerd store also accepts an image that lacks layers.
    async fn confirm_load(&self, node: &NodeName, offer: &ImageOffer) -> PushOutcome {
        match self.layers_on(node, &offer.tag()).await {
            Ok(Some(images)) if !images.iter().any(|image| offer.is_loaded_as(image)) => {
                PushOutcome::Failed("the engine lacks a layer of the image".to_owned())
            }
            Ok(_) => PushOutcome::Loaded,
            Err(reason) => PushOutcome::Failed(reason),
        }
    }

    async fn layers_on(
        &self,
        node: &NodeName,
        prefix: &str,
    ) -> Result<Option<Vec<LayeredImage>>, String> {
        let images = async { self.node(node)?.image_layers(prefix).await };
        images.await.map_err(|error| error.to_string())
    }
}

fn failed_on(node: &NodeName, error: &NodeError) -> Error {
    Error::new(ErrorCode::DockerError, format!("{node}: {error}"))
}
