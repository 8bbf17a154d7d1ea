//! The containers, images and networks of a simulated engine.

use async_trait::async_trait;
use jaco_core::cluster::node::Engine;
use jaco_core::id::{ClusterId, ReplicaId};
use jaco_core::images::LocalImage;
use jaco_core::images::layers::LayeredImage;
use jaco_core::network::bridges::{Bridge, ObservedBridge};
use jaco_core::node::health::usage::Counters;
use jaco_core::ports::container_logs::{LogLines, LogOptions};
use jaco_core::ports::container_runtime::{
    Archive, ContainerRequest, Disk, ExportedImage, ImageDefaults, LastRead, ObservedContainer,
    PullProgress, RegistryLogin, RuntimeEvents,
};
use jaco_core::ports::{BridgeNetworks, ContainerLogs, ContainerRuntime, RuntimeError};

use super::access::HostAccess;
use super::application;
use crate::sim::manifests::{IMAGE_WITH_VOLUME, SimContainer, UNPULLABLE_IMAGE};

#[async_trait]
impl ContainerRuntime for HostAccess {
    async fn describe(&self) -> Result<Engine, RuntimeError> {
        self.query(self.runtime().describe()).await
    }

    async fn observe(&self, cluster: &ClusterId) -> Result<Vec<ObservedContainer>, RuntimeError> {
        self.query(self.runtime().observe(cluster)).await
    }

    async fn has_image(&self, image: &str) -> Result<bool, RuntimeError> {
        self.query(self.runtime().has_image(image)).await
    }

    async fn image_defaults(&self, image: &str) -> Result<ImageDefaults, RuntimeError> {
        let declared = image
            .starts_with(IMAGE_WITH_VOLUME)
            .then(|| "/data".to_owned());
        let defaults = ImageDefaults {
            volumes: Vec::from_iter(declared),
            ..ImageDefaults::default()
        };
        self.query(async { Ok(defaults) }).await
    }

    async fn registry_digest(
        &self,
        image: &str,
        login: Option<&RegistryLogin>,
    ) -> Result<String, RuntimeError> {
        self.query(self.runtime().registry_digest(image, login))
            .await
    }

    async fn check_login(&self, login: &RegistryLogin) -> Result<(), RuntimeError> {
        self.query(self.runtime().check_login(login)).await
    }

    async fn images(&self) -> Result<Vec<LocalImage>, RuntimeError> {
        self.query(self.runtime().images()).await
    }

    async fn remove_image(&self, name: &str) -> Result<(), RuntimeError> {
        let name = name.to_owned();
        self.change(|this| async move { this.runtime().remove_image(&name).await })
            .await
    }

    async fn disk(&self) -> Result<Disk, RuntimeError> {
        self.query(self.runtime().disk()).await
    }

    async fn pull(
        &self,
        image: &str,
        platform: Option<&str>,
        login: Option<&RegistryLogin>,
        progress: &(dyn Fn(PullProgress) + Send + Sync),
    ) -> Result<(), RuntimeError> {
        self.delay(50..2_000).await;
        if image.starts_with(UNPULLABLE_IMAGE) || self.fails(4) {
            return Err(RuntimeError::Pull("a layer is unavailable".to_owned()));
        }

        self.query(self.runtime().pull(image, platform, login, progress))
            .await
    }

    async fn load(&self, archive: Box<dyn Archive>) -> Result<(), RuntimeError> {
        self.query(ContainerRuntime::load(self.runtime(), archive))
            .await
    }

    async fn image_layers(&self, prefix: &str) -> Result<Option<Vec<LayeredImage>>, RuntimeError> {
        self.query(self.runtime().image_layers(prefix)).await
    }

    async fn export_image(
        &self,
        name: &str,
        skipped: usize,
    ) -> Result<ExportedImage, RuntimeError> {
        self.query(self.runtime().export_image(name, skipped)).await
    }

    async fn start(&self, request: &ContainerRequest) -> Result<String, RuntimeError> {
        let created = request.clone();
        let id = self
            .change(|this| async move { this.runtime().create(&created) })
            .await?;

        let request = request.clone();
        self.change(|this| async move {
            if this.fails(8) {
                return Err(RuntimeError::Refused("the runtime has failed".to_owned()));
            }
            application::launch(&this, &id, request).await?;
            Ok(id)
        })
        .await
    }

    async fn usage(&self, container_id: &str) -> Result<Counters, RuntimeError> {
        self.query(self.runtime().usage(container_id)).await
    }

    async fn remove(&self, container_id: &str) -> Result<(), RuntimeError> {
        self.remove_after(container_id, Box::pin(async {})).await
    }

    async fn remove_after(
        &self,
        container_id: &str,
        last_read: LastRead<'_>,
    ) -> Result<(), RuntimeError> {
        let id = container_id.to_owned();
        self.change(|this| async move {
            application::stop(&this, &id).await;
            Ok(())
        })
        .await?;
        last_read.await;

        let id = container_id.to_owned();
        self.change(|this| async move { this.runtime().remove(&id).await })
            .await
    }

    async fn watch(&self, cluster: &ClusterId) -> Result<Box<dyn RuntimeEvents>, RuntimeError> {
        self.query(self.runtime().watch(cluster)).await
    }

    async fn network_owner(&self, _container_id: &str) -> Result<Option<String>, RuntimeError> {
        Ok(None)
    }
}

#[async_trait]
impl ContainerLogs for HostAccess {
    async fn open(
        &self,
        replica: &ReplicaId,
        options: &LogOptions,
    ) -> Result<Box<dyn LogLines>, RuntimeError> {
        self.query(self.host.machine.logs.open(replica, options))
            .await
    }
}

#[async_trait]
impl BridgeNetworks for HostAccess {
    async fn observe(&self, cluster: &ClusterId) -> Result<Vec<ObservedBridge>, RuntimeError> {
        self.query(self.host.machine.bridges.observe(cluster)).await
    }

    async fn ensure(&self, bridge: &Bridge) -> Result<(), RuntimeError> {
        let bridge = bridge.clone();
        self.change(|this| async move { this.host.machine.bridges.ensure(&bridge).await })
            .await
    }

    async fn remove(&self, engine_name: &str) -> Result<(), RuntimeError> {
        let name = engine_name.to_owned();
        self.change(|this| async move {
            let containers = this.runtime().processes();
            if containers
                .values()
                .any(|container| container.endpoint().network == name)
            {
                return Err(RuntimeError::Refused(format!(
                    "{name} has active endpoints"
                )));
            }
            this.host.machine.bridges.remove(&name).await
        })
        .await
    }
}
