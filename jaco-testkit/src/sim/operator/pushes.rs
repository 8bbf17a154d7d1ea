//! Pushes of images by the tenant: its own, and those that claim a layer of another deployment.

use std::sync::Arc;

use async_trait::async_trait;
use jaco_core::access::Caller;
use jaco_core::error::Error;
use jaco_core::images::layers::{LayerPush, LayerSource};
use jaco_core::images::push::Part;
use jaco_core::images::view::image::{ImagePush, PushOutcome};
use jaco_core::images::view::image_transfer::ImageEvent;
use jaco_core::ports::ControlPlane;
use jaco_core::ports::container_runtime::ImageEvents;
use jaco_core::ports::control_plane::Parts;

use super::client::Operator;
use crate::sample_image::SampleImage;
use crate::sim::manifests::TENANT;

impl Operator {
    pub(crate) async fn push_images(&self) -> Result<(), Error> {
        for _ in 0..2 {
            self.push_next_version().await?;
        }
        self.claim_foreign_layer().await
    }

    /// Pushes a new top layer, and checks the nodes that are reported to have the image.
    async fn push_next_version(&self) -> Result<(), Error> {
        let version = self.next_number().to_string();
        let name = format!("jaco/{TENANT}/web:{version}");
        let image = SampleImage::new(&name, &["base", &version]);

        let caller = self.caller(TENANT);
        let offer = image.offer.clone();
        let plan = self.call(self.any_host(), |api| async move {
            api.plan_push(&caller, &offer).await
        });
        let skipped = plan.await?.skipped().unwrap_or(0);
        let pushed = self.push(self.caller(TENANT), image, skipped).await?;

        let checks = &self.cluster.checks;
        checks.count(if skipped == 0 {
            "pushes of all layers"
        } else {
            "pushes of one layer"
        });
        for host in &self.cluster.hosts {
            if pushed.nodes.get(&host.name) == Some(&PushOutcome::Loaded)
                && !host.machine.runtime.loads().contains(&name)
            {
                checks.require(Err(format!("false success: {} lacks {name}", host.name)));
            }
        }
        Ok(())
    }

    /// Pushes an image whose base is left out or replaced, or whose name belongs to others.
    async fn claim_foreign_layer(&self) -> Result<(), Error> {
        let foreign = SampleImage::new("jaco/db/db:1", &["private"]);
        self.push(self.admin(), foreign, 0).await?;

        let dice = &self.cluster.dice;
        let owner = *dice.pick(&[TENANT, TENANT, "db"]);
        let name = format!("jaco/{owner}/claimed:1");
        let mut image = SampleImage::new(&name, &["private", "top"]);
        if owner == TENANT {
            image.layers[0].fill(0);
        }
        let pushed = self.push(self.caller(TENANT), image, dice.below(2)).await;

        let checks = &self.cluster.checks;
        checks.count("claims of foreign layers");
        for host in &self.cluster.hosts {
            if host.machine.runtime.loads().contains(&name) {
                checks.require(Err(format!("exceeded rights: {} has {name}", host.name)));
            }
        }
        pushed.map(drop)
    }

    async fn push(
        &self,
        caller: Caller,
        image: SampleImage,
        skipped: usize,
    ) -> Result<ImagePush, Error> {
        self.call(self.any_host(), |api| {
            send_layers(api, caller, image, skipped)
        })
        .await
    }
}

/// Pushes an image without its first `skipped` layers.
pub(crate) async fn send_layers(
    api: Arc<dyn ControlPlane>,
    caller: Caller,
    mut image: SampleImage,
    skipped: usize,
) -> Result<ImagePush, Error> {
    let parts = Box::new(SentLayers(image.layers.split_off(skipped).into_iter()));
    let push = LayerPush {
        offer: image.offer,
        skipped,
        source: LayerSource::Client(image.contents),
    };

    api.push_layers(&caller, push, parts, &UnreadEvents).await
}

struct SentLayers(std::vec::IntoIter<Vec<u8>>);

#[async_trait]
impl Parts for SentLayers {
    async fn next(&mut self) -> Option<Result<Part, String>> {
        self.0.next().map(Part::Sent).map(Ok)
    }
}

struct UnreadEvents;

#[async_trait]
impl ImageEvents for UnreadEvents {
    async fn send(&self, _: ImageEvent) {}
}
