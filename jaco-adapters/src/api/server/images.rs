//! The calls of the `Deploy` service that push layers and build images.
//!
//! Each checks the caller's rights before it waits for anything. The control plane checks again.

use std::sync::Arc;

use jaco_client::transport::archive::ReceivedArchive;
use jaco_client::transport::convert::{JsonReply, answer, document, invalid};
use jaco_client::transport::json::Json;
use jaco_core::access::Caller;
use jaco_core::error::Error;
use jaco_core::images::building::NodeBuild;
use jaco_core::images::layers::{ImageOffer, LayerPush, PushScope};
use jaco_core::images::view::image_transfer::{ImageEvent, PushPlan};
use jaco_core::ports::container_runtime::ImageEvents;
use serde::de::DeserializeOwned;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming, async_trait};

use super::streams::JsonStream;
use super::{Api, RIGHTS_CHECK_INTERVAL, refuse};
use crate::transport::Reply;
use crate::transport::proto::v1::ImagePiece;

const BUFFERED_EVENTS: usize = 16;

struct ClientEvents(mpsc::Sender<Result<Json<ImageEvent>, Status>>);

#[async_trait]
impl ImageEvents for ClientEvents {
    async fn send(&self, event: ImageEvent) {
        let _ = self.0.send(document(&event)).await;
    }
}

impl Api {
    pub(super) async fn serve_offer(&self, request: Request<ImagePiece>) -> JsonReply<PushPlan> {
        let (caller, piece) = self.authenticated(request)?;
        let offer: ImageOffer = decode(&piece)?;
        self.push_scope(&caller, &offer).await?;

        let plan = self.control_plane.plan_push(&caller, &offer).await;
        answer(&plan.map_err(refuse)?)
    }

    pub(super) async fn serve_push(
        &self,
        request: Request<Streaming<ImagePiece>>,
    ) -> Reply<JsonStream<ImageEvent>> {
        let (caller, mut pieces) = self.authenticated(request)?;
        let push: LayerPush = decode(&pieces.message().await?.unwrap_or_default())?;
        let permits = Arc::clone(match self.push_scope(&caller, &push.offer).await? {
            PushScope::All => &self.pushes,
            PushScope::Deployment(_) => &self.deployment_pushes,
        });

        let control_plane = Arc::clone(&self.control_plane);
        Ok(self.stream_events(caller.clone(), |events| async move {
            let _permit = permits.acquire_owned().await;
            let parts = Box::new(ReceivedArchive(pieces));
            let pushed = control_plane.push_layers(&caller, push, parts, &events);
            pushed.await.map(ImageEvent::Pushed)
        }))
    }

    pub(super) async fn serve_build(
        &self,
        request: Request<Streaming<ImagePiece>>,
    ) -> Reply<JsonStream<ImageEvent>> {
        let (caller, mut pieces) = self.authenticated(request)?;
        let build: NodeBuild = decode(&pieces.message().await?.unwrap_or_default())?;
        let state = self.control_plane.state(false).await.map_err(refuse)?;
        build.check(&state, &caller).map_err(refuse)?;

        let control_plane = Arc::clone(&self.control_plane);
        Ok(self.stream_events(caller.clone(), |events| async move {
            let context = Box::new(ReceivedArchive(pieces));
            let built = control_plane.build_image(&caller, &build, context, &events);
            built.await.map(ImageEvent::Built)
        }))
    }

    async fn push_scope(&self, caller: &Caller, offer: &ImageOffer) -> Result<PushScope, Status> {
        let state = self.control_plane.state(false).await.map_err(refuse)?;
        PushScope::of(&state, caller, &offer.name).map_err(refuse)
    }

    /// Runs work that returns its last event. Cancels it if the client disconnects or its token
    /// becomes invalid.
    fn stream_events<F>(
        &self,
        caller: Caller,
        work: impl FnOnce(ClientEvents) -> F,
    ) -> Response<JsonStream<ImageEvent>>
    where
        F: Future<Output = Result<ImageEvent, Error>> + Send + 'static,
    {
        let (sender, receiver) = mpsc::channel(BUFFERED_EVENTS);
        let work = work(ClientEvents(sender.clone()));
        let api = self.clone();

        tokio::spawn(async move {
            let last = tokio::select! {
                last = work => last,
                error = api.loss_of_rights(&caller) => Err(error),
                () = sender.closed() => return,
            };
            let last = last.map_err(refuse).and_then(|event| document(&event));
            let _ = sender.send(last).await;
        });
        Response::new(ReceiverStream::new(receiver))
    }

    async fn loss_of_rights(&self, caller: &Caller) -> Error {
        loop {
            tokio::time::sleep(RIGHTS_CHECK_INTERVAL).await;
            if let Err(error) = self.reauthorize(caller).await {
                return error;
            }
        }
    }
}

fn decode<T: DeserializeOwned>(piece: &ImagePiece) -> Result<T, Status> {
    serde_json::from_slice(&piece.data)
        .map_err(|error| invalid("data", format!("malformed first message: {error}")))
}
