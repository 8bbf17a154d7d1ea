//! Lists, loads and removes the engine's images.

use std::collections::BTreeMap;

use bollard::models::ImageSummary;
use bollard::query_parameters::{
    ImportImageOptionsBuilder, InspectImageOptions, ListContainersOptionsBuilder,
    ListImagesOptions, RemoveImageOptions,
};
use futures::TryStreamExt;
use jaco_core::images::LocalImage;
use jaco_core::ports::RuntimeError;
use jaco_core::ports::container_runtime::{Archive, Disk, ImageDefaults};

use super::archives::outgoing;
use super::engine::{DockerEngine, LONG_TIMEOUT, SHORT_TIMEOUT};
use super::error::{DockerFailure, ignore_not_found};

/// Returns true if the engine has the image.
pub(super) async fn has(engine: &DockerEngine, image: &str) -> Result<bool, RuntimeError> {
    check_reference(image)?;
    let docker = engine.client().await?.docker;
    match engine
        .within(
            SHORT_TIMEOUT,
            docker.inspect_image(image, None::<InspectImageOptions>),
        )
        .await
    {
        // An unparsable response still shows that the image exists.
        Ok(_) | Err(DockerFailure::Unreadable(_)) => Ok(true),
        Err(failure) if failure.is_not_found() => Ok(false),
        Err(failure) => Err(failure.into()),
    }
}

/// Returns the settings that a container inherits from an image.
pub(super) async fn defaults(
    engine: &DockerEngine,
    image: &str,
) -> Result<ImageDefaults, RuntimeError> {
    check_reference(image)?;
    let docker = engine.client().await?.docker;
    let image = engine
        .within(
            SHORT_TIMEOUT,
            docker.inspect_image(image, None::<InspectImageOptions>),
        )
        .await?;
    let config = image.config.unwrap_or_default();
    let variables = config.env.iter().flatten();
    let names = variables.filter_map(|entry| Some(entry.split_once('=')?.0.to_owned()));

    Ok(ImageDefaults {
        variables: names.collect(),
        volumes: config.volumes.unwrap_or_default(),
        entrypoint: config.entrypoint.unwrap_or_default(),
        command: config.cmd.unwrap_or_default(),
    })
}

/// Lists all images, with the containers that use them.
pub(super) async fn list(engine: &DockerEngine) -> Result<Vec<LocalImage>, DockerFailure> {
    let docker = engine.client().await?.docker;
    let listed = docker.list_images(None::<ListImagesOptions>);
    let listed = engine.within(SHORT_TIMEOUT, listed).await?;
    let all = ListContainersOptionsBuilder::new().all(true).build();
    let containers = docker.list_containers(Some(all));
    let mut users: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for container in engine.within(SHORT_TIMEOUT, containers).await? {
        let name = container.names.into_iter().flatten().next();
        let name = name.or(container.id).unwrap_or_default();
        let image = users.entry(container.image_id.unwrap_or_default());
        let name = name.trim_start_matches('/').to_owned();
        image.or_default().push(name);
    }
    // The engine reports `<none>` for a missing name.
    let named = |names: Vec<String>| names.into_iter().filter(|name| !name.contains('<'));
    let image = |image: ImageSummary| LocalImage {
        used_by: users.remove(&image.id).unwrap_or_default(),
        id: image.id,
        tags: named(image.repo_tags).collect(),
        digests: named(image.repo_digests).collect(),
        size: u64::try_from(image.size).unwrap_or_default(),
    };
    Ok(listed.into_iter().map(image).collect())
}

/// Loads an archive of images into the engine.
pub(super) async fn load(
    engine: &DockerEngine,
    archive: Box<dyn Archive>,
) -> Result<(), RuntimeError> {
    let docker = engine.client().await?.docker;
    let options = ImportImageOptionsBuilder::new().quiet(true).build();
    let (chunks, progress) = outgoing(archive);
    let events = docker.import_image_stream(options, chunks, None);
    let lines = events.map_ok(|event| event.stream.unwrap_or_default());
    let output = progress.wait(lines.try_collect::<Vec<_>>()).await?;

    // The containerd store reports this failure as ordinary output.
    let mut lines = output.map_err(DockerFailure::from)?.into_iter();
    match lines.find(|line| line.starts_with("Error unpacking image")) {
        Some(line) => Err(RuntimeError::Refused(line.trim().to_owned())),
        None => Ok(()),
    }
}

/// Removes a name from an image, without forcing.
pub(super) async fn remove(engine: &DockerEngine, name: &str) -> Result<(), RuntimeError> {
    check_reference(name)?;
    let docker = engine.client().await?.docker;
    let removed = docker.remove_image(name, None::<RemoveImageOptions>, None);
    let removed = engine.within(LONG_TIMEOUT, removed).await.map(drop);
    Ok(ignore_not_found(removed)?)
}

/// Default directory in which containerd stores images.
const CONTAINERD_ROOT: &str = "/var/lib/containerd";
/// Text in the engine's driver status that identifies the containerd image store.
const CONTAINERD_STORE: &str = "io.containerd.snapshotter";

/// Returns the usage of the disk that holds images. If that differs from the disk of the engine's
/// root, which holds volumes and logs, returns the fuller of the two.
pub(super) async fn disk(engine: &DockerEngine) -> Result<Disk, RuntimeError> {
    let docker = engine.client().await?.docker;
    let info = engine.within(SHORT_TIMEOUT, docker.info()).await?;
    let root = info.docker_root_dir.unwrap_or_default();
    let seen = crate::system::disk(root.as_ref());
    let seen = seen.map_err(|error| {
        RuntimeError::Refused(format!("cannot read the disk usage of {root}: {error}"))
    })?;
    let driver = info.driver_status.into_iter().flatten().flatten();
    let is_containerd = driver
        .into_iter()
        .any(|word| word.contains(CONTAINERD_STORE));
    let other = is_containerd.then(|| crate::system::disk(CONTAINERD_ROOT.as_ref()));
    Ok(match other {
        Some(Ok(other)) => seen.fuller(other),
        // An engine that runs its own containerd keeps the images under its root.
        Some(Err(_)) | None => seen,
    })
}

/// Validates an image reference, because it becomes part of an API path.
pub(super) fn check_reference(image: &str) -> Result<(), RuntimeError> {
    let plain = |c: char| c.is_ascii_alphanumeric() || "_.-/:@".contains(c);
    if image.starts_with(|c: char| c.is_ascii_alphanumeric())
        && image.chars().all(plain)
        && image
            .split('/')
            .all(|part| !part.is_empty() && part != "..")
    {
        return Ok(());
    }
    Err(RuntimeError::Refused(format!(
        "invalid reference format: {image:?}"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn references_that_alter_api_path_are_rejected() {
        for image in ["", "../x", "a/../b", "a?b", "a#b", "a//b", "a b", "/a"] {
            assert!(check_reference(image).is_err(), "{image}");
        }
        for image in ["web", "host:5000/a/web:1.2-x_y", "web@sha256:00ff"] {
            assert!(check_reference(image).is_ok(), "{image}");
        }
    }
}
