//! Named volumes: made when missing, used only when they are the deployment's own.

use std::collections::HashMap;

use bollard::models::{Volume, VolumeCreateRequest};
use jaco_core::id::{ClusterId, ReplicaId};
use jaco_core::manifest::host_access::Granted;
use jaco_core::manifest::spec::VolumeSpec;
use jaco_core::node::labels::{DEPLOYMENT_LABEL, REPLICA_LABEL, VOLUMES_LABEL};
use jaco_core::ports::RuntimeError;
use jaco_core::ports::container_runtime::EngineVolume;
use jaco_core::volumes::ownership::is_own;

use super::convert::map;
use super::engine::{DockerEngine, LONG, SHORT};
use super::error::DockerFailure;
use super::observe;

/// Makes sure that a volume is there and may be used.
pub(super) async fn ensure(
    engine: &DockerEngine,
    spec: &VolumeSpec,
    granted: Granted,
) -> Result<(), RuntimeError> {
    check_name(&spec.engine_name)?;
    let docker = engine.client().await?.docker;
    let existing = docker.inspect_volume(&spec.engine_name);
    match engine.within(SHORT, existing).await {
        Ok(volume) if spec.external => check_stranger(spec, &volume.labels, granted),
        Ok(volume) => check_owner(spec, volume.labels, granted),
        Err(failure) if failure.is_not_found() && spec.external => Err(
            RuntimeError::ExternalVolumeMissing(spec.engine_name.clone()),
        ),
        Err(failure) if failure.is_not_found() => create(engine, spec).await,
        Err(failure) => Err(failure.into()),
    }
}

/// The volumes that the engine named, of containers without [`VOLUMES_LABEL`].
pub(super) async fn named_by_engine(
    engine: &DockerEngine,
    cluster: &ClusterId,
) -> Result<Vec<EngineVolume>, DockerFailure> {
    let mut found = Vec::new();
    for container in observe::list(engine, cluster).await? {
        let labels = container.labels.unwrap_or_default();
        let Some(replica) = labels.get(REPLICA_LABEL) else {
            continue;
        };
        if labels.contains_key(VOLUMES_LABEL) {
            continue;
        }
        for mount in container.mounts.unwrap_or_default() {
            if let (Some(name), Some(path)) = (mount.name, mount.destination)
                && is_engine_name(&name)
            {
                let replica = ReplicaId::new(replica);
                found.push(EngineVolume {
                    replica,
                    path,
                    name,
                });
            }
        }
    }
    Ok(found)
}

/// Engines name volumes by 64 hexadecimal digits.
fn is_engine_name(name: &str) -> bool {
    name.len() == 64 && name.bytes().all(|byte| byte.is_ascii_hexdigit())
}

async fn create(engine: &DockerEngine, spec: &VolumeSpec) -> Result<(), RuntimeError> {
    let docker = engine.client().await?.docker;
    let request = VolumeCreateRequest {
        name: Some(spec.engine_name.clone()),
        driver: spec.driver.clone(),
        driver_opts: Some(map(&spec.driver_opts)),
        labels: Some(map(&spec.labels)),
        ..Default::default()
    };
    let volume: Volume = engine.within(LONG, docker.create_volume(request)).await?;
    // The engine answers with an existing volume when another was quicker.
    check_owner(spec, volume.labels, Granted::default())
}

/// An external volume may be anybody's but another deployment's; that takes a right (spec 10).
fn check_stranger(
    spec: &VolumeSpec,
    labels: &HashMap<String, String>,
    granted: Granted,
) -> Result<(), RuntimeError> {
    let owner = labels.get(DEPLOYMENT_LABEL);
    if granted.host || owner.is_none() || owner == spec.labels.get(DEPLOYMENT_LABEL) {
        return Ok(());
    }
    let owner = owner.map_or("", String::as_str);
    Err(RuntimeError::Denied(format!(
        "volume \"{}\" belongs to deployment \"{owner}\", and nobody with the right \"host\" \
         granted it",
        spec.engine_name
    )))
}

fn check_owner(
    spec: &VolumeSpec,
    labels: HashMap<String, String>,
    granted: Granted,
) -> Result<(), RuntimeError> {
    if !is_own(spec, &labels.into_iter().collect(), granted) {
        return Err(RuntimeError::VolumeNotOwned(spec.engine_name.clone()));
    }
    Ok(())
}

/// The name goes into a path of the API, so what the engine would refuse is refused here.
pub(super) fn check_name(name: &str) -> Result<(), RuntimeError> {
    let plain = |c: char| c.is_ascii_alphanumeric() || "_.-".contains(c);
    if name.starts_with(|c: char| c.is_ascii_alphanumeric()) && name.chars().all(plain) {
        return Ok(());
    }
    Err(RuntimeError::Refused(format!(
        "{name:?} is not a valid volume name: it must match [a-zA-Z0-9][a-zA-Z0-9_.-]*"
    )))
}
