//! Tracks the images that this node has pulled, and removes those that are no longer needed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, stream};
use jaco_core::cluster::registry_logins as registries;
use jaco_core::id::NodeName;
use jaco_core::images::LocalImage;
use jaco_core::images::building::{BUILD_TIMEOUT, NodeBuild};
use jaco_core::images::copies::copy_name;
use jaco_core::images::layers::{ImageOffer, LayeredImage};
use jaco_core::images::pruning::{self, PruneSettings, Record, Removal};
use jaco_core::images::view::image::ImageRow;
use jaco_core::images::view::image_transfer::ImageEvent;
use jaco_core::ports::container_runtime::{
    Archive, ExportedImage, ImageEvents, PullProgress, RegistryLogin,
};
use jaco_core::ports::{Clock, Consensus, ContainerRuntime, RuntimeError, Sealer};
use jaco_core::time::Timestamp;

use super::durable_file::DurableFile;
use crate::config::Config;
use crate::ports::FileSystem;
use crate::supervisor::report_progress;

/// Name of the file in the data directory that records pulled images.
const FILE: &str = "images.json";
const CONCURRENT_LOOKUPS: usize = 16;

fn explained(image: &str, error: RuntimeError) -> RuntimeError {
    match error {
        RuntimeError::Pull(reason) => {
            RuntimeError::Pull(registries::with_login_hint(image, &reason))
        }
        other => other,
    }
}

/// Pulls, loads, builds and prunes the images of this node.
pub(crate) struct ImageService {
    node: NodeName,
    consensus: Arc<dyn Consensus>,
    runtime: Arc<dyn ContainerRuntime>,
    clock: Arc<dyn Clock>,
    sealer: Arc<dyn Sealer>,
    settings: PruneSettings,
    record: DurableFile<Record>,
    /// Held while pruning, so that only one prune runs at a time.
    prune_lock: tokio::sync::Mutex<()>,
    /// Held during a build, since builds share their limits and a temporary name.
    build_lock: tokio::sync::Mutex<()>,
}

impl ImageService {
    /// Loads the record of pulled images. Images without a record are never removed, so an
    /// unreadable record disables their cleanup.
    pub(crate) fn new(
        config: &Config,
        files: Arc<dyn FileSystem>,
        consensus: Arc<dyn Consensus>,
        runtime: Arc<dyn ContainerRuntime>,
        clock: Arc<dyn Clock>,
        sealer: Arc<dyn Sealer>,
    ) -> Self {
        Self {
            node: NodeName::new(&config.hostname),
            consensus,
            runtime,
            clock,
            sealer,
            settings: config.images,
            record: DurableFile::open_or_default(files, config.data_dir.join(FILE)),
            prune_lock: tokio::sync::Mutex::default(),
            build_lock: tokio::sync::Mutex::default(),
        }
    }

    /// Returns the registry login for an image, or `None` to pull anonymously.
    fn login(&self, image: &str) -> Option<RegistryLogin> {
        let state = self.consensus.snapshot();
        let (registry, credential) = registries::credential(&state.registries, image)?;

        let record = registry.record();
        let opened = self.sealer.open_text(&record, &credential.password_sealed);
        let password = match opened {
            Ok(password) => password,
            Err(error) => {
                tracing::warn!(subsystem = "runtime", %registry, %error, "failed to decrypt \
                    registry credential");
                return None;
            }
        };

        Some(RegistryLogin {
            server: registry.server().to_owned(),
            username: credential.username.clone(),
            password,
        })
    }

    /// Returns the digest that the registry reports for `image`.
    pub(crate) async fn registry_digest(&self, image: &str) -> Result<String, RuntimeError> {
        let login = self.login(image);
        let digest = self.runtime.registry_digest(image, login.as_ref()).await;
        digest.map_err(|error| explained(image, error))
    }

    /// Returns the digest or the error for each image.
    pub(crate) async fn registry_digests(
        &self,
        images: BTreeSet<String>,
    ) -> BTreeMap<String, Result<String, String>> {
        let look_up = |image: String| async move {
            let digest = self.registry_digest(&image).await;
            report_progress();
            (image, digest.map_err(|error| error.to_string()))
        };

        stream::iter(images)
            .map(look_up)
            .buffer_unordered(CONCURRENT_LOOKUPS)
            .collect()
            .await
    }

    /// Returns the name under which the engine has an image or its copy.
    pub(crate) async fn find(&self, reference: &str) -> Result<Option<String>, RuntimeError> {
        for name in [reference.to_owned(), copy_name(reference)] {
            if self.runtime.has_image(&name).await? {
                return Ok(Some(name));
            }
        }
        Ok(None)
    }

    /// Pulls an image and records it for later cleanup.
    pub(crate) async fn pull(
        &self,
        image: &str,
        platform: Option<&str>,
        progress: &(dyn Fn(PullProgress) + Send + Sync),
    ) -> Result<(), RuntimeError> {
        if self.consensus.snapshot().is_drill() {
            return Err(RuntimeError::Pull(
                "a drill takes images only from the store".to_owned(),
            ));
        }

        let before = self.runtime.images().await;
        let login = self.login(image);
        let pulled = self.runtime.pull(image, platform, login.as_ref(), progress);
        pulled.await.map_err(|error| explained(image, error))?;

        // If listing fails, the image still works; it is just never pruned.
        if let (Ok(before), Ok(after)) = (before, self.runtime.images().await) {
            let now = self.clock.now();
            self.record
                .update_best_effort(|record| record.pulled(image, &before, &after, now));
        }
        Ok(())
    }

