//! The member-to-member API other than consensus: logs, exec, network checks, page probes, blobs,
//! state keys and images.

use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures::{Stream, StreamExt};
use jaco_client::transport::archive::{ReceivedArchive, send};
use jaco_client::transport::convert::root_cause;
use jaco_core::health::view::usage_history::DiskUsage;
use jaco_core::id::{Domain, ReplicaId};
use jaco_core::images::building::NodeBuild;
use jaco_core::images::layers::{ImageOffer, LayeredImage};
use jaco_core::images::view::image::ImageRow;
use jaco_core::ingress::certs::Probed;
use jaco_core::ingress::rate_limit::RateUsage;
use jaco_core::ingress::response_samples::ResponseSamples;
use jaco_core::ingress::slow_requests::SlowRequest;
use jaco_core::manifest::bounds::MAX_CONTENTS;
use jaco_core::network::view::check::CheckRow;
use jaco_core::node::containers::log_archive::{LogSegment, SegmentFilter};
use jaco_core::ports::container_logs::{LogLine, LogLines, LogOptions};
use jaco_core::ports::container_runtime::{Archive, ExportedImage, ImageEvents};
use jaco_core::ports::volume_copies::RepositoryFiles;
use jaco_core::ports::volume_store::NodeVolumes;
use jaco_core::ports::{
    ContainerExec, ContainerLogs, NodeApi, NodeError, NodeStorage, RuntimeError,
};
use jaco_core::time::Timestamp;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Code, Request, Response, Status, Streaming, async_trait};
use zeroize::Zeroizing;

use super::exec::{self, Outputs, RemoteExec};
use super::node_images::{self, ImagePieces};
use super::volumes::RemoteVolumes;
use crate::transport::proto::internal as proto;
use crate::transport::proto::internal::disks_client::DisksClient;
use crate::transport::proto::internal::disks_server::{Disks, DisksServer};
use crate::transport::proto::internal::node_client::NodeClient;
use crate::transport::proto::internal::node_server::{Node, NodeServer};
use crate::transport::proto::internal::processes_server::{Processes, ProcessesServer};
use crate::transport::proto::v1::{Empty, ExecInput};
use crate::transport::{CHUNK_BYTES, MAX_MESSAGE, Reply};

type NodeLogStream = ReceiverStream<Result<proto::LogLine, Status>>;
type BlobChunks = Pin<Box<dyn Stream<Item = Result<proto::ContentPiece, Status>> + Send>>;

const BUFFERED_MESSAGES: usize = 64;
/// Timeout of a node's network check, long enough for all of its probes.
const CHECK_TIMEOUT: Duration = Duration::from_secs(20);
/// Timeout for listing a member's images. It is short because an apply may be waiting.
const LIST_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout for reading from a member's log archive, or its slow requests.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for listing a member's layers, for which it inspects each image.
const LAYERS_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout for pruning a member's images.
const PRUNE_TIMEOUT: Duration = Duration::from_secs(100);
/// Timeout for reporting the usage of rate limits. The next report waits for it.
const USAGE_TIMEOUT: Duration = Duration::from_millis(500);
/// Timeout for fetching a blob or a key.
const FETCH_TIMEOUT: Duration = Duration::from_secs(120);
/// Timeout for a member to fetch the blobs of an apply.
const REPLICATION_TIMEOUT: Duration = Duration::from_secs(60);

/// The gRPC service that exposes this node to the other members.
pub struct NodeService {
    node: Arc<dyn NodeApi>,
    storage: Arc<dyn NodeStorage>,
}

/// Creates the service for the raft listener.
pub fn service(node: Arc<dyn NodeApi>, storage: Arc<dyn NodeStorage>) -> NodeServer<NodeService> {
    NodeServer::new(NodeService { node, storage })
}

/// Creates the service with which other members kill commands on this node.
pub fn processes(node: Arc<dyn NodeApi>) -> ProcessesServer<impl Processes> {
    ProcessesServer::new(NodeProcesses(node))
}

struct NodeProcesses(Arc<dyn NodeApi>);

