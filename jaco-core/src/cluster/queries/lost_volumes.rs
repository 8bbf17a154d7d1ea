//! Volumes that are missing on their node, or whose node has been removed. Their services wait
//! until an operator restores the data or accepts the loss. See `docs/guides/data.md`.

use super::volume_users::mounts_volume;
use crate::cluster::deployment::{Deployment, Phase, Replica};
use crate::cluster::state::ClusterState;
use crate::cluster::volume_copies::CopyRecord;
use crate::cluster::volumes::{InstanceState, Volume, VolumeLoss};
use crate::id::{DeploymentName, NodeName, ServiceName};
use crate::manifest::managed_volumes::of_service;
use crate::manifest::spec::{DeploymentSpec, Placement, ServiceSpec};
use crate::shell::Suggestion;

/// Returns the lost volumes of a deployment, each with the node that had it. A volume that is being
/// restored or is in use does not count.
pub(crate) fn all<'a>(
    state: &'a ClusterState,
    deployment: &'a Deployment,
) -> impl Iterator<Item = (&'a str, &'a NodeName)> {
    let name = &deployment.name;

    state
        .managed_volumes(name)
        .filter_map(move |(volume, record)| {
            let (node, loss) = record.loss()?;
            let is_in_use =
                loss == VolumeLoss::NodeRemoved && users(deployment, volume).next().is_some();
            let is_awaited = !is_in_use && state.volume_copies.transfer(name, volume).is_none();
            (is_awaited && !has_driver(deployment, volume)).then_some((volume, node))
        })
}

/// Returns true for a lost volume whose node is still a member.
pub(crate) fn is_missing(state: &ClusterState, deployment: &DeploymentName, volume: &str) -> bool {
    state
        .loss(deployment, volume)
        .is_some_and(|(_, loss)| loss != VolumeLoss::NodeRemoved)
}

/// Returns the volumes that are missing on single nodes, for which a replica of a service waits.
pub(crate) fn awaited_per_node<'a>(
    state: &'a ClusterState,
    deployment: &Deployment,
    (name, service): (&ServiceName, &ServiceSpec),
) -> Vec<(&'a str, &'a NodeName)> {
    let active = deployment
        .replicas_of(name)
        .filter(|replica| replica.phase == Phase::Active);
    let is_short =
        service.placement == Placement::Global || active.count() < service.replicas as usize;

    state
        .managed_volumes(&deployment.name)
        .filter(|(volume, _)| is_short && is_mounted(deployment, service, volume))
        .flat_map(|(volume, record)| {
            let nodes = record.nodes_in(InstanceState::Lost(VolumeLoss::MissingPerNode));
            nodes.map(move |node| (volume, node))
        })
        .collect()
}

/// Returns the replicas that mount a volume and have not ended.
fn users<'a>(deployment: &'a Deployment, volume: &'a str) -> impl Iterator<Item = &'a Replica> {
    let replicas = deployment.replicas.values().map(AsRef::as_ref);
    replicas.filter(move |replica| {
        let has_ended = replica.is_stopped() || replica.has_completed() || replica.has_ended();
        !has_ended && mounts_volume(deployment, replica, volume)
    })
}

/// Returns true if the next replica of a service would mount a volume.
pub(crate) fn is_mounted(deployment: &Deployment, service: &ServiceSpec, volume: &str) -> bool {
    of_service(deployment.spec(), service).any(|mounted| mounted == volume)
}

