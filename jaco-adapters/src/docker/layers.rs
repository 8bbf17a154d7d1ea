//! Lists and exports the layers of the engine's images.

use std::io;
use std::pin::pin;
use std::time::Duration;

use bollard::query_parameters::{ExportImageOptions, InspectImageOptions, ListImagesOptions};
use futures::{StreamExt, TryStreamExt, stream};
use jaco_client::saved_image::{SavedImage, temporary_file};
use jaco_core::images::layers::{LayeredImage, has_prefix};
use jaco_core::ports::RuntimeError;
use jaco_core::ports::container_runtime::ExportedImage;
use tokio::io::AsyncWriteExt;

use super::engine::{DockerEngine, SHORT_TIMEOUT};
use super::error::DockerFailure;
use super::images::check_reference;

const CONCURRENT_INSPECTIONS: usize = 8;
/// Timeout for each chunk of an export. The classic store copies all layers before the first.
const EXPORT_TIMEOUT: Duration = Duration::from_secs(600);

/// Lists the images that have a tag with this prefix.
pub(super) async fn list(
    engine: &DockerEngine,
    prefix: &str,
) -> Result<Vec<LayeredImage>, DockerFailure> {
    let docker = engine.client().await?.docker;
    let listed = docker.list_images(None::<ListImagesOptions>);
    let mut listed = engine.within(SHORT_TIMEOUT, listed).await?;
    listed.retain(|image| has_prefix(&image.repo_tags, prefix));

    let mut inspections = stream::iter(listed)
        .map(|image| async move { inspect(engine, &image.id).await })
        .buffered(CONCURRENT_INSPECTIONS);

    let mut images = Vec::new();
    while let Some(inspected) = inspections.next().await {
        match inspected {
            Ok(image) => images.push(image),
            Err(failure @ DockerFailure::Unreachable(_)) => return Err(failure),
            // An image that is damaged or was just removed has no layers to reuse.
            Err(_) => {}
        }
    }
    Ok(images)
}

pub(super) async fn inspect(
    engine: &DockerEngine,
    name: &str,
) -> Result<LayeredImage, DockerFailure> {
    let docker = engine.client().await?.docker;
    let image = engine
        .within(
            SHORT_TIMEOUT,
            docker.inspect_image(name, None::<InspectImageOptions>),
        )
        .await?;

    Ok(LayeredImage {
        id: image.id.unwrap_or_default(),
        tags: image.repo_tags.unwrap_or_default(),
        arch: image.architecture.unwrap_or_default(),
        diff_ids: image
            .root_fs
            .and_then(|root| root.layers)
            .unwrap_or_default(),
    })
}

/// Exports an image without its first `skipped` layers.
pub(super) async fn export(
    engine: &DockerEngine,
    name: &str,
    skipped: usize,
) -> Result<ExportedImage, RuntimeError> {
    check_reference(name)?;
    let image = inspect(engine, name).await?;
    let failed = |error: io::Error| RuntimeError::Refused(format!("cannot export {name}: {error}"));

    let docker = engine.client().await?.docker;
    let mut file = tokio::fs::File::from_std(temporary_file().map_err(failed)?);
    let mut chunks = pin!(docker.export_image(name, None::<ExportImageOptions>));
    while let Some(chunk) = engine.within(EXPORT_TIMEOUT, chunks.try_next()).await? {
        file.write_all(&chunk).await.map_err(failed)?;
    }
    file.flush().await.map_err(failed)?;

    let file = file.into_std().await;
    let saved = tokio::task::spawn_blocking(move || SavedImage::open(file, &image.diff_ids)).await;
    let saved = saved
        .unwrap_or_else(|error| Err(error.into()))
        .map_err(failed)?;
    Ok((saved.contents().clone(), saved.layers(skipped)))
}
