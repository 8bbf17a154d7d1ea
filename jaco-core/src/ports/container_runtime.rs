//! The container engine on this node.

use std::collections::BTreeSet;
use std::pin::Pin;

use async_trait::async_trait;

use crate::cluster::builds::BuildTrace;
pub use crate::cluster::engine::{
    ContainerNetwork, ContainerRequest, ContainerStatus, Disk, Endpoint, EngineVolume,
    ForeignMount, HealthStatus, ImageDefaults, ObservedContainer, PullProgress, RuntimeError,
};
use crate::cluster::node::Engine;
use crate::id::ClusterId;
use crate::images::LocalImage;
use crate::images::building::NodeBuild;
use crate::images::contents::ImageContents;
use crate::images::layers::{ImageOffer, LayeredImage};
use crate::images::view::image_transfer::ImageEvent;
use crate::node::health::usage::Counters;
use crate::secret::Secret;

/// Starts, lists and removes containers. Ignores containers without the cluster's label. All calls
/// are idempotent, and a cancelled call may still have taken effect.
#[async_trait]
pub trait ContainerRuntime: Send + Sync + 'static {
    /// Returns the engine's version, architecture and capacity.
    async fn describe(&self) -> Result<Engine, RuntimeError>;

    /// Lists the cluster's containers on this node, in any state.
    async fn observe(&self, cluster: &ClusterId) -> Result<Vec<ObservedContainer>, RuntimeError>;

    /// Lists the writable mounts of the running containers that JACO has not created.
    async fn foreign_mounts(&self) -> Result<Vec<ForeignMount>, RuntimeError> {
        Ok(Vec::new())
    }

    /// Returns true if the engine has the image.
    async fn has_image(&self, image: &str) -> Result<bool, RuntimeError>;

    /// Returns the settings that a container inherits from an image.
    async fn image_defaults(&self, image: &str) -> Result<ImageDefaults, RuntimeError>;

    /// Lists the engine-named volumes of containers that predate JACO naming all volumes.
    async fn engine_volumes(&self, cluster: &ClusterId) -> Result<Vec<EngineVolume>, RuntimeError> {
        let _ = cluster;
        Ok(Vec::new())
    }

    /// Returns the digest of the index that `image` currently resolves to in its registry. Fails
    /// quickly if the registry does not respond.
    async fn registry_digest(
        &self,
        image: &str,
        login: Option<&RegistryLogin>,
    ) -> Result<String, RuntimeError>;

    /// Verifies a login with its registry.
    async fn check_login(&self, login: &RegistryLogin) -> Result<(), RuntimeError>;

    /// Lists all images in the engine.
    async fn images(&self) -> Result<Vec<LocalImage>, RuntimeError>;

    /// Removes a name from an image, and the image itself with its last name. Fails for the last
    /// name of an image that is in use. Succeeds if the name does not exist.
    async fn remove_image(&self, name: &str) -> Result<(), RuntimeError>;

    /// Returns the usage of the disk on which the engine stores images.
    async fn disk(&self) -> Result<Disk, RuntimeError>;

    /// Returns true if the engine uses its nftables firewall backend instead of iptables.
    async fn is_on_nftables(&self) -> Result<bool, RuntimeError> {
        Ok(false)
    }

    /// Pulls an image and reports the progress.
    async fn pull(
        &self,
        image: &str,
        platform: Option<&str>,
        login: Option<&RegistryLogin>,
        progress: &(dyn Fn(PullProgress) + Send + Sync),
    ) -> Result<(), RuntimeError>;

    /// Loads images from a `docker save` archive. Fails if the archive is truncated.
    async fn load(&self, archive: Box<dyn Archive>) -> Result<(), RuntimeError>;

    /// Lists the images that have a tag with this prefix, or all for an empty one. Archives may
    /// leave out their layers. `None` means that the engine needs complete archives.
    async fn image_layers(&self, prefix: &str) -> Result<Option<Vec<LayeredImage>>, RuntimeError>;

    /// Exports an image without its first `skipped` layers.
    async fn export_image(&self, name: &str, skipped: usize)
    -> Result<ExportedImage, RuntimeError>;

    /// Builds an image from a tar archive of its context. Dropping the call cancels the build.
    async fn build_image(
        &self,
        _build: &NodeBuild,
        _logins: &[RegistryLogin],
        _context: Box<dyn Archive>,
        _events: &dyn ImageEvents,
    ) -> Result<ImageOffer, RuntimeError> {
        Err(RuntimeError::Refused(
            "this engine cannot build images".to_owned(),
        ))
    }

    /// Creates a container with its volumes and files, starts it and returns the engine's id. If
    /// only the start fails, the container remains, so that the next observation shows why.
    async fn start(&self, request: &ContainerRequest) -> Result<String, RuntimeError>;

    /// Returns true if the engine implements [`Self::restart`].
    fn can_restart(&self) -> bool {
        false
    }

    /// Starts an existing container again, after stopping it if it runs. Fails with
    /// [`RuntimeError::Refused`] if only a new container can satisfy the request.
    async fn restart(
        &self,
        _container_id: &str,
        _request: &ContainerRequest,
    ) -> Result<(), RuntimeError> {
        Err(RuntimeError::Refused(
            "this engine cannot restart containers".to_owned(),
        ))
    }

    /// Stops a container and keeps it for [`Self::restart`]. Fails with [`RuntimeError::Refused`]
    /// if only its removal can stop it.
    async fn stop(&self, _container_id: &str) -> Result<(), RuntimeError> {
        Err(RuntimeError::Refused(
            "this engine cannot keep containers".to_owned(),
        ))
    }

    /// Runs a container's health check once, and returns true if it passes. The engine's own record
    /// of the health is not affected. Fails if the check exceeds its timeout.
    async fn check_health(&self, container_id: &str) -> Result<bool, RuntimeError> {
        let _ = container_id;
        Ok(false)
    }

    /// Returns the TCP ports that a container's image declares with `EXPOSE`.
    async fn exposed_ports(&self, container_id: &str) -> Result<BTreeSet<u16>, RuntimeError> {
        let _ = container_id;
        Ok(BTreeSet::new())
    }

    /// Returns the ID or the name of the container whose network this one was created in, if any.
    async fn network_owner(&self, container_id: &str) -> Result<Option<String>, RuntimeError>;

    /// Returns the CPU and memory counters of a running container.
    async fn usage(&self, container_id: &str) -> Result<Counters, RuntimeError>;

    /// Stops a container using its stop signal and grace period, then removes it and its disposable
    /// volumes. Succeeds if the container does not exist.
    async fn remove(&self, container_id: &str) -> Result<(), RuntimeError>;

    /// Works like [`Self::remove`], and awaits `last_read` while the container's log still exists.
    /// An engine that can stop a container without removing it does that first.
    async fn remove_after(
        &self,
        container_id: &str,
        last_read: LastRead<'_>,
    ) -> Result<(), RuntimeError>;

    /// Subscribes to changes of the cluster's containers. The subscription is active on return.
    async fn watch(&self, cluster: &ClusterId) -> Result<Box<dyn RuntimeEvents>, RuntimeError>;
}