#[async_trait]
impl Processes for NodeProcesses {
    async fn kill(&self, request: Request<proto::Frame>) -> Reply<proto::KeepReply> {
        let id: String = parse(request.get_ref()).map_err(to_status)?;

        self.0
            .containers()
            .kill(&id)
            .await
            .map_err(|error| Status::unavailable(error.to_string()))?;
        Ok(Response::new(proto::KeepReply {}))
    }
}

/// Creates the service that reports the use of this node's disk.
pub fn disks(node: Arc<dyn NodeApi>) -> DisksServer<impl Disks> {
    DisksServer::new(NodeDisks(node))
}

struct NodeDisks(Arc<dyn NodeApi>);

#[async_trait]
impl Disks for NodeDisks {
    async fn space(&self, _: Request<Empty>) -> Reply<proto::Frame> {
        frame(&self.0.disk_space().await.map_err(to_status)?)
    }
}

#[async_trait]
impl Node for NodeService {
    type LogsStream = NodeLogStream;
    type ContentStream = BlobChunks;
    type ExecStream = Outputs;
    type ExportStream = ImagePieces;
    type BuildStream = ImagePieces;

    async fn logs(&self, request: Request<proto::LogRequest>) -> Reply<NodeLogStream> {
        let request = request.into_inner();
        let options = LogOptions {
            follow: request.follow,
            since: request.since_ms.map(Timestamp),
            tail: request.tail,
        };
        let replica = ReplicaId::new(request.replica);
        let mut lines = self
            .node
            .logs()
            .open(&replica, &options)
            .await
            .map_err(|error| Status::unavailable(error.to_string()))?;
        let (sender, receiver) = mpsc::channel(BUFFERED_MESSAGES);
        tokio::spawn(async move {
            loop {
                let next = tokio::select! {
                    next = lines.next() => next,
                    () = sender.closed() => return,
                };
                let Some(line) = next else { return };
                let line = line
                    .map(proto::LogLine::from)
                    .map_err(|error| Status::unavailable(error.to_string()));
                if sender.send(line).await.is_err() {
                    return;
                }
            }
        });
        Ok(Response::new(ReceiverStream::new(receiver)))
    }

    async fn log_segments(&self, request: Request<proto::Frame>) -> Reply<proto::Frame> {
        let filter: SegmentFilter = parse(request.get_ref()).map_err(to_status)?;
        frame(&self.node.log_segments(&filter).await.map_err(to_status)?)
    }

    async fn segment_lines(
        &self,
        request: Request<proto::SegmentRequest>,
    ) -> Reply<proto::ArchivedLines> {
        let proto::SegmentRequest { id, skip } = request.into_inner();
        let skip = usize::try_from(skip).unwrap_or(usize::MAX);
        let lines = self
            .node
            .segment_lines(&id, skip)
            .await
            .map_err(to_status)?;
        let lines = lines.into_iter().map(Into::into).collect();
        Ok(Response::new(proto::ArchivedLines { lines }))
    }

    async fn take_response_samples(&self, _: Request<Empty>) -> Reply<proto::Frame> {
        frame(&self.node.take_response_samples().await.map_err(to_status)?)
    }

    async fn slow_requests(&self, _: Request<Empty>) -> Reply<proto::Frame> {
        frame(&self.node.slow_requests().await.map_err(to_status)?)
    }

    async fn exec(&self, call: Request<Streaming<ExecInput>>) -> Reply<Outputs> {
        let mut input = call.into_inner();
        let first = input.next().await.transpose()?.unwrap_or_default();
        let start = first.start.unwrap_or_default();
        let replica = ReplicaId::new(&start.target);
        let input = Box::new(exec::ReceivedInput(input));
        let request = exec::request(&start);
        let running = self.node.containers().exec(&replica, &request, input).await;
        let running = running.map_err(|error| Status::unavailable(error.to_string()))?;

        let id = running.id().and_then(|id| id.parse().ok());
        let mut response = Response::new(exec::outputs(running, async || Ok(())));
        if let Some(id) = id {
            response.metadata_mut().insert(exec::ID_HEADER, id);
        }
        Ok(response)
    }

    async fn check(&self, _: Request<proto::CheckRequest>) -> Reply<proto::Frame> {
        frame(&self.node.check_network().await.map_err(to_status)?)
    }

