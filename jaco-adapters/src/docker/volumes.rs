//! Creates named volumes on demand, and checks that a deployment may use them.

use std::collections::{BTreeMap, HashMap};

use bollard::models::{Volume, VolumeCreateRequest};
use jaco_core::id::{ClusterId, ReplicaId};
use jaco_core::manifest::bounds::is_volume_name;
use jaco_core::manifest::host_access::Granted;
use jaco_core::manifest::spec::VolumeSpec;
use jaco_core::node::containers::labels::{BIND_LABEL, REPLICA_LABEL, VOLUMES_LABEL};
use jaco_core::ports::RuntimeError;
use jaco_core::ports::container_runtime::{ContainerRequest, EngineVolume};
use jaco_core::volumes::ownership::{check_external, check_options, is_own};

use super::convert::map;
use super::engine::{DockerEngine, LONG_TIMEOUT, SHORT_TIMEOUT};
use super::error::DockerFailure;
use super::observe;

/// Creates a volume if it is missing, and checks that the deployment may use it.
pub(super) async fn ensure(
    engine: &DockerEngine,
    spec: &VolumeSpec,
    granted: Granted,
) -> Result<(), RuntimeError> {
    check_name(&spec.engine_name)?;
    let docker = engine.client().await?.docker;
    let existing = docker.inspect_volume(&spec.engine_name);
    match engine.within(SHORT_TIMEOUT, existing).await {
        Ok(volume) => check_existing(spec, volume, granted),
        Err(failure) if failure.is_not_found() && spec.external => Err(
            RuntimeError::ExternalVolumeMissing(spec.engine_name.clone()),
        ),
        Err(failure) if failure.is_not_found() => create(engine, spec).await,
        Err(failure) => Err(failure.into()),
    }
}

/// Returns the volume with this name, if there is one.
pub(super) async fn find(
    engine: &DockerEngine,
    name: &str,
) -> Result<Option<Volume>, RuntimeError> {
    check_name(name)?;
    let docker = engine.client().await?.docker;

    match engine
        .within(SHORT_TIMEOUT, docker.inspect_volume(name))
        .await
    {
        Ok(volume) => Ok(Some(volume)),
        Err(failure) if failure.is_not_found() => Ok(None),
        Err(failure) => Err(failure.into()),
    }
}

/// Returns the host's directory of each volume with the copy of a bind, by its key.
pub(super) async fn copy_directories(
    engine: &DockerEngine,
    request: &ContainerRequest,
) -> Result<BTreeMap<String, String>, RuntimeError> {
    let mut directories = BTreeMap::new();

    for (key, spec) in &request.volumes {
        if spec.labels.contains_key(BIND_LABEL)
            && let Some(volume) = find(engine, &spec.engine_name).await?
        {
            directories.insert(key.clone(), volume.mountpoint);
        }
    }
    Ok(directories)
}

/// Lists the anonymous volumes of containers that have no [`VOLUMES_LABEL`].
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

/// Returns true for the name of an anonymous volume, which is 64 hexadecimal digits.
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
    let volume: Volume = engine
        .within(LONG_TIMEOUT, docker.create_volume(request))
        .await?;
    // If a concurrent call created the volume first, the engine returns the existing one.
    check_owner(spec, volume.labels, Granted::NONE)
}

fn check_existing(spec: &VolumeSpec, volume: Volume, granted: Granted) -> Result<(), RuntimeError> {
    if spec.external {
        check_external(spec, &BTreeMap::from_iter(volume.labels.clone()), granted)?;
    } else {
        check_owner(spec, volume.labels.clone(), granted)?;
    }

    let existing = VolumeSpec {
        driver: Some(volume.driver),
        driver_opts: volume.options.into_iter().collect(),
        labels: volume.labels.into_iter().collect(),
        ..spec.clone()
    };
    check_options(spec, &existing, granted)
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

/// Validates a volume name by the engine's rules, because it becomes part of an API path.
pub(super) fn check_name(name: &str) -> Result<(), RuntimeError> {
    if is_volume_name(name) {
        return Ok(());
    }
    Err(RuntimeError::Refused(format!(
        "{name:?} is not a valid volume name: it must match [a-zA-Z0-9][a-zA-Z0-9_.-]{{1,254}}"
    )))
}
