//! The calls that push the layers of an image, and that build one on a node.

use std::collections::BTreeSet;
use std::pin::pin;

use futures::{Stream, TryStreamExt};
use jaco_core::error::Error;
use jaco_core::images::building::NodeBuild;
use jaco_core::images::layers::{ImageOffer, LayerPush};
use jaco_core::images::view::image::ImagePush;
use jaco_core::images::view::image_transfer::{ImageEvent, PushPlan};
use jaco_core::ports::container_runtime::Archive;
use serde::Serialize;

use crate::client::{CallError, Client, archive_interrupted, image_piece};
use crate::transport::archive::send;
use crate::transport::proto::v1::ImagePiece;

#[doc(hidden)]
impl Client {
    /// Returns the layers that each node lacks.
    ///
    /// # Errors
    ///
    /// Fails if the daemon is unreachable or rejects the call.
    pub async fn offer_image(&self, offer: &ImageOffer) -> Result<PushPlan, CallError> {
        self.plan_push(first_piece(offer)?).await
    }

    /// Sends layers to the nodes. Chunks whose hash is in `cached` are only named.
    ///
    /// # Errors
    ///
    /// Fails if the call fails or the layers cannot be read.
    pub async fn push_layers(
        &self,
        push: &LayerPush,
        layers: Box<dyn Archive>,
        cached: BTreeSet<String>,
        on_event: impl FnMut(&ImageEvent),
    ) -> Result<ImagePush, CallError> {
        let piece = move |data| image_piece(data, &cached);
        let last = send(first_piece(push)?, layers, piece, async |pieces| {
            follow(self.upload_layers(pieces).await?, on_event).await
        });

        match last.await.map_err(archive_interrupted)?? {
            Some(ImageEvent::Pushed(pushed)) => Ok(pushed),
            _ => Err(no_result()),
        }
    }

    /// Builds an image on a node, from a tar archive of its context.
    ///
    /// # Errors
    ///
    /// Fails if the call or the build fails, or the context cannot be read.
    pub async fn build_image(
        &self,
        build: &NodeBuild,
        context: Box<dyn Archive>,
        on_event: impl FnMut(&ImageEvent),
    ) -> Result<ImageOffer, CallError> {
        let piece = |data| ImagePiece {
            data,
            ..ImagePiece::default()
        };
        let last = send(first_piece(build)?, context, piece, async |pieces| {
            follow(self.upload_context(pieces).await?, on_event).await
        });

        match last.await.map_err(archive_interrupted)?? {
            Some(ImageEvent::Built(offer)) => Ok(offer),
            _ => Err(no_result()),
        }
    }
}

fn first_piece(request: &impl Serialize) -> Result<ImagePiece, Error> {
    Ok(ImagePiece {
        data: serde_json::to_vec(request).map_err(Error::internal)?,
        ..ImagePiece::default()
    })
}

/// Passes on each event, and returns the last.
async fn follow(
    events: impl Stream<Item = Result<ImageEvent, CallError>>,
    mut on_event: impl FnMut(&ImageEvent),
) -> Result<Option<ImageEvent>, CallError> {
    let mut events = pin!(events);
    let mut last = None;
    while let Some(event) = events.try_next().await? {
        on_event(&event);
        last = Some(event);
    }
    Ok(last)
}

fn no_result() -> CallError {
    Error::internal("the daemon closed the connection without a result").into()
}