    async fn fetch(&self, request: Request<proto::FetchRequest>) -> Reply<proto::Frame> {
        let request = request.into_inner();
        let address = request.address.parse();
        let address = address.map_err(|_| Status::invalid_argument("invalid IP address"))?;
        let host = Domain::new(request.host);
        frame(&self.node.fetch_page(address, &host, &request.path).await)
    }

    async fn rate_usage(&self, request: Request<proto::Frame>) -> Reply<proto::KeepReply> {
        let usage: Vec<RateUsage> = parse(request.get_ref()).map_err(to_status)?;
        self.node.add_rate_usage(&usage).await.map_err(to_status)?;
        Ok(Response::new(proto::KeepReply {}))
    }

    async fn content(&self, request: Request<proto::ContentRequest>) -> Reply<BlobChunks> {
        let bytes = self
            .storage
            .blob(&request.into_inner().hash)
            .await
            .map_err(to_status)?;
        let chunks: Vec<_> = bytes.chunks(CHUNK_BYTES).map(<[u8]>::to_vec).collect();
        let chunks = chunks
            .into_iter()
            .map(|data| Ok(proto::ContentPiece { data }));
        Ok(Response::new(Box::pin(futures::stream::iter(chunks))))
    }

    async fn keep(&self, request: Request<proto::KeepRequest>) -> Reply<proto::KeepReply> {
        let proto::KeepRequest { hashes, from } = request.into_inner();
        let kept = self.storage.fetch_blobs(hashes, &from).await;
        kept.map_err(to_status)?;
        Ok(Response::new(proto::KeepReply {}))
    }

    async fn images(&self, request: Request<proto::ImagesRequest>) -> Reply<proto::Frame> {
        let images = self.node.images(request.into_inner().prune).await;
        frame(&images.map_err(to_status)?)
    }

    async fn load(
        &self,
        request: Request<Streaming<proto::ImagePiece>>,
    ) -> Reply<proto::KeepReply> {
        let mut chunks = request.into_inner();
        let first = chunks.next().await.transpose()?.unwrap_or_default();
        let loaded = self
            .node
            .load_image(&first.name, Box::new(ReceivedArchive(chunks)))
            .await;
        loaded.map_err(to_status)?;
        Ok(Response::new(proto::KeepReply {}))
    }

    async fn layers(&self, request: Request<proto::Frame>) -> Reply<proto::Frame> {
        let prefix: String = parse(request.get_ref()).map_err(to_status)?;
        frame(&self.node.image_layers(&prefix).await.map_err(to_status)?)
    }

    async fn export(&self, request: Request<proto::ExportRequest>) -> Reply<ImagePieces> {
        let proto::ExportRequest { name, skipped } = request.into_inner();
        let skipped = usize::try_from(skipped).unwrap_or(usize::MAX);
        let exported = self
            .node
            .export_image(&name, skipped)
            .await
            .map_err(to_status)?;
        Ok(Response::new(node_images::serve_export(exported)))
    }

    async fn build(&self, request: Request<Streaming<proto::ImagePiece>>) -> Reply<ImagePieces> {
        let events = node_images::serve_build(Arc::clone(&self.node), request.into_inner());
        Ok(Response::new(events))
    }

    async fn state_key(
        &self,
        request: Request<proto::StateKeyRequest>,
    ) -> Reply<proto::StateKeyAnswer> {
        let key = self.storage.state_key(&request.into_inner().name).await;
        let key = key.map_err(to_status)?.to_vec();
        Ok(Response::new(proto::StateKeyAnswer { key }))
    }
}

fn frame(answer: &impl Serialize) -> Reply<proto::Frame> {
    let json = serde_json::to_vec(answer)
        .map_err(|error| Status::internal(format!("cannot encode response: {error}")))?;
    Ok(Response::new(proto::Frame { json }))
}

fn to_status(error: NodeError) -> Status {
    match error {
        NodeError::NotFound => Status::not_found(error.to_string()),
        other => Status::unavailable(other.to_string()),
    }
}

fn from_status(status: &Status) -> NodeError {
    match status.code() {
        Code::NotFound => NodeError::NotFound,
        _ => NodeError::Failed(root_cause(status)),
    }
}

