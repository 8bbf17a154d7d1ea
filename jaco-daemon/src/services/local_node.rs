//! This node's implementation of the member-to-member API, which also serves local calls.

use std::net::IpAddr;
use std::sync::Arc;

use async_trait::async_trait;
use jaco_core::health::view::usage_history::DiskUsage;
use jaco_core::id::Domain;
use jaco_core::images::building::NodeBuild;
use jaco_core::images::layers::{ImageOffer, LayeredImage};
use jaco_core::images::view::image::ImageRow;
use jaco_core::ingress::certs::Probed;
use jaco_core::ingress::rate_limit::RateUsage;
use jaco_core::ingress::response_samples::ResponseSamples;
use jaco_core::ingress::slow_requests::SlowRequest;
use jaco_core::network::view::check::CheckRow;
use jaco_core::node::containers::log_archive::{LogSegment, SegmentFilter};
use jaco_core::ports::container_logs::LogLine;
use jaco_core::ports::container_runtime::{Archive, ExportedImage, ImageEvents};
use jaco_core::ports::volume_copies::RepositoryFiles;
use jaco_core::ports::volume_store::NodeVolumes;
use jaco_core::ports::{
    ContainerExec, ContainerLogs, ContainerRuntime, IngressProxy, LogArchive, NodeApi, NodeError,
    NodeStorage, SelfCheck, WebProbe,
};
use zeroize::Zeroizing;

use super::blobs::BlobService;
use super::images::ImageService;
use super::keys::KeyService;

/// The containers, images, volumes and network of this node.
pub(crate) struct LocalNode {
    pub(crate) logs: Arc<dyn ContainerLogs>,
    pub(crate) log_archive: Arc<dyn LogArchive>,
    pub(crate) containers: Arc<dyn ContainerExec>,
    pub(crate) runtime: Arc<dyn ContainerRuntime>,
    pub(crate) volumes: Arc<dyn NodeVolumes>,
    pub(crate) repositories: Arc<dyn RepositoryFiles>,
    pub(crate) images: Arc<ImageService>,
    pub(crate) checks: Arc<dyn SelfCheck>,
    pub(crate) web: Arc<dyn WebProbe>,
    pub(crate) ingress: Arc<dyn IngressProxy>,
}

#[async_trait]
impl NodeApi for LocalNode {
    fn logs(&self) -> &dyn ContainerLogs {
        &*self.logs
    }

    async fn log_segments(&self, filter: &SegmentFilter) -> Result<Vec<LogSegment>, NodeError> {
        let segments = self.log_archive.segments(filter).await;
        segments.map_err(|error| NodeError::Failed(error.to_string()))
    }

    async fn segment_lines(&self, id: &str, skip: usize) -> Result<Vec<LogLine>, NodeError> {
        let lines = self.log_archive.lines(id).await;
        let lines = lines.map_err(|error| NodeError::Failed(error.to_string()))?;
        let lines = lines.ok_or(NodeError::NotFound)?;
        Ok(lines.into_iter().skip(skip).collect())
    }

    async fn slow_requests(&self) -> Result<Vec<SlowRequest>, NodeError> {
        Ok(self.ingress.slow_requests())
    }

    async fn disk_space(&self) -> Result<DiskUsage, NodeError> {
        Ok(self.runtime.disk().await?.into())
    }

    async fn take_response_samples(&self) -> Result<ResponseSamples, NodeError> {
        Ok(self.ingress.take_response_samples())
    }

    fn containers(&self) -> &dyn ContainerExec {
        &*self.containers
    }

    fn volumes(&self) -> Arc<dyn NodeVolumes> {
        Arc::clone(&self.volumes)
    }

    fn repositories(&self) -> Arc<dyn RepositoryFiles> {
        Arc::clone(&self.repositories)
    }

    async fn images(&self, prune: bool) -> Result<Vec<ImageRow>, NodeError> {
        Ok(if prune {
            self.images.prune().await?
        } else {
            self.images.list().await?
        })
    }

    async fn load_image(&self, name: &str, archive: Box<dyn Archive>) -> Result<(), NodeError> {
        Ok(self.images.load(name, archive).await?)
    }

    async fn image_layers(&self, prefix: &str) -> Result<Option<Vec<LayeredImage>>, NodeError> {
        Ok(self.images.layers(prefix).await?)
    }

    async fn export_image(&self, name: &str, skipped: usize) -> Result<ExportedImage, NodeError> {
        Ok(self.images.export(name, skipped).await?)
    }

    async fn build_image(
        &self,
        build: &NodeBuild,
        context: Box<dyn Archive>,
        events: &dyn ImageEvents,
    ) -> Result<ImageOffer, NodeError> {
        Ok(self.images.build(build, context, events).await?)
    }

    async fn check_network(&self) -> Result<Vec<CheckRow>, NodeError> {
        Ok(self.checks.check().await)
    }

    async fn fetch_page(&self, address: IpAddr, host: &Domain, path: &str) -> Probed {
        self.web.fetch(None, address, host, path).await
    }

    async fn add_rate_usage(&self, usage: &[RateUsage]) -> Result<(), NodeError> {
        self.ingress.add_rate_usage(usage);
        Ok(())
    }
}

/// The blobs and state keys of this node.
pub(crate) struct LocalStorage {
    pub(crate) blobs: Arc<BlobService>,
    pub(crate) keys: Arc<KeyService>,
}

#[async_trait]
impl NodeStorage for LocalStorage {
    async fn blob(&self, hash: &str) -> Result<Vec<u8>, NodeError> {
        let found = self.blobs.store.get(hash).await;
        found
            .map_err(|error| NodeError::Failed(error.to_string()))?
            .ok_or(NodeError::NotFound)
    }

    async fn fetch_blobs(&self, hashes: Vec<String>, from: &str) -> Result<(), NodeError> {
        let fetched = self.blobs.fetch(hashes, Some(from)).await;
        fetched.map_err(|error| NodeError::Failed(error.to_string()))
    }

    async fn state_key(&self, name: &str) -> Result<Zeroizing<[u8; 32]>, NodeError> {
        self.keys.state_key(name).ok_or(NodeError::NotFound)
    }
}
