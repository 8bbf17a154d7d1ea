//! The calls of one member to another, with the timeouts and errors of the real client.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use jaco_core::cluster::volumes::VolumeId;
use jaco_core::id::Domain;
use jaco_core::images::layers::LayeredImage;
use jaco_core::images::view::image::ImageRow;
use jaco_core::ingress::certs::Probed;
use jaco_core::ingress::response_samples::ResponseSamples;
use jaco_core::manifest::spec::VolumeSpec;
use jaco_core::network::view::check::CheckRow;
use jaco_core::node::containers::log_archive::{LogSegment, SegmentFilter};
use jaco_core::ports::container_logs::LogLine;
use jaco_core::ports::container_runtime::{Archive, ExportedImage};
use jaco_core::ports::volume_copies::{FileCall, RepositoryFiles};
use jaco_core::ports::volume_store::{LocalVolume, NodeVolumes};
use jaco_core::ports::{
    BackupStoreError, ContainerExec, ContainerLogs, NodeApi, NodeError, NodeStorage,
};
use tokio::time::timeout;
use zeroize::Zeroizing;

use super::absent::{Absent, UNSUPPORTED};

const LIST_TIMEOUT: Duration = Duration::from_secs(5);
const READ_TIMEOUT: Duration = Duration::from_secs(10);
const LAYERS_TIMEOUT: Duration = Duration::from_secs(30);
const COPY_TIMEOUT: Duration = Duration::from_secs(60);
const FETCH_TIMEOUT: Duration = Duration::from_secs(120);

/// The interfaces that a member serves to the others.
#[derive(Clone)]
pub struct ServedNode {
    pub node: Arc<dyn NodeApi>,
    pub storage: Arc<dyn NodeStorage>,
}

/// The connection to a member.
pub trait NodeLink: Clone + Send + Sync + 'static {
    /// Runs `handle` on the member. After an error, it may have run, or may still run.
    fn carry<T: Send + 'static, F: Future<Output = T> + Send + 'static>(
        &self,
        handle: impl FnOnce(ServedNode) -> F + Send + 'static,
    ) -> impl Future<Output = Result<T, NodeError>> + Send;
}

/// A link without delays or faults.
impl NodeLink for ServedNode {
    async fn carry<T: Send + 'static, F: Future<Output = T> + Send + 'static>(
        &self,
        handle: impl FnOnce(ServedNode) -> F + Send + 'static,
    ) -> Result<T, NodeError> {
        Ok(handle(self.clone()).await)
    }
}

/// A client for another member. It does not support `exec`, live logs, builds or probes.
#[derive(Clone)]
pub struct FakeRemoteNode<L>(pub L);

impl<L: NodeLink> FakeRemoteNode<L> {
    async fn within<T: Send + 'static, F: Future<Output = T> + Send + 'static>(
        &self,
        limit: Duration,
        handle: impl FnOnce(ServedNode) -> F + Send + 'static,
    ) -> Result<T, NodeError> {
        timeout(limit, self.0.carry(handle))
            .await
            .unwrap_or(Err(NodeError::Timeout))
    }
}

/// Keeps only the text of an error, as the wire does.
fn as_text<T>(answer: Result<Result<T, impl ToString>, NodeError>) -> Result<T, String> {
    answer
        .map_err(|error| error.to_string())?
        .map_err(|error| error.to_string())
}

#[async_trait]
impl<L: NodeLink> NodeApi for FakeRemoteNode<L> {
    fn logs(&self) -> &dyn ContainerLogs {
        &Absent
    }

    async fn log_segments(&self, filter: &SegmentFilter) -> Result<Vec<LogSegment>, NodeError> {
        let filter = filter.clone();
        self.within(READ_TIMEOUT, |peer| async move {
            peer.node.log_segments(&filter).await
        })
        .await?
    }

    async fn segment_lines(&self, id: &str, skip: usize) -> Result<Vec<LogLine>, NodeError> {
        let id = id.to_owned();
        self.within(READ_TIMEOUT, move |peer| async move {
            peer.node.segment_lines(&id, skip).await
        })
        .await?
    }

    async fn take_response_samples(&self) -> Result<ResponseSamples, NodeError> {
        self.within(READ_TIMEOUT, |peer| async move {
            peer.node.take_response_samples().await
        })
        .await?
    }

    fn containers(&self) -> &dyn ContainerExec {
        &Absent
    }

    fn volumes(&self) -> Arc<dyn NodeVolumes> {
        Arc::new(self.clone())
    }