/// A gRPC client for another member.
pub struct RemoteNode {
    channel: Channel,
    bulk_channel: Channel,
    containers: RemoteExec,
}

impl RemoteNode {
    /// Creates a client from two channels to the member's raft listener. The second carries logs
    /// and copies of volumes.
    pub fn new(channel: Channel, bulk_channel: Channel) -> Self {
        Self {
            containers: RemoteExec(channel.clone()),
            channel,
            bulk_channel,
        }
    }

    fn client(&self) -> NodeClient<Channel> {
        NodeClient::new(self.channel.clone())
    }

    fn log_client(&self) -> NodeClient<Channel> {
        NodeClient::new(self.bulk_channel.clone()).max_decoding_message_size(MAX_MESSAGE)
    }
}

#[async_trait]
impl NodeApi for RemoteNode {
    fn logs(&self) -> &dyn ContainerLogs {
        self
    }

    async fn log_segments(&self, filter: &SegmentFilter) -> Result<Vec<LogSegment>, NodeError> {
        let filter = frame(filter).map_err(|status| from_status(&status))?;
        let mut client = self.log_client();
        parse(&within(READ_TIMEOUT, client.log_segments(filter.into_inner())).await?)
    }

    async fn segment_lines(&self, id: &str, skip: usize) -> Result<Vec<LogLine>, NodeError> {
        let request = proto::SegmentRequest {
            id: id.to_owned(),
            skip: skip as u64,
        };
        let answer = within(READ_TIMEOUT, self.log_client().segment_lines(request)).await?;
        Ok(answer.lines.into_iter().map(Into::into).collect())
    }

    async fn take_response_samples(&self) -> Result<ResponseSamples, NodeError> {
        parse(
            &within(
                READ_TIMEOUT,
                self.log_client().take_response_samples(Empty {}),
            )
            .await?,
        )
    }

    async fn slow_requests(&self) -> Result<Vec<SlowRequest>, NodeError> {
        parse(&within(READ_TIMEOUT, self.log_client().slow_requests(Empty {})).await?)
    }

    async fn disk_space(&self) -> Result<DiskUsage, NodeError> {
        let mut client = DisksClient::new(self.channel.clone());
        parse(&within(READ_TIMEOUT, client.space(Empty {})).await?)
    }

    fn containers(&self) -> &dyn ContainerExec {
        &self.containers
    }

    fn volumes(&self) -> Arc<dyn NodeVolumes> {
        Arc::new(RemoteVolumes(self.channel.clone()))
    }

    fn repositories(&self) -> Arc<dyn RepositoryFiles> {
        Arc::new(RemoteVolumes(self.bulk_channel.clone()))
    }

    async fn images(&self, prune: bool) -> Result<Vec<ImageRow>, NodeError> {
        let limit = if prune { PRUNE_TIMEOUT } else { LIST_TIMEOUT };
        parse(&within(limit, self.client().images(proto::ImagesRequest { prune })).await?)
    }

    async fn load_image(&self, name: &str, archive: Box<dyn Archive>) -> Result<(), NodeError> {
        let first = proto::ImagePiece {
            name: name.to_owned(),
            data: Vec::new(),
        };
        let chunk = |data| proto::ImagePiece {
            name: String::new(),
            data,
        };
        let mut client = self.client();
        send(first, archive, chunk, async |it| client.load(it).await)
            .await
            .map_err(NodeError::Failed)?
            .map_err(|status| from_status(&status))?;
        Ok(())
    }

    async fn image_layers(&self, prefix: &str) -> Result<Option<Vec<LayeredImage>>, NodeError> {
        let prefix = frame(&prefix).map_err(|status| from_status(&status))?;
        let call = async { self.log_client().layers(prefix.into_inner()).await };
        parse(&within(LAYERS_TIMEOUT, call).await?)
    }

    async fn export_image(&self, name: &str, skipped: usize) -> Result<ExportedImage, NodeError> {
        node_images::export(self.log_client(), name, skipped).await
    }

    async fn build_image(
        &self,
        build: &NodeBuild,
        context: Box<dyn Archive>,
        events: &dyn ImageEvents,
    ) -> Result<ImageOffer, NodeError> {
        node_images::build(self.log_client(), build, context, events).await
    }