/// Work that reads a container's log just before the container is removed.
pub type LastRead<'a> = Pin<Box<dyn Future<Output = ()> + Send + 'a>>;

/// The credentials for a registry.
#[derive(Clone, Debug)]
pub struct RegistryLogin {
    /// The server address that the engine uses for the registry.
    pub server: String,
    pub username: String,
    pub password: Secret,
}

/// A streamed tar archive.
#[async_trait]
pub trait Archive: Send + 'static {
    /// Returns the next chunk, `None` at the end, or an error if the stream is interrupted.
    async fn next(&mut self) -> Option<Result<Vec<u8>, String>>;
}

/// An image and the bytes of its layers, in order. No chunk spans two layers.
pub type ExportedImage = (ImageContents, Box<dyn Archive>);

/// The receiver of a build's output or a push's progress.
#[async_trait]
pub trait ImageEvents: Send + Sync {
    /// Passes on an event, and waits if the reader is slow.
    async fn send(&self, event: ImageEvent);

    /// Passes on the inputs of a source's build, just before its end.
    async fn trace(&self, _trace: BuildTrace) {}
}

/// A subscription to engine events.
#[async_trait]
pub trait RuntimeEvents: Send {
    /// Waits for the next change. `Err` means that the stream broke: subscribe and list again.
    async fn changed(&mut self) -> Result<(), RuntimeError>;
}
