//! Gets images from other nodes and from the store. See `jaco_core::images::copies`.

use std::sync::Arc;

use async_trait::async_trait;
use futures::future::{join, join_all};
use jaco_core::cluster::queries::images::ClusterImage;
use jaco_core::id::NodeName;
use jaco_core::images::LocalImage;
use jaco_core::images::contents::layers_of_config;
use jaco_core::images::copies::{is_compatible, load_names};
use jaco_core::images::layers::{ImageOffer, LayeredImage};
use jaco_core::images::view::image::PushOutcome;
use jaco_core::images::view::image_transfer::ImageEvent;
use jaco_core::ports::NodeApi;
use jaco_core::ports::container_runtime::{ExportedImage, ImageEvents};
use jaco_core::ports::node_api::Dial;

use super::copy_error::CopyError;
use super::image_feeds::ImageFeeds;
use super::images::ImageService;
use super::layer_archives::LayerArchives;
use super::snapshot_store::StoreService;
use crate::member::LocalMember;
use crate::supervisor::report_progress;

/// This node's access to the images of the cluster.
#[derive(Clone)]
pub(crate) struct ImageCopies {
    pub(crate) member: LocalMember,
    pub(crate) images: Arc<ImageService>,
    pub(crate) local: Arc<dyn NodeApi>,
    pub(crate) dial: Dial<dyn NodeApi>,
    pub(crate) store: StoreService,
}

/// An image in the engine of a node.
struct HeldImage {
    node: NodeName,
    api: Arc<dyn NodeApi>,
    image: LocalImage,
}

impl ImageCopies {
    /// Ensures that the engine has an image, from its registry or else from the cluster.
    pub(crate) async fn ensure(&self, image: &ClusterImage) -> Result<(), CopyError> {
        if self.images.find(&image.reference).await?.is_some() {
            return Ok(());
        }
        if !image.is_pullable {
            return self.copy(image).await;
        }

        let pull = self
            .images
            .pull(&image.reference, image.platform.as_deref(), &|_| {});
        let Err(unpulled) = pull.await else {
            return Ok(());
        };
        self.copy(image)
            .await
            .map_err(|error| CopyError::Failed(format!("{unpulled}; {error}")))
    }

    /// Copies an image from another node, or else from the store.
    pub(crate) async fn copy(&self, image: &ClusterImage) -> Result<(), CopyError> {
        let state = self.member.state();
        let mut held = self.survey().await;
        let names = load_names(image, held.iter().map(|held| &held.image));
        held.retain(|held| {
            held.image.provides(&image.reference)
                && is_compatible(&state, &self.member.name, &held.node)
        });

        let mut failure = on_no_node();
        for source in &held {
            match self
                .load_until_found(image, &names, || source.export())
                .await
            {
                Ok(()) => return Ok(()),
                Err(error) => failure = error,
            }
        }

        if state.volume_copies.store.is_none() {
            return Err(failure);
        }
        let store = self.store.states()?;
        let chunks = store.find_image(&image.reference).await?.ok_or(failure)?;
        self.load_until_found(image, &names, || store.read_image(&chunks))
            .await
    }

    /// Exports an image from any node that has it.
    pub(crate) async fn export(&self, image: &ClusterImage) -> Result<ExportedImage, CopyError> {
        let mut held = self.survey().await;
        if !held
            .iter()
            .any(|held| held.image.provides(&image.reference))
        {
            self.ensure(image).await?;
            held = self.survey().await;
        }
        held.retain(|held| held.image.provides(&image.reference));
        held.sort_by_key(|held| held.node != self.member.name);

        let mut failure = on_no_node();
        for source in held {
            match source.export().await {
                Ok(exported) => return Ok(exported),
                Err(error) => failure = error,
            }
        }
        Err(failure)
    }

    /// Lists the images of all nodes that respond.
    async fn survey(&self) -> Vec<HeldImage> {
        let state = self.member.state();
        let mut listings = Vec::new();

        for node in state
            .nodes
            .values()
            .filter(|node| !state.is_lost(&node.name))
        {
            listings.push(async move {
                let api = if node.name == self.member.name {
                    Arc::clone(&self.local)
                } else {
                    (self.dial)(&node.cluster_address).ok()?
                };

                let rows = api.images(false).await.ok()?.into_iter();
                let held = rows.map(|row| HeldImage {
                    node: node.name.clone(),
                    api: Arc::clone(&api),
                    image: row.image,
                });
                Some(Vec::from_iter(held))
            });
        }
        join_all(listings)
            .await
            .into_iter()
            .flatten()
            .flatten()
            .collect()
    }

    /// Tries each name, since an engine with another image store computes another ID.
    async fn load_until_found<F: Future<Output = Result<ExportedImage, CopyError>>>(
        &self,
        image: &ClusterImage,
        names: &[String],
        export: impl Fn() -> F,
    ) -> Result<(), CopyError> {
        for name in names {
            self.load(name, export().await?).await?;
            if self.images.find(&image.reference).await?.is_some() {
                tracing::info!(subsystem = "runtime", image = image.name, "copied image");
                return Ok(());
            }
        }
        Err(CopyError::Failed("Docker has not kept its copy".to_owned()))
    }

    /// Verifies the layers of an image while the engine loads them.
    async fn load(&self, name: &str, (contents, source): ExportedImage) -> Result<(), CopyError> {
        let diff_ids = layers_of_config(&contents.config)?;
        contents.check(&diff_ids)?;
        let offer = ImageOffer::new(
            name,
            LayeredImage {
                diff_ids,
                ..LayeredImage::default()
            },
        );

        let node = &self.member.name;
        let (feeds, loads) =
            ImageFeeds::open(|_| Ok(Arc::clone(&self.local)), name, vec![node.clone()]);
        let archives = LayerArchives {
            offer: &offer,
            contents: &contents,
            reused: &[(node.clone(), 0)].into(),
            source,
            feeds,
            executor: Arc::clone(&self.member.executor),
            events: &CopyProgress,
        };

        let (written, mut loaded) = join(archives.write(0), loads).await;
        written?;
        match loaded.pop() {
            Some((_, PushOutcome::Failed(reason))) => Err(CopyError::Failed(reason)),
            _ => Ok(()),
        }
    }
}

impl HeldImage {
    async fn export(&self) -> Result<ExportedImage, CopyError> {
        let exported = self.api.export_image(&self.image.id, 0).await;

        exported.map_err(|error| CopyError::Failed(format!("{}: {error}", self.node)))
    }
}

fn on_no_node() -> CopyError {
    CopyError::Failed("no reachable node has it".to_owned())
}

struct CopyProgress;

#[async_trait]
impl ImageEvents for CopyProgress {
    async fn send(&self, _: ImageEvent) {
        report_progress();
    }
}