    async fn check_network(&self) -> Result<Vec<CheckRow>, NodeError> {
        parse(&within(CHECK_TIMEOUT, self.client().check(proto::CheckRequest {})).await?)
    }

    async fn fetch_page(&self, address: IpAddr, host: &Domain, path: &str) -> Probed {
        let request = proto::FetchRequest {
            address: address.to_string(),
            host: host.to_string(),
            path: path.to_owned(),
        };
        within(CHECK_TIMEOUT, self.client().fetch(request))
            .await
            .and_then(|frame| parse(&frame))
            .unwrap_or_else(|why| Probed::Silent(format!("forwarding node failed: {why}")))
    }

    async fn add_rate_usage(&self, usage: &[RateUsage]) -> Result<(), NodeError> {
        let frame = frame(&usage).map_err(|status| from_status(&status))?;
        within(USAGE_TIMEOUT, self.client().rate_usage(frame.into_inner())).await?;
        Ok(())
    }
}

#[async_trait]
impl NodeStorage for RemoteNode {
    async fn blob(&self, hash: &str) -> Result<Vec<u8>, NodeError> {
        let download = async {
            let request = proto::ContentRequest {
                hash: hash.to_owned(),
            };
            let mut chunks = self.client().content(request).await?.into_inner();
            let mut bytes = Vec::new();
            while let Some(chunk) = chunks.message().await? {
                bytes.extend(chunk.data);
                if bytes.len() > MAX_CONTENTS {
                    return Err(Status::out_of_range("the blob exceeds the size limit"));
                }
            }
            Ok(Response::new(bytes))
        };
        within(FETCH_TIMEOUT, download).await
    }

    async fn fetch_blobs(&self, hashes: Vec<String>, from: &str) -> Result<(), NodeError> {
        let request = proto::KeepRequest {
            hashes,
            from: from.to_owned(),
        };
        within(REPLICATION_TIMEOUT, self.client().keep(request)).await?;
        Ok(())
    }

    async fn state_key(&self, name: &str) -> Result<Zeroizing<[u8; 32]>, NodeError> {
        let request = proto::StateKeyRequest {
            name: name.to_owned(),
        };
        let answer = within(FETCH_TIMEOUT, self.client().state_key(request)).await?;
        let key = <[u8; 32]>::try_from(Zeroizing::new(answer.key).as_slice());
        key.map(Zeroizing::new)
            .map_err(|_| NodeError::InvalidAnswer("response is not a 32-byte key".to_owned()))
    }
}

async fn within<T>(limit: Duration, call: impl Future<Output = Reply<T>>) -> Result<T, NodeError> {
    match tokio::time::timeout(limit, call).await {
        Ok(Ok(answer)) => Ok(answer.into_inner()),
        Ok(Err(status)) => Err(from_status(&status)),
        Err(_) => Err(NodeError::Timeout),
    }
}

fn parse<T: DeserializeOwned>(frame: &proto::Frame) -> Result<T, NodeError> {
    serde_json::from_slice(&frame.json).map_err(|error| NodeError::InvalidAnswer(error.to_string()))
}

#[async_trait]
impl ContainerLogs for RemoteNode {
    async fn open(
        &self,
        replica: &ReplicaId,
        options: &LogOptions,
    ) -> Result<Box<dyn LogLines>, RuntimeError> {
        let request = proto::LogRequest {
            replica: replica.to_string(),
            follow: options.follow,
            since_ms: options.since.map(|since| since.0),
            tail: options.tail,
        };
        let lines = self.log_client().logs(request).await;
        let lines = lines.map_err(|status| exec::remote_error(&status))?;
        Ok(Box::new(RemoteLines(lines.into_inner())))
    }
}

struct RemoteLines(Streaming<proto::LogLine>);

#[async_trait]
impl LogLines for RemoteLines {
    async fn next(&mut self) -> Option<Result<LogLine, RuntimeError>> {
        let line = self.0.next().await?;
        Some(
            line.map(LogLine::from)
                .map_err(|status| exec::remote_error(&status)),
        )
    }
}
