//! The Docker Engine adapter for containers, logs, volumes and bridges. See
//! `docs/concepts/containers.md`.
//!
//! This module makes no decisions: it converts requests, sends them in the order that the engine
//! requires and converts the responses. The engine need not be running when the adapter is created.
//! Every call has a deadline, so a hung engine causes an error.
//!
//! These are the main modules:
//!
//! | modules | subject |
//! |---|---|
//! | `engine` | the API version and timeouts |
//! | `lifecycle`, `convert`, `hooks` | containers, their settings and their hooks |
//! | `files` | secrets and configs on the host |
//! | `volume_store`, `helpers`, `guard` | copies of volumes |

mod archives;
mod attached;
mod build;
mod build_limits;
mod convert;
mod disks;
mod engine;
mod error;
mod exec;
mod exec_kill;
mod files;
mod forward;
mod guard;
mod guard_folder;
mod helper_set;
mod helpers;
mod hooks;
mod idle_helper;
mod images;
mod inspections;
mod launch;
mod layers;
mod lifecycle;
mod logs;
mod mounts;
mod networks;
mod observe;
mod pull;
mod registry;
mod roles;
mod tar_end;
mod usage;
mod volume_entries;
mod volume_store;
mod volumes;
mod watch;
mod worker;
mod worker_container;
mod worker_privileges;
mod writable_files;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock, Weak};

use async_trait::async_trait;
use attached::Attached;
pub use build_limits::{LIMIT_COMMAND, run_limit};
use engine::DockerEngine;
pub use exec_kill::{KILL_COMMAND, run_kill};
use files::FileStore;
pub use guard::{GUARD_COMMAND, run_guard};
pub use helper_set::DockerHelpers;
use inspections::InspectionCache;
use jaco_core::cluster::node::Engine as EngineFacts;
use jaco_core::id::{ClusterId, ReplicaId};
use jaco_core::images::LocalImage;
use jaco_core::images::building::NodeBuild;
use jaco_core::images::layers::{ImageOffer, LayeredImage};
use jaco_core::network::bridges::{Bridge, ObservedBridge};
use jaco_core::node::health::usage::Counters;
use jaco_core::ports::container_logs::{LogLine, LogLines, LogOptions};
use jaco_core::ports::container_runtime::{
    Archive, ContainerRequest, Disk, EngineVolume, ExportedImage, ForeignMount, ImageDefaults,
    ImageEvents, LastRead, ObservedContainer, PullProgress, RegistryLogin, RuntimeEvents,
};
use jaco_core::ports::{BridgeNetworks, ContainerLogs, ContainerRuntime, RuntimeError};
use lifecycle::Lifecycle;
use parking_lot::Mutex;
pub use worker_container::WORKER_COMMAND;

/// A client for one Docker Engine, with API 1.41 or later.
#[derive(Debug)]
pub struct DockerRuntime {
    lifecycle: Lifecycle,
    /// The cache of the current event stream.
    inspections: Mutex<Weak<InspectionCache>>,
    /// Empty until [`DockerHelpers::new`] has the path of `jaco`.
    launcher: OnceLock<launch::HelperLauncher>,
}

impl DockerRuntime {
    /// Creates a client for the engine at `docker_host` (`unix:///…`), without connecting yet.
    /// Secrets and configs of containers are written under `files_dir`, which should be on a tmpfs
    /// that the engine sees at the same path.
    pub fn connect(docker_host: &str, files_dir: PathBuf) -> Self {
        Self {
            lifecycle: Lifecycle {
                engine: Arc::new(DockerEngine::new(docker_host)),
                files: FileStore::new(files_dir),
                attached: Attached::default(),
                guard: OnceLock::new(),
            },
            inspections: Mutex::default(),
            launcher: OnceLock::new(),
        }
    }

    /// Writes large binds under `directory`, which is on a disk, and not under `files_dir`.
    ///
    /// # Errors
    ///
    /// Fails if the directory cannot be created or cleaned up.
    pub fn with_large_files_in(mut self, directory: PathBuf) -> std::io::Result<Self> {
        self.lifecycle.files.use_disk(directory)?;
        Ok(self)
    }

    /// Empties the cache. A failed `post_start` kills its container, and the next observation may
    /// precede that event, and report the container as running.
    fn forget_inspections(&self) {
        if let Some(cache) = self.inspections.lock().upgrade() {
            cache.clear();
        }
    }

    fn engine(&self) -> &Arc<DockerEngine> {
        &self.lifecycle.engine
    }
}

#[async_trait]
impl ContainerRuntime for DockerRuntime {
    async fn describe(&self) -> Result<EngineFacts, RuntimeError> {
        Ok(observe::describe(self.engine()).await?)
    }

    async fn observe(&self, cluster: &ClusterId) -> Result<Vec<ObservedContainer>, RuntimeError> {
        let cache = self.inspections.lock().upgrade().unwrap_or_default();
        Ok(observe::observe(self.engine(), cluster, &cache).await?)
    }

    async fn has_image(&self, image: &str) -> Result<bool, RuntimeError> {
        images::has(self.engine(), image).await
    }

    async fn image_defaults(&self, image: &str) -> Result<ImageDefaults, RuntimeError> {
        images::defaults(self.engine(), image).await
    }

    async fn engine_volumes(&self, cluster: &ClusterId) -> Result<Vec<EngineVolume>, RuntimeError> {
        Ok(volumes::named_by_engine(self.engine(), cluster).await?)
    }

    async fn registry_digest(
        &self,
        image: &str,
        login: Option<&RegistryLogin>,
    ) -> Result<String, RuntimeError> {
        registry::digest(self.engine(), image, login).await
    }

