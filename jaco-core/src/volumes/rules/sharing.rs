//! Rejects changes after which replicas would not see the data that their files promise.

use crate::cluster::deployment::{Deployment, Phase};
use crate::cluster::queries::lost_volumes::display_key;
use crate::cluster::state::ClusterState;
use crate::cluster::written_binds;
use crate::id::ServiceName;
use crate::manifest::spec::{Condition, DeploymentSpec, MountSource, ServiceSpec};
use crate::placement::excluded;

/// Describes each such mistake in one service of a new revision.
pub(super) fn mistakes(
    state: &ClusterState,
    spec: &DeploymentSpec,
    name: &ServiceName,
) -> Vec<String> {
    let mut mistakes = Vec::from_iter(partly_prepared(state, spec, name));

    if let Some(current) = state.deployments.get(&spec.name)
        && let Some(before) = current.spec().services.get(name)
    {
        mistakes.extend(unmerged_volumes(state, current, spec, (name, before)));
        mistakes.extend(conversions(state, current, spec, (name, before)));
    }
    mistakes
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

    let volume = spec
        .local_volumes(service)
        .find(|volume| state.holders(&spec.name, volume).count() > 1)?;
    let key = display_key(spec, volume);
    Some(format!(
        "the replicas of {name} would share the volume {key}, of which each node has its own; \
         first run `jaco scale {}/{name}=1`, and copy what you need from the others with `jaco \
         backup export`",
        spec.name
    ))
}

/// Describes what keeps the written copies that several replicas share from becoming `data`.
fn conversions(
    state: &ClusterState,
    current: &Deployment,
    spec: &DeploymentSpec,
    (name, before): (&ServiceName, &ServiceSpec),
) -> Vec<String> {
    let service = &spec.services[name];
    let writers = current
        .replicas_of(name)
        .filter(|replica| replica.phase == Phase::Active && !replica.has_completed())
        .count();
    let mut mistakes = Vec::new();

    for bind in written_binds::of_service(state.volumes.get(&spec.name), current, (name, before)) {
        let path = &bind.path;
        let becomes_data = bind.is_copy && service.volume_keys().any(|key| key == path);
        if !becomes_data || bind.home(before).is_none() {
            continue;
        }

        if spec.splits_volumes(service) && !service.spans_nodes() {
            mistakes.push(format!(
                "the replicas of {name} share {path}, and would each get their own; set `volumes: \
                 shared` for it in jaco.yaml"
            ));
        }
        if writers > 1 && bind.volume == written_binds::volume_name(&spec.name, path) {
            mistakes.push(format!(
                "{path} cannot become `data` while several replicas write to it; first run `jaco \
                 stop {}/{name}`",
                spec.name
            ));
        }
    }
    mistakes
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
