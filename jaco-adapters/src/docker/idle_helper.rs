//! Helper containers that never run. The engine reads and writes files only through a container.

use bollard::models::{ContainerCreateBody, HostConfig, Mount, MountType, MountVolumeOptions};
use bollard::query_parameters::{
    CreateContainerOptionsBuilder, CreateImageOptionsBuilder, RemoveContainerOptionsBuilder,
};
use futures::TryStreamExt;
use jaco_core::node::containers::labels::{HELPER_IMAGE, HELPER_LABEL, blank_labels, helper_name};
use jaco_core::ports::{Ids, RuntimeError};

use super::engine::{DockerEngine, LONG_TIMEOUT, SHORT_TIMEOUT};
use super::error::{DockerFailure, ignore_not_found};
use super::{images, volumes};
use crate::system::SystemIds;

/// Path at which helper containers mount the volume.
pub(super) const MOUNT_POINT: &str = "/volume";

/// Creates a helper that mounts a volume, and returns its ID.
pub(super) async fn on_volume(engine: &DockerEngine, volume: &str) -> Result<String, RuntimeError> {
    check_plain(engine, volume).await?;
    with_mounts(engine, vec![mount(volume, MOUNT_POINT)]).await
}

/// Creates a helper from the empty image, and returns its ID.
pub(super) async fn with_mounts(
    engine: &DockerEngine,
    mounts: Vec<Mount>,
) -> Result<String, RuntimeError> {
    let (name, tag) = HELPER_IMAGE;

    ensure_image(engine).await?;
    create(engine, &format!("{name}:{tag}"), mounts).await
}

/// Creates a helper, and returns its ID.
pub(super) async fn create(
    engine: &DockerEngine,
    image: &str,
    mounts: Vec<Mount>,
) -> Result<String, RuntimeError> {
    // Only a deployment's image has labels to override.
    let mut labels = blank_labels();
    labels.retain(|key, _| key == HELPER_LABEL || image.split_once(':') != Some(HELPER_IMAGE));

    let body = ContainerCreateBody {
        image: Some(image.to_owned()),
        cmd: Some(vec!["-".to_owned()]),
        labels: Some(labels.into_iter().collect()),
        host_config: Some(HostConfig {
            mounts: Some(mounts),
            network_mode: Some("none".to_owned()),
            ..Default::default()
        }),
        ..Default::default()
    };
    let name = helper_name("files", &SystemIds.secret());
    let options = CreateContainerOptionsBuilder::new().name(&name).build();

    let docker = engine.client().await?.docker;
    Ok(engine
        .within(LONG_TIMEOUT, docker.create_container(Some(options), body))
        .await?
        .id)
}

/// Returns a mount that does not copy the image's files into the volume.
pub(super) fn mount(volume: &str, target: &str) -> Mount {
    Mount {
        target: Some(target.to_owned()),
        source: Some(volume.to_owned()),
        typ: Some(MountType::VOLUME),
        volume_options: Some(MountVolumeOptions {
            no_copy: Some(true),
            ..Default::default()
        }),
        ..Default::default()
    }
}

/// Rejects volumes with a custom driver or options, which could map to any directory on this or
/// another host.
pub(super) async fn check_plain(engine: &DockerEngine, name: &str) -> Result<(), RuntimeError> {
    volumes::check_name(name)?;
    let docker = engine.client().await?.docker;
    let volume = engine
        .within(SHORT_TIMEOUT, docker.inspect_volume(name))
        .await?;
    if volume.driver == "local" && volume.options.is_empty() {
        return Ok(());
    }
    Err(RuntimeError::Refused(format!(
        "volume {name} uses a custom driver or options; back it up with the driver's own tools"
    )))
}

pub(super) async fn remove(engine: &DockerEngine, container: &str) -> Result<(), DockerFailure> {
    let docker = engine.client().await?.docker;
    let options = RemoveContainerOptionsBuilder::new()
        .force(true)
        .v(true)
        .build();
    let removed = docker.remove_container(container, Some(options));
    ignore_not_found(engine.within(LONG_TIMEOUT, removed).await)
}

pub(super) async fn ensure_image(engine: &DockerEngine) -> Result<(), RuntimeError> {
    let (name, tag) = HELPER_IMAGE;
    if images::has(engine, &format!("{name}:{tag}")).await? {
        return Ok(());
    }
    let docker = engine.client().await?.docker;
    let options = CreateImageOptionsBuilder::new()
        .from_src("-")
        .repo(name)
        .tag(tag)
        .build();
    // An empty tar archive consists of just the end marker.
    let empty = bollard::body_full(vec![0; 1024].into());
    let made = docker.create_image(Some(options), Some(empty), None);
    engine
        .within(LONG_TIMEOUT, made.try_for_each(async |_| Ok(())))
        .await?;
    Ok(())
}