    fn repositories(&self) -> Arc<dyn RepositoryFiles> {
        Arc::new(self.clone())
    }

    async fn images(&self, prune: bool) -> Result<Vec<ImageRow>, NodeError> {
        let limit = if prune { FETCH_TIMEOUT } else { LIST_TIMEOUT };
        self.within(
            limit,
            move |peer| async move { peer.node.images(prune).await },
        )
        .await?
    }

    async fn load_image(&self, name: &str, archive: Box<dyn Archive>) -> Result<(), NodeError> {
        let name = name.to_owned();
        self.0
            .carry(|peer| async move { peer.node.load_image(&name, archive).await })
            .await?
    }

    async fn image_layers(&self, prefix: &str) -> Result<Option<Vec<LayeredImage>>, NodeError> {
        let prefix = prefix.to_owned();
        self.within(LAYERS_TIMEOUT, |peer| async move {
            peer.node.image_layers(&prefix).await
        })
        .await?
    }

    async fn export_image(&self, name: &str, skipped: usize) -> Result<ExportedImage, NodeError> {
        let name = name.to_owned();
        self.0
            .carry(move |peer| async move { peer.node.export_image(&name, skipped).await })
            .await?
    }

    async fn check_network(&self) -> Result<Vec<CheckRow>, NodeError> {
        Err(NodeError::Failed(UNSUPPORTED.to_owned()))
    }

    async fn fetch_page(&self, _: IpAddr, _: &Domain, _: &str) -> Probed {
        Probed::Silent(UNSUPPORTED.to_owned())
    }
}

#[async_trait]
impl<L: NodeLink> NodeStorage for FakeRemoteNode<L> {
    async fn blob(&self, hash: &str) -> Result<Vec<u8>, NodeError> {
        let hash = hash.to_owned();
        self.within(FETCH_TIMEOUT, |peer| async move {
            peer.storage.blob(&hash).await
        })
        .await?
    }

    async fn fetch_blobs(&self, hashes: Vec<String>, from: &str) -> Result<(), NodeError> {
        let from = from.to_owned();
        self.within(COPY_TIMEOUT, |peer| async move {
            peer.storage.fetch_blobs(hashes, &from).await
        })
        .await?
    }

    async fn state_key(&self, name: &str) -> Result<Zeroizing<[u8; 32]>, NodeError> {
        let name = name.to_owned();
        self.within(FETCH_TIMEOUT, |peer| async move {
            peer.storage.state_key(&name).await
        })
        .await?
    }
}

#[async_trait]
impl<L: NodeLink> NodeVolumes for FakeRemoteNode<L> {
    async fn list(&self) -> Result<Vec<LocalVolume>, String> {
        let answer = self.within(LIST_TIMEOUT, |peer| async move {
            peer.node.volumes().list().await
        });
        as_text(answer.await)
    }

    async fn labels(&self, id: &VolumeId) -> Result<Option<BTreeMap<String, String>>, String> {
        let id = id.clone();
        let answer = self
            .0
            .carry(move |peer| async move { peer.node.volumes().labels(&id).await });
        as_text(answer.await)
    }

    async fn read(&self, id: &VolumeId, live: bool) -> Result<Box<dyn Archive>, String> {
        let id = id.clone();
        let answer = self
            .0
            .carry(move |peer| async move { peer.node.volumes().read(&id, live).await });
        as_text(answer.await)
    }

    async fn fill(
        &self,
        id: &VolumeId,
        volume: &VolumeSpec,
        archive: Box<dyn Archive>,
    ) -> Result<(), String> {
        let id = id.clone();
        let volume = volume.clone();
        let answer = self
            .0
            .carry(|peer| async move { peer.node.volumes().fill(&id, &volume, archive).await });
        as_text(answer.await)
    }

    async fn remove(&self, id: &VolumeId) -> Result<(), String> {
        let id = id.clone();
        let answer = self
            .0
            .carry(|peer| async move { peer.node.volumes().remove(&id).await });
        as_text(answer.await)
    }
}

#[async_trait]
impl<L: NodeLink> RepositoryFiles for FakeRemoteNode<L> {
    async fn call(&self, call: &FileCall, data: Vec<u8>) -> Result<Vec<u8>, BackupStoreError> {
        let call = call.clone();
        let answer = self.within(COPY_TIMEOUT, |peer| async move {
            peer.node.repositories().call(&call, data).await
        });
        as_text(answer.await).map_err(BackupStoreError::Connection)
    }
}
