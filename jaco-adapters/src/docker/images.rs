//! The images that an engine has.

use std::collections::BTreeMap;

use bollard::models::ImageSummary;
use bollard::query_parameters::{
    ImportImageOptionsBuilder, ListContainersOptionsBuilder, ListImagesOptions, RemoveImageOptions,
};
use futures::TryStreamExt;
use jaco_core::images::LocalImage;
use jaco_core::ports::RuntimeError;
use jaco_core::ports::container_runtime::{Archive, Disk};

use super::archives::outgoing;
use super::engine::{DockerEngine, LONG, SHORT};
use super::error::{DockerFailure, gone_is_fine};

/// True when the engine has the image.
pub(super) async fn has(engine: &DockerEngine, image: &str) -> Result<bool, RuntimeError> {
    check_reference(image)?;
    let docker = engine.client().await?.docker;
    match engine.within(SHORT, docker.inspect_image(image)).await {
        // That it cannot be read does not matter: it is there.
        Ok(_) | Err(DockerFailure::Unreadable(_)) => Ok(true),
        Err(failure) if failure.is_not_found() => Ok(false),
        Err(failure) => Err(failure.into()),
    }
}

/// The paths of the volumes that an image declares.
pub(super) async fn volumes(
    engine: &DockerEngine,
    image: &str,
) -> Result<Vec<String>, RuntimeError> {
    check_reference(image)?;
    let docker = engine.client().await?.docker;
    let image = engine.within(SHORT, docker.inspect_image(image)).await?;
    let config = image.config.unwrap_or_default();
    Ok(config.volumes.unwrap_or_default())
}

/// Every image that the engine has.
pub(super) async fn list(engine: &DockerEngine) -> Result<Vec<LocalImage>, DockerFailure> {
    let docker = engine.client().await?.docker;
    let listed = docker.list_images(None::<ListImagesOptions>);
    let listed = engine.within(SHORT, listed).await?;
    let all = ListContainersOptionsBuilder::new().all(true).build();
    let containers = docker.list_containers(Some(all));
    let mut users: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for container in engine.within(SHORT, containers).await? {
        let name = container.names.into_iter().flatten().next();
        let name = name.or(container.id).unwrap_or_default();
        let image = users.entry(container.image_id.unwrap_or_default());
        let name = name.trim_start_matches('/').to_owned();
        image.or_default().push(name);
    }
    // An engine writes `<none>` where there is no name.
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

/// Gives the engine an archive of images.
pub(super) async fn load(
    engine: &DockerEngine,
    archive: Box<dyn Archive>,
) -> Result<(), RuntimeError> {
    let docker = engine.client().await?.docker;
    let options = ImportImageOptionsBuilder::new().quiet(true).build();
    let (pieces, progress) = outgoing(archive);
    let events = docker.import_image_stream(options, pieces, None);
    let loaded = progress.wait(events.try_for_each(async |_| Ok(()))).await?;
    Ok(loaded.map_err(DockerFailure::from)?)
}

/// Takes a name from an image, and never by force.
pub(super) async fn remove(engine: &DockerEngine, name: &str) -> Result<(), RuntimeError> {
    check_reference(name)?;
    let docker = engine.client().await?.docker;
    let removed = docker.remove_image(name, None::<RemoveImageOptions>, None);
    let removed = engine.within(LONG, removed).await.map(drop);
    Ok(gone_is_fine(removed)?)
}

/// Where containerd keeps images unless it is configured otherwise.
const CONTAINERD_ROOT: &str = "/var/lib/containerd";
/// Stands in the description of an engine that leaves its images to containerd.
const CONTAINERD_STORE: &str = "io.containerd.snapshotter";

/// The disk that images are on. The engine's root has volumes and logs too: where these are two
/// disks, it is the fuller one.
pub(super) async fn disk(engine: &DockerEngine) -> Result<Disk, RuntimeError> {
    let docker = engine.client().await?.docker;
    let info = engine.within(SHORT, docker.info()).await?;
    let root = info.docker_root_dir.unwrap_or_default();
    let seen = crate::system::disk(root.as_ref());
    let seen = seen.map_err(|error| RuntimeError::Refused(format!("look at {root}: {error}")))?;
    let driver = info.driver_status.into_iter().flatten().flatten();
    let is_containerd = driver
        .into_iter()
        .any(|word| word.contains(CONTAINERD_STORE));
    let other = is_containerd.then(|| crate::system::disk(CONTAINERD_ROOT.as_ref()));
    Ok(match other {
        Some(Ok(other)) => seen.fuller(other),
        // An engine that runs containerd itself keeps that below its own root.
        Some(Err(_)) | None => seen,
    })
}

/// The reference goes into a path of the API.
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
    fn references_that_would_change_the_path_are_refused() {
        for image in ["", "../x", "a/../b", "a?b", "a#b", "a//b", "a b", "/a"] {
            assert!(check_reference(image).is_err(), "{image}");
        }
        for image in ["web", "host:5000/a/web:1.2-x_y", "web@sha256:00ff"] {
            assert!(check_reference(image).is_ok(), "{image}");
        }
    }
}
