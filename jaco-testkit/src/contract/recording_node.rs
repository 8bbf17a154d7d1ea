//! The member behind the client in the suite for calls between nodes.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::net::IpAddr;
use std::sync::Arc;

use async_trait::async_trait;
use jaco_core::cluster::volumes::VolumeId;
use jaco_core::id::Domain;
use jaco_core::images::LocalImage;
use jaco_core::images::layers::LayeredImage;
use jaco_core::images::view::image::ImageRow;
use jaco_core::ingress::certs::Probed;
use jaco_core::ingress::response_samples::ResponseSamples;
use jaco_core::manifest::spec::VolumeSpec;
use jaco_core::network::view::check::CheckRow;
use jaco_core::node::containers::log_archive::{LogSegment, SegmentFilter};
use jaco_core::ports::container_logs::LogLine;
use jaco_core::ports::container_runtime::Archive;
use jaco_core::ports::container_runtime::ExportedImage;
use jaco_core::ports::volume_copies::RepositoryFiles;
use jaco_core::ports::volume_store::{LocalVolume, NodeVolumes};
use jaco_core::ports::{ContainerExec, ContainerLogs, NodeApi, NodeError, NodeStorage};
use parking_lot::Mutex;
use zeroize::Zeroizing;

use super::archives::{archive, read_to_end};
use super::log_archive::update;
use crate::fakes::absent::Absent;
use crate::fakes::{FakeFileSystem, FakeRepositories};

const UNSUPPORTED: &str = "the suite does not make this call";

/// A member that records the arguments of its calls, and returns fixed results. Clones share state.
#[derive(Clone, Default)]
pub(super) struct RecordingNode {
    pub(super) calls: Arc<Mutex<Vec<String>>>,
    /// The error of every recorded call.
    pub(super) failure: Arc<Mutex<Option<NodeError>>>,
    files: Arc<FakeFileSystem>,
}

impl RecordingNode {
    fn record(&self, call: &str, arguments: &dyn Debug) -> Result<(), NodeError> {
        self.calls.lock().push(format!("{call} {arguments:?}"));
        self.failure.lock().clone().map_or(Ok(()), Err)
    }

    fn record_volume_call(&self, call: &str, arguments: &dyn Debug) -> Result<(), String> {
        self.record(call, arguments)
            .map_err(|error| error.to_string())
    }
}

#[async_trait]
impl NodeApi for RecordingNode {
    fn logs(&self) -> &dyn ContainerLogs {
        &Absent
    }

    async fn log_segments(&self, filter: &SegmentFilter) -> Result<Vec<LogSegment>, NodeError> {
        self.record("log_segments", filter)?;
        Ok(vec![update("shop", 0..3).segment])
    }

    async fn segment_lines(&self, id: &str, skip: usize) -> Result<Vec<LogLine>, NodeError> {
        self.record("segment_lines", &(id, skip))?;
        Ok(update("shop", 0..3).lines)
    }

    fn containers(&self) -> &dyn ContainerExec {
        &Absent
    }

    fn volumes(&self) -> Arc<dyn NodeVolumes> {
        Arc::new(self.clone())
    }

    fn repositories(&self) -> Arc<dyn RepositoryFiles> {
        Arc::new(FakeRepositories::new(self.files.clone(), "/standby"))
    }

    async fn images(&self, prune: bool) -> Result<Vec<ImageRow>, NodeError> {
        self.record("images", &prune)?;
        Ok(vec![ImageRow {
            node: "n1".into(),
            name: "web:1".to_owned(),
            image: LocalImage::default(),
            last_used: None,
        }])
    }

    async fn load_image(&self, _: &str, _: Box<dyn Archive>) -> Result<(), NodeError> {
        Err(NodeError::Failed(UNSUPPORTED.to_owned()))
    }

    async fn check_network(&self) -> Result<Vec<CheckRow>, NodeError> {
        Err(NodeError::Failed(UNSUPPORTED.to_owned()))
    }

    async fn fetch_page(&self, _: IpAddr, _: &Domain, _: &str) -> Probed {
        Probed::Silent(UNSUPPORTED.to_owned())
    }

    async fn take_response_samples(&self) -> Result<ResponseSamples, NodeError> {
        Ok(ResponseSamples::default())
    }

    async fn image_layers(&self, _prefix: &str) -> Result<Option<Vec<LayeredImage>>, NodeError> {
        Ok(None)
    }

    async fn export_image(&self, _name: &str, _skipped: usize) -> Result<ExportedImage, NodeError> {
        Err(NodeError::Failed(
            "this node cannot export images".to_owned(),
        ))
    }
}

#[async_trait]
impl NodeStorage for RecordingNode {
    async fn blob(&self, hash: &str) -> Result<Vec<u8>, NodeError> {
        self.record("blob", &hash)?;
        Ok(b"blob".to_vec())
    }

    async fn fetch_blobs(&self, hashes: Vec<String>, from: &str) -> Result<(), NodeError> {
        self.record("fetch_blobs", &(hashes, from))
    }

    async fn state_key(&self, name: &str) -> Result<Zeroizing<[u8; 32]>, NodeError> {
        self.record("state_key", &name)?;
        Ok(Zeroizing::new([7; 32]))
    }
}

#[async_trait]
impl NodeVolumes for RecordingNode {
    async fn list(&self) -> Result<Vec<LocalVolume>, String> {
        self.record_volume_call("list", &())?;
        Ok(vec![LocalVolume {
            name: "jaco_shop_data".to_owned(),
            deployment: "shop".into(),
            key: "data".to_owned(),
        }])
    }

    async fn labels(&self, id: &VolumeId) -> Result<Option<BTreeMap<String, String>>, String> {
        self.record_volume_call("labels", id)?;
        Ok(None)
    }

    /// Returns an archive that is interrupted if `live` is set.
    async fn read(&self, id: &VolumeId, live: bool) -> Result<Box<dyn Archive>, String> {
        self.record_volume_call("read", &(id, live))?;
        let last = if live {
            Err("a file changed".to_owned())
        } else {
            Ok(vec![3])
        };
        Ok(archive(&[Ok(vec![1, 2]), last]))
    }

    async fn fill(
        &self,
        id: &VolumeId,
        volume: &VolumeSpec,
        archive: Box<dyn Archive>,
    ) -> Result<(), String> {
        let data = read_to_end(archive).await?;
        self.record_volume_call("fill", &(id, volume, data))
    }

    async fn remove(&self, id: &VolumeId) -> Result<(), String> {
        self.record_volume_call("remove", id)
    }
}
