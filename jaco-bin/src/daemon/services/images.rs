//! The images of this node: remembers which ones it has pulled, and removes those that nothing
//! needs.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use jaco_core::id::NodeName;
use jaco_core::images::LocalImage;
use jaco_core::images::pruning::{self, PruneSettings, Record, Removal};
use jaco_core::images::registries;
use jaco_core::ports::container_runtime::{Archive, PullProgress, RegistryLogin};
use jaco_core::ports::{Clock, Consensus, ContainerRuntime, RuntimeError, Sealer};
use jaco_core::time::Timestamp;
use jaco_core::view::image::ImageRow;
use parking_lot::Mutex;

use crate::daemon::config::Config;
use crate::daemon::identity;
use crate::daemon::supervisor::report_progress;

/// The record of pulled images in the data directory.
const FILE: &str = "images.json";

fn explained(image: &str, error: RuntimeError) -> RuntimeError {
    match error {
        RuntimeError::Pull(reason) => RuntimeError::Pull(registries::explained(image, &reason)),
        other => other,
    }
}

/// The images of this node.
pub(crate) struct ImageService {
    node: NodeName,
    consensus: Arc<dyn Consensus>,
    runtime: Arc<dyn ContainerRuntime>,
    clock: Arc<dyn Clock>,
    sealer: Arc<dyn Sealer>,
    settings: PruneSettings,
    path: PathBuf,
    record: Mutex<Record>,
    /// Held while images are removed: by one at a time.
    tidying: tokio::sync::Mutex<()>,
}

impl ImageService {
    /// Reads what this node has fetched before. Images that are not in a record stay for ever, so
    /// one that cannot be read removes nothing.
    pub(crate) fn new(
        config: &Config,
        consensus: Arc<dyn Consensus>,
        runtime: Arc<dyn ContainerRuntime>,
        clock: Arc<dyn Clock>,
        sealer: Arc<dyn Sealer>,
    ) -> Self {
        let path = config.data_dir.join(FILE);
        let record = match std::fs::read(&path) {
            Ok(json) => serde_json::from_slice(&json).map_err(io::Error::other),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Record::default()),
            Err(error) => Err(error),
        };
        let record = record.unwrap_or_else(|error| {
            let path = path.display();
            tracing::warn!(subsystem = "runtime", %error, "{path}: earlier images stay");
            Record::default()
        });
        Self {
            node: NodeName::new(&config.hostname),
            consensus,
            runtime,
            clock,
            sealer,
            settings: config.images,
            path,
            record: Mutex::new(record),
            tidying: tokio::sync::Mutex::default(),
        }
    }

    /// Changes the record, on the disk too.
    fn note(&self, change: impl FnOnce(&mut Record)) {
        let mut record = self.record.lock();
        let before = record.clone();
        change(&mut record);
        if *record == before {
            return;
        }
        let json = serde_json::to_vec(&*record).map_err(io::Error::other);
        if let Err(error) = json.and_then(|json| identity::write_secret(&self.path, &json)) {
            let path = self.path.display();
            tracing::warn!(subsystem = "runtime", %error, "{path}: write");
        }
    }

    /// What an image is pulled with; none for a public one.
    fn login(&self, image: &str) -> Option<RegistryLogin> {
        let state = self.consensus.snapshot();
        let (registry, credential) = registries::credential(&state.registries, image)?;
        let record = registry.record();
        let opened = self.sealer.open_text(&record, &credential.password_sealed);
        let password = match opened {
            Ok(password) => password,
            Err(error) => {
                tracing::warn!(subsystem = "runtime", %registry, %error, "read credential");
                return None;
            }
        };
        Some(RegistryLogin {
            server: registry.server().to_owned(),
            username: credential.username.clone(),
            password,
        })
    }

    /// The digest that the registry has under this name.
    pub(crate) async fn registry_digest(&self, image: &str) -> Result<String, RuntimeError> {
        let login = self.login(image);
        let digest = self.runtime.registry_digest(image, login.as_ref()).await;
        digest.map_err(|error| explained(image, error))
    }

    /// Fetches an image, and notes what that has brought.
    pub(crate) async fn pull(
        &self,
        image: &str,
        platform: Option<&str>,
        progress: &(dyn Fn(PullProgress) + Send + Sync),
    ) -> Result<(), RuntimeError> {
        let before = self.runtime.images().await;
        let login = self.login(image);
        let pulled = self.runtime.pull(image, platform, login.as_ref(), progress);
        pulled.await.map_err(|error| explained(image, error))?;
        // What cannot be noted stays for ever, and serves as well.
        if let (Ok(before), Ok(after)) = (before, self.runtime.images().await) {
            let now = self.clock.now();
            self.note(|record| record.pulled(image, &before, &after, now));
        }
        Ok(())
    }

    /// Takes an image that the operator gives, as one that it may remove again.
    pub(crate) async fn load(
        &self,
        name: &str,
        archive: Box<dyn Archive>,
    ) -> Result<(), RuntimeError> {
        let before = self.runtime.images().await?;
        self.runtime.load(archive).await?;
        let after = self.runtime.images().await?;
        self.note_loaded(name, &before, &after)
    }

    fn note_loaded(
        &self,
        name: &str,
        before: &[LocalImage],
        after: &[LocalImage],
    ) -> Result<(), RuntimeError> {
        if !after.iter().any(|image| image.is_called(name)) {
            let reason = format!("the archive is incomplete, or lacks \"{name}\"");
            return Err(RuntimeError::Refused(reason));
        }
        let now = self.clock.now();
        self.note(|record| record.pulled(name, before, after, now));
        Ok(())
    }

    /// Every image of the engine.
    pub(crate) async fn list(&self) -> Result<Vec<ImageRow>, RuntimeError> {
        let images = self.runtime.images().await?;
        let record = self.record.lock();
        let rows = images.into_iter();
        Ok(rows.map(|image| record.row(&self.node, image)).collect())
    }

    /// Removes the images that have been unused for the configured time.
    pub(crate) async fn remove_expired(&self) -> Result<Vec<ImageRow>, RuntimeError> {
        self.remove_unused(self.settings).await
    }

    /// Removes now what would go later.
    pub(crate) async fn prune(&self) -> Result<Vec<ImageRow>, RuntimeError> {
        let keep = Duration::ZERO;
        self.remove_unused(PruneSettings {
            keep,
            ..self.settings
        })
        .await
    }

    /// Removes what is due, one after the other: what is needed may change meanwhile.
    async fn remove_unused(&self, settings: PruneSettings) -> Result<Vec<ImageRow>, RuntimeError> {
        let _alone = self.tidying.lock().await;
        let mut gone = Vec::new();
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
                return Ok(gone);
            };
            let row = images.into_iter().find(|image| image.id == removal.id);
            let row = row.map(|image| {
                let record = self.record.lock();
                record.row(&self.node, image)
            });
            match self.remove(&removal).await {
                Ok(()) => gone.extend(row),
                Err(error @ RuntimeError::Unreachable(_)) => return Err(error),
                Err(error) => {
                    let image = &removal.id;
                    tracing::warn!(subsystem = "runtime", image, %error, "remove image");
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
        self.note(|record| record.look(images, &wanted, now));
        let record = self.record.lock();
        Ok(pruning::plan(&record, images, &wanted, disk, settings, now))
    }

    async fn remove(&self, removal: &Removal) -> Result<(), RuntimeError> {
        for name in &removal.names {
            tracing::info!(subsystem = "runtime", image = name, "removing image");
            self.runtime.remove_image(name).await?;
        }
        Ok(())
    }
}
