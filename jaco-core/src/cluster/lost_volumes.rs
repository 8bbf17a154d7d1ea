//! Volumes whose data was on a node that has been removed. Their services wait until an operator
//! restores the data or accepts the loss. See `docs/guides/data.md`.

use super::apply::mounts_volume;
use super::deployment::{Deployment, Replica};
use super::state::ClusterState;
use super::volumes::{of_service, unnamed_key};
use crate::id::{NodeName, ServiceName};
use crate::manifest::spec::{DeploymentSpec, ServiceSpec};

/// Returns the lost volumes of a deployment, by their keys in [`super::volumes::VolumeNodes`], each
/// with the removed node. A volume that is being restored or is in use does not count.
pub(crate) fn all<'a>(
    state: &'a ClusterState,
    deployment: &'a Deployment,
) -> impl Iterator<Item = (&'a str, &'a NodeName)> {
    let copies = &state.volume_copies;
    let records = copies.records.get(&deployment.name).into_iter().flatten();

    records.filter_map(move |(volume, record)| {
        let node = record.lost_with.as_ref()?;
        let is_awaited = copies.transfer(&deployment.name, volume).is_none()
            && users(deployment, volume).next().is_none();
        is_awaited.then_some((volume.as_str(), node))
    })
}

/// Returns the replicas that mount a volume and have not ended.
pub(super) fn users<'a>(
    deployment: &'a Deployment,
    volume: &'a str,
) -> impl Iterator<Item = &'a Replica> {
    let replicas = deployment.replicas.values().map(AsRef::as_ref);
    replicas.filter(move |replica| {
        let has_ended = replica.is_stopped() || replica.has_completed() || replica.has_ended();
        !has_ended && mounts_volume(deployment, replica, volume)
    })
}

/// Returns true if the next replica of a service would mount a named or unnamed volume.
pub(crate) fn is_mounted(
    spec: &DeploymentSpec,
    (name, service): (&ServiceName, &ServiceSpec),
    volume: &str,
) -> bool {
    match volume.strip_prefix(&unnamed_key(name, "")) {
        Some(path) => service.keeps(path),
        None => of_service(spec, service).any(|mounted| mounted == volume),
    }
}

/// Returns the name of a volume in commands: its key in the compose file, or `<service>:<path>`.
pub(crate) fn display_key<'a>(spec: &'a DeploymentSpec, volume: &'a str) -> &'a str {
    let mut volumes = spec.volumes.iter();
    let declared = volumes.find(|(_, declared)| declared.engine_name == volume);
    declared.map_or(volume, |(key, _)| key)
}

/// Returns the reason why a service waits for a lost volume, with the commands that end the wait.
pub(crate) fn obstacle(
    state: &ClusterState,
    deployment: &Deployment,
    service: (&ServiceName, &ServiceSpec),
) -> Option<String> {
    let spec = deployment.spec();
    let (volume, node) =
        all(state, deployment).find(|(volume, _)| is_mounted(spec, service, volume))?;
    let (problem, advice) = describe(state, deployment, volume, node);

    Some(format!("{problem}; {advice}"))
}

/// Returns the message for a lost volume, and the commands that restore it or accept the loss.
pub(crate) fn describe(
    state: &ClusterState,
    deployment: &Deployment,
    volume: &str,
    node: &NodeName,
) -> (String, String) {
    let spec = deployment.spec();
    let target = format!("{}/{}", deployment.name, display_key(spec, volume));

    let record = state.volume_copies.record(&deployment.name, volume);
    let restore = if record.is_some_and(|record| record.backup.is_some()) {
        format!("restore it with `jaco volume restore {target} --snapshot latest`, or ")
    } else if spec.volumes.contains_key(display_key(spec, volume)) {
        format!("fill it from an archive with `jaco volume restore {target} <file>`, or ")
    } else {
        String::new()
    };

    (
        format!("volume {target} was lost with {node}"),
        format!("{restore}start without its data with `jaco volume remove {target}`"),
    )
}

/// Returns true for a job that wrote to volumes on a node that has since been removed.
pub(crate) fn has_removed_volumes(
    state: &ClusterState,
    deployment: &Deployment,
    job: &Replica,
) -> bool {
    !state.nodes.contains_key(&job.node) && local_volumes(deployment, job).next().is_some()
}

/// Returns true for a finished job that must run again, because its volumes start empty. A restore
/// or promotion that completes moves the job's record to the new node instead.
pub(crate) fn has_lost_output(
    state: &ClusterState,
    deployment: &Deployment,
    job: &Replica,
) -> bool {
    let may_return = |volume: &str| {
        let transfer = state.volume_copies.transfer(&deployment.name, volume);
        transfer.is_some() || all(state, deployment).any(|(lost, _)| lost == volume)
    };
    has_removed_volumes(state, deployment, job) && !local_volumes(deployment, job).any(may_return)
}

/// Returns the Docker names of the named volumes that a replica has on its node's own disk.
fn local_volumes<'a>(
    deployment: &'a Deployment,
    replica: &Replica,
) -> impl Iterator<Item = &'a str> + use<'a> {
    let spec = deployment.spec_of(replica);
    let service = deployment.service_of(replica);
    let keys = service.into_iter().flat_map(ServiceSpec::volume_keys);

    keys.filter_map(|key| spec.volumes.get(key))
        .filter(|volume| volume.is_plain())
        .map(|volume| volume.engine_name.as_str())
}