    /// Loads an image pushed by an operator and records it for later cleanup.
    pub(crate) async fn load(
        &self,
        name: &str,
        archive: Box<dyn Archive>,
    ) -> Result<(), RuntimeError> {
        let before = self.runtime.images().await?;
        self.runtime.load(archive).await?;
        let after = self.runtime.images().await?;
        self.record_loaded(name, &before, &after)
    }

    /// Builds an image and records it for later cleanup.
    pub(crate) async fn build(
        &self,
        build: &NodeBuild,
        context: Box<dyn Archive>,
        events: &dyn ImageEvents,
    ) -> Result<ImageOffer, RuntimeError> {
        if self.build_lock.try_lock().is_err() {
            let notice = format!("waiting for another build on {}", self.node);
            events.send(ImageEvent::Output(notice)).await;
        }
        let _guard = self.build_lock.lock().await;

        let before = self.runtime.images().await?;
        let logins = self.logins_by_host();
        let built = self.runtime.build_image(build, &logins, context, events);
        let offer = tokio::time::timeout(BUILD_TIMEOUT, built)
            .await
            .map_err(|_| RuntimeError::Refused("the build exceeds one hour".to_owned()))??;

        let after = self.runtime.images().await?;
        self.record_loaded(&offer.name, &before, &after)?;
        Ok(offer)
    }

    /// Returns the logins that apply to any image of their registry. A builder takes one per host.
    fn logins_by_host(&self) -> Vec<RegistryLogin> {
        let state = self.consensus.snapshot();
        let hosts: BTreeSet<&str> = state.registries.keys().map(|name| name.host()).collect();
        hosts
            .into_iter()
            .filter_map(|host| self.login(&format!("{host}/any/image")))
            .collect()
    }

    /// Lists the images that have a tag with this prefix, with their layers.
    pub(crate) async fn layers(
        &self,
        prefix: &str,
    ) -> Result<Option<Vec<LayeredImage>>, RuntimeError> {
        self.runtime.image_layers(prefix).await
    }

    /// Exports an image without its first `skipped` layers.
    pub(crate) async fn export(
        &self,
        name: &str,
        skipped: usize,
    ) -> Result<ExportedImage, RuntimeError> {
        self.runtime.export_image(name, skipped).await
    }

    fn record_loaded(
        &self,
        name: &str,
        before: &[LocalImage],
        after: &[LocalImage],
    ) -> Result<(), RuntimeError> {
        if !after.iter().any(|image| image.has_name(name)) {
            let reason = format!("the archive is incomplete or does not contain \"{name}\"");
            return Err(RuntimeError::Refused(reason));
        }

        let now = self.clock.now();
        self.record
            .update_best_effort(|record| record.pulled(name, before, after, now));
        Ok(())
    }

    /// Lists all images in the engine.
    pub(crate) async fn list(&self) -> Result<Vec<ImageRow>, RuntimeError> {
        let images = self.runtime.images().await?;
        let rows = images.into_iter();
        Ok(self
            .record
            .read(|record| rows.map(|image| record.row(&self.node, image)).collect()))
    }

    /// Removes the images that have been unused for the configured time.
    pub(crate) async fn remove_expired(&self) -> Result<Vec<ImageRow>, RuntimeError> {
        self.remove_unused(self.settings).await
    }

    /// Removes unused images immediately, ignoring the retention time.
    pub(crate) async fn prune(&self) -> Result<Vec<ImageRow>, RuntimeError> {
        let keep = Duration::ZERO;
        self.remove_unused(PruneSettings {
            keep,
            ..self.settings
        })
        .await
    }

    /// Removes eligible images one at a time. Plans again after each, since an image may become
    /// needed in between.
    async fn remove_unused(&self, settings: PruneSettings) -> Result<Vec<ImageRow>, RuntimeError> {
        let _guard = self.prune_lock.lock().await;
        let mut removed = Vec::new();
        let mut tried = Vec::new();
        loop {
            report_progress();
            let now = self.clock.now();
            let images = self.runtime.images().await?;
            let plan = self.plan(&images, settings, now).await?;
            let next = plan
                .into_iter()
                .find(|removal| !tried.contains(&removal.id));
            let Some(removal) = next else {
                return Ok(removed);
            };

            let row = images
                .into_iter()
                .find(|image| image.id == removal.id)
                .map(|image| self.record.read(|record| record.row(&self.node, image)));

            match self.remove(&removal).await {
                Ok(()) => removed.extend(row),
                Err(error @ RuntimeError::Unreachable(_)) => return Err(error),
                Err(error) => {
                    let image = &removal.id;
                    tracing::warn!(subsystem = "runtime", image, %error, "failed to remove image");
                }
            }
            tried.push(removal.id);
        }
    }

    async fn plan(
        &self,
        images: &[LocalImage],
        settings: PruneSettings,
        now: Timestamp,
    ) -> Result<Vec<Removal>, RuntimeError> {
        let disk = self.runtime.disk().await?;
        let wanted = pruning::wanted(&self.consensus.snapshot(), &self.node);
        self.record
            .update_best_effort(|record| record.observe(images, &wanted, now));

        Ok(self
            .record
            .read(|record| pruning::plan(record, images, &wanted, disk, settings, now)))
    }

    async fn remove(&self, removal: &Removal) -> Result<(), RuntimeError> {
        for name in &removal.names {
            tracing::info!(subsystem = "runtime", image = name, "removing image");
            self.runtime.remove_image(name).await?;
        }
        Ok(())
    }
}
