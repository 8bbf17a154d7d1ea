//! Rejects changes after which replicas would not see the data that their files promise.

use crate::cluster::deployment::Deployment;
use crate::cluster::queries::lost_volumes::display_key;
use crate::cluster::state::ClusterState;

use crate::id::ServiceName;
use crate::manifest::spec::{Condition, DeploymentSpec, MountSource, ServiceSpec};
use crate::manifest::storage::MountStorage;
use crate::placement::excluded;

/// Describes each such mistake in one service of a new revision.
pub(super) fn mistakes(
    state: &ClusterState,
    spec: &DeploymentSpec,
    name: &ServiceName,
) -> Vec<String> {
    let mut mistakes = Vec::from_iter(partly_prepared(state, spec, name));
    mistakes.extend(unsettled_sharing(state, spec, name));

    if let Some(current) = state.deployments.get(&spec.name)
        && let Some(before) = current.spec().services.get(name)
    {
        mistakes.extend(unmerged_volumes(state, current, spec, (name, before)));
    }
    mistakes
}

/// Describes replicas that would share their data only by default, and cannot.
fn unsettled_sharing(
    state: &ClusterState,
    spec: &DeploymentSpec,
    name: &ServiceName,
) -> Option<String> {
    let service = &spec.services[name];
    let is_shared = spec.shares_volumes(service) || spec.shares_host_data(service);
    if service.replicas <= 1
        || !service.is_sharing_implied
        || !is_shared
        || has_run(state, spec, [name; 2])
    {
        return None;
    }

    let needs_several_nodes = service.has_host_ports()
        || service
            .max_replicas_per_node
            .is_some_and(|limit| limit < service.replicas);
    let reason = if service.container.is_database() && writes_data(spec, service) {
        "is a database, whose replicas must not write to the same files"
    } else if needs_several_nodes {
        "needs several nodes, but its replicas would share their data on one"
    } else {
        return None;
    };
    Some(format!(
        "{name} {reason}; set `volumes: per-node` for it in jaco.yaml to give each node its own \
         data, or add `:ro` to a bind that it only reads"
    ))
}

/// Describes a volume that several replicas would begin to share, while each node has its own.
fn unmerged_volumes(
    state: &ClusterState,
    current: &Deployment,
    spec: &DeploymentSpec,
    (name, before): (&ServiceName, &ServiceSpec),
) -> Option<String> {
    let service = &spec.services[name];
    let had_several =
        before.replicas > 1 || before.replicas == 0 && current.declared_replicas(name) > Some(1);
    if !had_several
        || service.replicas <= 1
        || !spec.shares_volumes(service)
        || current.spec().shares_volumes(before)
    {
        return None;
    }

    let volume = spec.local_volumes(service).find(|volume| {
        state.holders(&spec.name, volume).count() > 1
            && spec.unnamed_volumes(service).all(|own| own != *volume)
    })?;
    let key = display_key(spec, volume);
    Some(format!(
        "the replicas of {name} would share the volume {key}, of which each node has its own; \
         first run `jaco scale {}/{name}=1`, and copy what you need from the others with `jaco \
         backup export`",
        spec.name
    ))
}

/// Describes a job that would prepare a volume on only one of a service's nodes.
fn partly_prepared(
    state: &ClusterState,
    spec: &DeploymentSpec,
    name: &ServiceName,
) -> Option<String> {
    let service = &spec.services[name];
    let nodes = state.nodes.values();
    if !service.spans_nodes()
        || nodes
            .filter(|node| excluded(node, service).is_none())
            .count()
            < 2
    {
        return None;
    }

    service.depends_on.iter().find_map(|(job, dependency)| {
        let settings = spec.services.get(job)?;
        if dependency.condition != Condition::ServiceCompletedSuccessfully
            || settings.spans_nodes()
            || has_run(state, spec, [name, job])
        {
            return None;
        }

        let key = settings.container.mounts.iter().find_map(|mount| {
            let MountSource::Volume { key, .. } = &mount.source else {
                return None;
            };
            let is_common = service.volume_keys().any(|own| own == key);
            (is_common && !mount.read_only && spec.volumes.get(key)?.is_plain()).then_some(key)
        })?;
        Some(format!(
            "{name} has a volume {key} on each of its nodes, and {job} would prepare only one; \
             give {job} the `placement` of {name} in jaco.yaml"
        ))
    })
}

/// Returns true if a stored revision has these services unchanged. A rollback must stay possible.
fn has_run(state: &ClusterState, spec: &DeploymentSpec, services: [&ServiceName; 2]) -> bool {
    let live = state.deployments.get(&spec.name).cloned();

    live.or_else(|| state.deleted(&spec.name).ok())
        .is_some_and(|deployment| {
            deployment.revisions.values().any(|revision| {
                services
                    .iter()
                    .all(|name| revision.spec.services.get(*name) == spec.services.get(*name))
            })
        })
}

/// Returns true for a service that writes to a named volume, a bind or to a path of the host.
pub(super) fn writes_data(spec: &DeploymentSpec, service: &ServiceSpec) -> bool {
    service
        .container
        .mounts
        .iter()
        .filter(|mount| !mount.read_only && mount.source != MountSource::Anonymous)
        .any(|mount| {
            !matches!(
                spec.storage(service, mount),
                MountStorage::None | MountStorage::HostResource
            )
        })
}