    async fn check_login(&self, login: &RegistryLogin) -> Result<(), RuntimeError> {
        registry::check_login(self.engine(), login).await
    }

    async fn images(&self) -> Result<Vec<LocalImage>, RuntimeError> {
        Ok(images::list(self.engine()).await?)
    }

    async fn remove_image(&self, name: &str) -> Result<(), RuntimeError> {
        images::remove(self.engine(), name).await
    }

    async fn disk(&self) -> Result<Disk, RuntimeError> {
        images::disk(self.engine()).await
    }

    async fn foreign_mounts(&self) -> Result<Vec<ForeignMount>, RuntimeError> {
        Ok(roles::foreign_mounts(self.engine()).await?)
    }

    async fn is_on_nftables(&self) -> Result<bool, RuntimeError> {
        Ok(networks::is_on_nftables(self.engine()).await?)
    }

    async fn pull(
        &self,
        image: &str,
        platform: Option<&str>,
        login: Option<&RegistryLogin>,
        progress: &(dyn Fn(PullProgress) + Send + Sync),
    ) -> Result<(), RuntimeError> {
        pull::pull(self.engine(), image, platform, login, progress).await
    }

    async fn load(&self, archive: Box<dyn Archive>) -> Result<(), RuntimeError> {
        images::load(self.engine(), archive).await
    }

    async fn image_layers(&self, prefix: &str) -> Result<Option<Vec<LayeredImage>>, RuntimeError> {
        Ok(Some(layers::list(self.engine(), prefix).await?))
    }

    async fn export_image(
        &self,
        name: &str,
        skipped: usize,
    ) -> Result<ExportedImage, RuntimeError> {
        layers::export(self.engine(), name, skipped).await
    }

    async fn build_image(
        &self,
        build: &NodeBuild,
        logins: &[RegistryLogin],
        context: Box<dyn Archive>,
        events: &dyn ImageEvents,
    ) -> Result<ImageOffer, RuntimeError> {
        let files = &self.lifecycle.files;
        build::build(
            self.engine(),
            files,
            self.launcher.get(),
            build,
            logins,
            context,
            events,
        )
        .await
    }

    async fn start(&self, request: &ContainerRequest) -> Result<String, RuntimeError> {
        let started = self.lifecycle.start(request).await;
        started.inspect_err(|_| self.forget_inspections())
    }

    fn can_restart(&self) -> bool {
        true
    }

    async fn restart(
        &self,
        container_id: &str,
        request: &ContainerRequest,
    ) -> Result<(), RuntimeError> {
        let restarted = self.lifecycle.restart(container_id, request).await;
        restarted.inspect_err(|_| self.forget_inspections())
    }

    async fn stop(&self, container_id: &str) -> Result<(), RuntimeError> {
        let stopped = self.lifecycle.halt(container_id).await;
        // The engine's event may arrive after the next listing.
        self.forget_inspections();
        stopped
    }

    async fn check_health(&self, container_id: &str) -> Result<bool, RuntimeError> {
        hooks::check_health(self.engine(), container_id).await
    }

    async fn exposed_ports(&self, container_id: &str) -> Result<BTreeSet<u16>, RuntimeError> {
        let cache = self.inspections.lock().upgrade().unwrap_or_default();
        Ok(observe::exposed_ports(self.engine(), &cache, container_id).await?)
    }

    async fn network_owner(&self, container_id: &str) -> Result<Option<String>, RuntimeError> {
        let cache = self.inspections.lock().upgrade().unwrap_or_default();
        Ok(observe::network_owner(self.engine(), &cache, container_id).await?)
    }

    async fn usage(&self, container_id: &str) -> Result<Counters, RuntimeError> {
        Ok(usage::usage(self.engine(), container_id).await?)
    }

    async fn remove(&self, container_id: &str) -> Result<(), RuntimeError> {
        self.remove_after(container_id, Box::pin(async {})).await
    }

    async fn remove_after(
        &self,
        container_id: &str,
        last_read: LastRead<'_>,
    ) -> Result<(), RuntimeError> {
        self.lifecycle.remove(container_id, last_read).await
    }

    async fn watch(&self, cluster: &ClusterId) -> Result<Box<dyn RuntimeEvents>, RuntimeError> {
        let cache = Arc::new(InspectionCache::default());
        let events = watch::subscribe(self.engine(), cluster, Arc::clone(&cache)).await?;
        *self.inspections.lock() = Arc::downgrade(&cache);
        Ok(Box::new(events))
    }
}

#[async_trait]
impl ContainerLogs for DockerRuntime {
    async fn failed_check(&self, replica: &ReplicaId) -> Result<Option<LogLine>, RuntimeError> {
        let container = logs::inspect_replica(self.engine(), replica).await?;
        Ok(logs::failed_check(container))
    }

    async fn open(
        &self,
        replica: &ReplicaId,
        options: &LogOptions,
    ) -> Result<Box<dyn LogLines>, RuntimeError> {
        let log = logs::open(self.engine(), replica, options).await?;
        Ok(Box::new(log))
    }
}

#[async_trait]
impl BridgeNetworks for DockerRuntime {
    async fn observe(&self, cluster: &ClusterId) -> Result<Vec<ObservedBridge>, RuntimeError> {
        Ok(networks::observe(self.engine(), cluster).await?)
    }

    async fn ensure(&self, bridge: &Bridge) -> Result<(), RuntimeError> {
        networks::ensure(self.engine(), bridge).await
    }

    async fn remove(&self, engine_name: &str) -> Result<(), RuntimeError> {
        networks::remove(self.engine(), engine_name).await
    }
}
