//! Both ends of the calls with which a member builds and exports an image on another.

use std::sync::Arc;

use futures::stream::{self, BoxStream, StreamExt};
use jaco_client::transport::archive::{ReceivedArchive, send};
use jaco_client::transport::convert::root_cause;
use jaco_core::cluster::builds::BuildTrace;
use jaco_core::images::building::NodeBuild;
use jaco_core::images::layers::ImageOffer;
use jaco_core::images::view::image_transfer::ImageEvent;
use jaco_core::ports::container_runtime::{Archive, ExportedImage, ImageEvents};
use jaco_core::ports::{NodeApi, NodeError};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Status, Streaming, async_trait};

use crate::transport::proto::internal::node_client::NodeClient;
use crate::transport::proto::internal::{ExportRequest, ImagePiece};

const BUFFERED_EVENTS: usize = 16;

pub(super) type ImagePieces = BoxStream<'static, Result<ImagePiece, Status>>;

struct MemberEvents(mpsc::Sender<Result<ImagePiece, Status>>);

#[async_trait]
impl ImageEvents for MemberEvents {
    async fn send(&self, event: ImageEvent) {
        let _ = self.0.send(Ok(encode(&event))).await;
    }

    async fn trace(&self, trace: BuildTrace) {
        let _ = self.0.send(Ok(encode(&trace))).await;
    }
}

/// A message from the member that builds.
#[derive(serde::Deserialize)]
#[serde(untagged)]
enum BuilderMessage {
    Event(ImageEvent),
    Trace(BuildTrace),
}

/// Runs a build until it ends or the caller disconnects.
pub(super) fn serve_build(
    node: Arc<dyn NodeApi>,
    mut pieces: Streaming<ImagePiece>,
) -> ImagePieces {
    let (sender, receiver) = mpsc::channel(BUFFERED_EVENTS);
    tokio::spawn(async move {
        let events = MemberEvents(sender.clone());
        let work = async {
            let build: NodeBuild = decode_next(&mut pieces).await?;
            node.build_image(&build, Box::new(ReceivedArchive(pieces)), &events)
                .await
        };
        let built = tokio::select! {
            built = work => built,
            () = sender.closed() => return,
        };

        match built {
            Ok(offer) => events.send(ImageEvent::Built(offer)).await,
            Err(error) => drop(
                sender
                    .send(Err(Status::unavailable(error.to_string())))
                    .await,
            ),
        }
    });
    ReceiverStream::new(receiver).boxed()
}

pub(super) async fn build(
    mut client: NodeClient<Channel>,
    build: &NodeBuild,
    context: Box<dyn Archive>,
    events: &dyn ImageEvents,
) -> Result<ImageOffer, NodeError> {
    let built = send(encode(build), context, piece, async move |pieces| {
        let response = client
            .build(pieces)
            .await
            .map_err(|status| failed(&status))?;
        let mut answers = response.into_inner();
        loop {
            match decode_next(&mut answers).await? {
                BuilderMessage::Event(ImageEvent::Built(offer)) => return Ok(offer),
                BuilderMessage::Event(event) => events.send(event).await,
                BuilderMessage::Trace(trace) => events.trace(trace).await,
            }
        }
    });
    built.await.map_err(NodeError::Failed)?
}

/// Streams the contents as JSON, the layers, and an empty message.
pub(super) fn serve_export(exported: ExportedImage) -> ImagePieces {
    let (contents, layers) = exported;
    let chunks = stream::unfold(layers, |mut layers| async {
        let chunk = layers.next().await?;
        Some((chunk.map(piece).map_err(Status::unavailable), layers))
    });

    stream::iter([Ok(encode(&contents))])
        .chain(chunks)
        .chain(stream::iter([Ok(piece(Vec::new()))]))
        .boxed()
}

pub(super) async fn export(
    mut client: NodeClient<Channel>,
    name: &str,
    skipped: usize,
) -> Result<ExportedImage, NodeError> {
    let request = ExportRequest {
        name: name.to_owned(),
        skipped: skipped as u64,
    };
    let response = client
        .export(request)
        .await
        .map_err(|status| failed(&status))?;

    let mut pieces = response.into_inner();
    let contents = decode_next(&mut pieces).await?;
    Ok((contents, Box::new(ReceivedArchive(pieces))))
}

fn piece(data: Vec<u8>) -> ImagePiece {
    ImagePiece {
        name: String::new(),
        data,
    }
}

fn encode(value: &impl Serialize) -> ImagePiece {
    piece(serde_json::to_vec(value).expect("all keys of these messages are strings"))
}

async fn decode_next<T: DeserializeOwned>(
    pieces: &mut Streaming<ImagePiece>,
) -> Result<T, NodeError> {
    let piece = pieces.message().await.map_err(|status| failed(&status))?;
    serde_json::from_slice(&piece.unwrap_or_default().data)
        .map_err(|error| NodeError::InvalidAnswer(error.to_string()))
}

fn failed(status: &Status) -> NodeError {
    NodeError::Failed(root_cause(status))
}