/// Returns the name of a volume in commands: its key in the spec.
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
    let (volume, node) = all(state, deployment)
        .find(|(volume, _)| is_mounted(deployment, service.1, volume))
        .or_else(|| awaited_per_node(state, deployment, service).pop())?;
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
    let key = display_key(spec, volume);
    let target = format!("{}/{key}", deployment.name);

    let instance = state.instance(&deployment.name, volume, node);
    if instance == Some(InstanceState::Lost(VolumeLoss::MissingPerNode)) {
        return describe_per_node(&target, node);
    }

    let record = state.volume_copies.record(&deployment.name, volume);
    let standby = state.standby_data_at(&deployment.name, volume);
    let backup = record.and_then(CopyRecord::restorable_at);
    let is_backed_up = backup.is_some() || state.backup_policy(spec, key).is_some();

    let mut remedies = Vec::new();
    let is_on_member = is_missing(state, &deployment.name, volume);
    let is_outdated = instance == Some(InstanceState::Lost(VolumeLoss::Outdated));
    let problem = if is_outdated {
        format!("volume {target} on {node} is older than its last copy, as after a VM snapshot")
    } else if is_on_member {
        remedies.push(
            "mount its disk again (or unmount one that hides it) and restart Docker".to_owned(),
        );
        format!("volume {target} is missing on {node}")
    } else {
        format!("volume {target} was lost with {node}")
    };

    if let Some(at) = standby {
        remedies.push(format!(
            "continue from the standby copy of {at} with {promote}",
            promote = Suggestion::new("jaco volume promote").arg(&target)
        ));
    }
    if is_backed_up {
        let has_wal = record.is_some_and(|record| record.wal.is_current());
        let from = if has_wal {
            Some(" up to its last seconds".to_owned())
        } else {
            backup.map(|at| format!(" from the backup of {at}"))
        };
        let from = from.filter(|_| standby.is_some()).unwrap_or_default();
        let is_newer = standby.is_some_and(|at| has_wal || backup > Some(at));
        let position = remedies.len() - usize::from(is_newer);
        remedies.insert(
            position,
            format!(
                "restore it{from} with {restore}",
                restore = Suggestion::new("jaco backup restore").arg(&target)
            ),
        );
    } else if !is_outdated && standby.is_none() {
        let has_others = state.holders(&deployment.name, volume).count() > 1;
        let mut import = Suggestion::new("jaco volume import")
            .arg(&target)
            .literal("<file>");
        if is_on_member && has_others {
            import = import.option("--node", node);
        }
        remedies.push(format!("fill it from an archive with {import}"));
    }

    if is_outdated {
        remedies.push(format!(
            "give up the newer writes with {adopt}",
            adopt = Suggestion::new("jaco volume adopt").arg(&target)
        ));
    } else {
        if !is_on_member {
            // A host that has joined again may have newer data than any copy.
            let position = if state.nodes.contains_key(node) {
                0
            } else {
                remedies.len()
            };
            remedies.insert(
                position,
                format!(
                    "take it from a node that has it with {adopt}",
                    adopt = Suggestion::new("jaco volume adopt").arg(&target)
                ),
            );
        }
        remedies.push(format!(
            "start without its data with {remove}",
            remove = Suggestion::new("jaco volume remove").arg(&target)
        ));
    }

    (problem, remedies.join(", or "))
}

fn describe_per_node(target: &str, node: &NodeName) -> (String, String) {
    let advice = format!(
        "mount its disk again and restart Docker, or fill it from an archive with {import}, or \
         start that replica without its data with {remove}",
        import = Suggestion::new("jaco volume import")
            .arg(target)
            .literal("<file>")
            .option("--node", node),
        remove = Suggestion::new("jaco volume remove")
            .arg(target)
            .option("--node", node)
    );

    (format!("volume {target} is missing on {node}"), advice)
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

/// Returns the Docker names of the volumes that a replica has on its node's own disk.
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

/// Returns true for a volume that a driver may store elsewhere.
pub(crate) fn has_driver(deployment: &Deployment, volume: &str) -> bool {
    let mut declared = deployment.spec().volumes.values();

    declared.any(|other| other.engine_name == volume && !other.is_plain())
}

fn is_needed(deployment: &Deployment, volume: &str) -> bool {
    let mut services = deployment.spec().services.values();

    !deployment.deleting && services.any(|service| is_mounted(deployment, service, volume))
}

/// Returns true for a volume that no service mounts now, but that an apply, a rollback or an
/// undelete would expect to have its data.
pub(crate) fn is_dormant(state: &ClusterState, name: &DeploymentName, volume: &str) -> bool {
    let deployment = state
        .deployments
        .get(name)
        .cloned()
        .or_else(|| state.deleted(name).ok());

    name.is_ordinary()
        && deployment.is_none_or(|known| !is_needed(&known, volume) && !has_driver(&known, volume))
}

/// Returns true if the volume was last used on `node`, and no replica has its own copy elsewhere.
pub(crate) fn is_only_copy(
    deployment: &Deployment,
    volume: &str,
    record: &Volume,
    node: &NodeName,
) -> bool {
    if !is_needed(deployment, volume) || has_driver(deployment, volume) {
        return false;
    }

    let mut users = users(deployment, volume).peekable();
    if users.peek().is_some() {
        return users.all(|replica| replica.node == *node);
    }

    record.home() == Some(node)
}

/// Returns true if a replica on `node` needs a volume that only this node can have.
pub(crate) fn is_needed_on(deployment: &Deployment, volume: &str, node: &NodeName) -> bool {
    is_needed(deployment, volume)
        && !has_driver(deployment, volume)
        && users(deployment, volume).any(|replica| replica.node == *node)
}
