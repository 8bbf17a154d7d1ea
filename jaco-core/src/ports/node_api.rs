//! The calls that members make to a node, outside consensus. Each trait has a local and a remote
//! implementation.

use std::net::IpAddr;
use std::sync::Arc;

use async_trait::async_trait;
use zeroize::Zeroizing;

use super::container_exec::ContainerExec;
use super::container_logs::{ContainerLogs, LogLine};
use super::container_runtime::{Archive, ExportedImage, ImageEvents, RuntimeError};
use super::volume_copies::RepositoryFiles;
use super::volume_store::NodeVolumes;
use crate::health::view::usage_history::DiskUsage;
use crate::id::Domain;
use crate::images::building::NodeBuild;
use crate::images::layers::{ImageOffer, LayeredImage};
use crate::images::view::image::ImageRow;
use crate::ingress::certs::Probed;
use crate::ingress::rate_limit::RateUsage;
use crate::ingress::response_samples::ResponseSamples;
use crate::ingress::slow_requests::SlowRequest;
use crate::network::view::check::CheckRow;
use crate::node::containers::log_archive::{LogSegment, SegmentFilter};

/// The containers, images, volumes and network of one node.
#[async_trait]
pub trait NodeApi: Send + Sync + 'static {
    /// Returns access to the logs of the node's containers.
    fn logs(&self) -> &dyn ContainerLogs;

    /// Lists the segments in the node's log archive that match a filter.
    async fn log_segments(&self, filter: &SegmentFilter) -> Result<Vec<LogSegment>, NodeError>;

    /// Returns the lines of an archived segment, without the first `skip`.
    async fn segment_lines(&self, id: &str, skip: usize) -> Result<Vec<LogLine>, NodeError>;

    /// Returns the latest slow requests that the node's ingress has served.
    async fn slow_requests(&self) -> Result<Vec<SlowRequest>, NodeError> {
        Ok(Vec::new())
    }

    /// Returns the use of the disk that holds the node's images and volumes.
    async fn disk_space(&self) -> Result<DiskUsage, NodeError> {
        Err(NodeError::NotFound)
    }

    /// Returns the responses of deployments that are being updated, since the last call.
    async fn take_response_samples(&self) -> Result<ResponseSamples, NodeError>;

    /// Returns access to the processes in the node's containers.
    fn containers(&self) -> &dyn ContainerExec;

    /// Returns access to the node's volumes.
    fn volumes(&self) -> Arc<dyn NodeVolumes>;

    /// Returns access to the repositories that the node keeps for standby copies and moves.
    fn repositories(&self) -> Arc<dyn RepositoryFiles>;

    /// Lists the node's images. With `prune`, removes the unused ones and lists only those.
    async fn images(&self, prune: bool) -> Result<Vec<ImageRow>, NodeError>;

    /// Loads an image from an archive.
    async fn load_image(&self, name: &str, archive: Box<dyn Archive>) -> Result<(), NodeError>;

    /// Lists the images that have a tag with this prefix, or all for an empty one. `None` means
    /// that the node needs complete archives.
    async fn image_layers(&self, prefix: &str) -> Result<Option<Vec<LayeredImage>>, NodeError>;

    /// Exports an image without its first `skipped` layers.
    async fn export_image(&self, name: &str, skipped: usize) -> Result<ExportedImage, NodeError>;

    /// Builds an image from a tar archive of its context.
    async fn build_image(
        &self,
        _build: &NodeBuild,
        _context: Box<dyn Archive>,
        _events: &dyn ImageEvents,
    ) -> Result<ImageOffer, NodeError> {
        Err(NodeError::Failed(
            "this node cannot build images".to_owned(),
        ))
    }

    /// Runs the node's network checks.
    async fn check_network(&self) -> Result<Vec<CheckRow>, NodeError>;

    /// Fetches a page over HTTP from that node.
    async fn fetch_page(&self, address: IpAddr, host: &Domain, path: &str) -> Probed;

    /// Reports what clients have used of their rate limits on the calling node.
    async fn add_rate_usage(&self, _usage: &[RateUsage]) -> Result<(), NodeError> {
        Ok(())
    }
}

/// The blobs and state keys of one node.
#[async_trait]
pub trait NodeStorage: Send + Sync + 'static {
    /// Returns a blob by its hash.
    async fn blob(&self, hash: &str) -> Result<Vec<u8>, NodeError>;

    /// Asks the node to fetch the blobs that it lacks from the member at the address `from`.
    async fn fetch_blobs(&self, hashes: Vec<String>, from: &str) -> Result<(), NodeError>;

    /// Returns a state key by its name.
    async fn state_key(&self, name: &str) -> Result<Zeroizing<[u8; 32]>, NodeError>;
}

/// A function that returns the API of the member at a cluster address. It connects on first use.
pub type Dial<T> = Arc<dyn Fn(&str) -> Result<Arc<T>, NodeError> + Send + Sync>;

/// The reason why a call to a node failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NodeError {
    #[error("no response")]
    Timeout,
    /// The node lacks the requested blob, key or log segment.
    #[error("not found on this node")]
    NotFound,
    #[error("malformed response: {0}")]
    InvalidAnswer(String),
    /// The connection failed, or the node returned this error.
    #[error("{0}")]
    Failed(String),
}

impl From<RuntimeError> for NodeError {
    fn from(error: RuntimeError) -> Self {
        Self::Failed(error.to_string())
    }
}
