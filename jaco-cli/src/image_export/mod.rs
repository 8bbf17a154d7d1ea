//! Reads the upper layers of a local image. See `docs/adr/0041-pushes-by-layer.md`.
//!
//! `docker save` works with every engine, but reads the complete image. `docker push` reads only
//! what a registry lacks, so an engine on this machine pushes to a registry in this process. Both
//! ways give the same bytes.

mod known_layers;
mod received;
mod registry;

use std::io;
use std::process::Stdio;

use jaco_client::saved_image::SavedImage;
use jaco_core::images::contents::digest_of;
use jaco_core::images::layers::ImageOffer;
use jaco_core::ports::container_runtime::ExportedImage;
use tokio::process::Command;
use tokio::task::JoinSet;

use crate::printer::Printer;
use crate::{Failure, docker};
use known_layers::KnownLayers;
use registry::ExportRegistry;

/// Exports an image without its first `skipped` layers. `clean_up` must be awaited, also after a
/// failure.
pub(crate) async fn export(
    printer: Printer,
    offer: &ImageOffer,
    skipped: usize,
    clean_up: &mut JoinSet<()>,
) -> Result<ExportedImage, Failure> {
    let mut known = KnownLayers::load();
    let saved = match by_push(offer, skipped, &mut known, clean_up).await {
        Ok(saved) => saved,
        Err(error) => {
            tracing::debug!(%error, "cannot export single layers");
            printer.note("  exporting the complete image");
            let saved = docker::save_layers(offer).await?;
            for (layer, diff_id) in saved.contents().layers.iter().zip(&offer.image.diff_ids) {
                known.add(&layer.digest, diff_id, layer);
            }
            saved
        }
    };
    known.store();

    // The classic store makes up a manifest for each export. A node's ID must not depend on it.
    let mut contents = saved.contents().clone();
    if digest_of(&contents.config) == offer.image.id {
        contents.manifest = None;
    }
    Ok((contents, saved.layers(skipped)))
}

async fn by_push(
    offer: &ImageOffer,
    skipped: usize,
    known: &mut KnownLayers,
    clean_up: &mut JoinSet<()>,
) -> io::Result<SavedImage> {
    if offer.all_layers {
        return Err(io::Error::other("the previous attempt has failed"));
    }
    // The classic store compresses what it pushes. A runner that is used once would gain nothing.
    let unneeded = known
        .unneeded(&offer.image.diff_ids, skipped)
        .ok_or_else(|| io::Error::other("this machine has not exported the base before"))?;
    require_local_engine().await?;

    let registry = ExportRegistry::bind(unneeded).await?;
    let name = format!("{}/jaco-export:latest", registry.address()?);
    run_docker(&["tag", &offer.tag(), &name]).await?;

    let received = registry
        .serve_during(run_docker(&["push", "--quiet", &name]))
        .await;
    clean_up.spawn(async move {
        if let Err(error) = run_docker(&["image", "rm", "--no-prune", &name]).await {
            tracing::warn!(%error, "failed to remove the tag {name}");
        }
    });

    received?.assemble(&offer.image, skipped, known)
}

/// Fails if the engine's loopback interface is known to be another one than ours.
async fn require_local_engine() -> io::Result<()> {
    let endpoint = match std::env::var("DOCKER_HOST") {
        Ok(host) if !host.is_empty() => host,
        _ => run_docker(&["context", "inspect", "--format={{.Endpoints.docker.Host}}"]).await?,
    };

    if cfg!(target_os = "linux") && endpoint.starts_with("unix://") {
        Ok(())
    } else {
        Err(io::Error::other("the engine is on another machine"))
    }
}

async fn run_docker(arguments: &[&str]) -> io::Result<String> {
    let output = Command::new("docker")
        .args(arguments)
        .env_remove("DOCKER_CONTENT_TRUST")
        .stdin(Stdio::null())
        .kill_on_drop(true)
        .output()
        .await?;

    if !output.status.success() {
        return Err(io::Error::other(String::from_utf8_lossy(&output.stderr)));
    }
    Ok(String::from_utf8_lossy_owned(output.stdout))
}
