//! Finds the access to the host that requires the `host` right.

use std::collections::BTreeSet;

use crate::access::{Rights, Role};
use crate::cluster::deployment::{Deployment, Replica};
use crate::cluster::state::ClusterState;
use crate::error::Error;
use crate::id::ServiceName;
use crate::manifest::host_access::{
    Allowed, Class, Granted, HostAccessDemand, direct_demands, foreign_names, indirect_demands,
    normal, of_volume,
};
use crate::manifest::spec::{
    DeploymentSpec, MountSource, NetworkMode, Placement, ServiceSpec, VolumeSpec,
};

/// Checks the named services for a caller without the `host` right.
pub(crate) fn check<'a>(
    state: &ClusterState,
    spec: &DeploymentSpec,
    names: impl IntoIterator<Item = &'a ServiceName>,
) -> Result<(), Error> {
    let with_options = volumes_with_options(state, spec);
    let mut protected = None;
    for (name, service) in names
        .into_iter()
        .filter_map(|it| spec.services.get_key_value(it))
    {
        if let Some(demand) = indirect_demands(spec, service).first() {
            return Err(demand.refusal(name));
        }
        let mut claims = foreign_names(spec, service);
        if let Some((_, demand)) = claims.find(|(volume, _)| !declares(state, spec, volume)) {
            return Err(demand.refusal(name));
        }

        for key in service.volume_keys() {
            if let Some(volume) = spec.volumes.get(key)
                && with_options.contains(&volume.engine_name)
                && of_volume(key, volume, &[]).is_none()
            {
                let value = format!("{key} (Docker keeps its former driver_opts; rename it)");
                return Err(HostAccessDemand::host("volumes", value).refusal(name));
            }
        }

        // Docker resolves a path again after the node has checked it. In between, a container that
        // can write to a parent directory could replace it with a symlink.
        let listed = listed_directories(state, service);
        for (path, is_writable) in binds(service) {
            let reason = if let Some(parent) = parents(&path).find(|it| listed.contains(*it)) {
                format!("workloads.allow_binds covers {parent}, but no path below it")
            } else if is_writable
                && listed.contains(&path)
                && protected
                    .get_or_insert_with(|| parents_of_binds(state))
                    .contains(&path)
            {
                "writable, and a running service mounts a path below it".to_owned()
            } else {
                continue;
            };
            return Err(
                HostAccessDemand::host("volumes", format!("{path} ({reason})")).refusal(name),
            );
        }
    }
    Ok(())
}

/// Returns the Docker names of the volumes that have a driver or options in a kept revision. For
/// older ones, the node checks the volume itself.
fn volumes_with_options<'a>(
    state: &'a ClusterState,
    spec: &DeploymentSpec,
) -> BTreeSet<&'a String> {
    state
        .deployments
        .get(&spec.name)
        .into_iter()
        .flat_map(|deployment| deployment.revisions.values())
        .flat_map(|revision| &revision.spec.volumes)
        .filter(|(key, volume)| of_volume(key, volume, &[]).is_some())
        .map(|(_, volume)| &volume.engine_name)
        .collect()
}

/// Returns the rights that a caller needs to apply `spec`.
pub(crate) fn required_rights(state: &ClusterState, spec: &DeploymentSpec) -> Granted {
    let mut rights = Granted {
        host: check(state, spec, spec.services.keys()).is_err(),
        privileged: false,
    };

    for service in spec.services.values() {
        let everywhere = allow_lists(state, service)
            .cloned()
            .reduce(|all, one| all.and(&one));
        for demand in direct_demands(spec, service, &everywhere.unwrap_or_default()) {
            rights.host |= demand.class == Class::Host;
            rights.privileged |= demand.class == Class::Privileged;
        }
    }
    rights
}

/// Returns the name of a right that `access` needs. An admin can issue any right, so it lacks none.
pub(crate) fn missing_right(rights: &Rights, access: Granted) -> Option<&'static str> {
    if rights.role == Role::Admin {
        None
    } else if access.host && !rights.allow_host {
        Some("host")
    } else {
        (access.privileged && !rights.allow_privileged).then_some("privileged")
    }
}

/// Returns true if the running revision has a volume of this name. Earlier versions accepted any
/// name, and their deployments must stay updatable.
fn declares(state: &ClusterState, spec: &DeploymentSpec, volume: &VolumeSpec) -> bool {
    let current = state.deployments.get(&spec.name);
    let mut declared = current
        .into_iter()
        .flat_map(|current| current.spec().volumes.values());
    declared.any(|own| own.engine_name == volume.engine_name)
}

/// Checks a replica that a caller without the `host` right is about to access.
pub(crate) fn check_replica(
    state: &ClusterState,
    deployment: &Deployment,
    replica: &Replica,
) -> Result<(), Error> {
    let name = replica.service.base();
    if let Some(revision) = deployment.revisions.get(&replica.revision) {
        check(state, &revision.spec, [&name])?;
    }
    check_shared_network(deployment, replica)
}

/// Fails if a replica may be on the host's network through another one. During a rollout, that one
/// may belong to another revision, or be gone already.
pub(crate) fn check_shared_network(
    deployment: &Deployment,
    replica: &Replica,
) -> Result<(), Error> {
    let refusal = |value: String| {
        Err(HostAccessDemand::host("network_mode", value).refusal(&replica.service.base()))
    };

    let (mut pending, mut seen) = (vec![replica], BTreeSet::new());
    while let Some(guest) = pending.pop() {
        match deployment.service_of(guest).map(|it| &it.network_mode) {
            Some(NetworkMode::Service(with)) if seen.insert(with) => {
                let holders = deployment.replicas_of(with).map(|holder| &**holder);
                let holders: Vec<_> = holders.filter(|it| it.node == replica.node).collect();

                if !holders.iter().any(|holder| may_have_joined(guest, holder)) {
                    return refusal(format!(
                        "service:{with} (until {with} runs and is joined again)"
                    ));
                }
                pending.extend(holders);
            }
            Some(NetworkMode::Host) if guest.id != replica.id => {
                return refusal(format!("service:{}", guest.service));
            }
            _ => {}
        }
    }
    Ok(())
}

/// Returns true unless the container of `guest` has started before that of `holder`.
fn may_have_joined(guest: &Replica, holder: &Replica) -> bool {
    let Some(joined_at) = guest.observed.started_at else {
        return true;
    };
    let holder_started_at = holder.observed.started_at;
    holder_started_at.is_some_and(|started_at| started_at <= joined_at)
}

/// Returns the union of `workloads.allow_binds` on all nodes where the service can run.
fn listed_directories(state: &ClusterState, service: &ServiceSpec) -> BTreeSet<String> {
    let listed = allow_lists(state, service).flat_map(|allowed| &allowed.allow_binds);
    listed.map(|path| normal(path)).collect()
}

fn allow_lists<'a>(
    state: &'a ClusterState,
    service: &'a ServiceSpec,
) -> impl Iterator<Item = &'a Allowed> {
    let nodes = state
        .nodes
        .values()
        .filter(|node| match &service.placement {
            Placement::Hosts(hosts) => hosts.contains(&node.name),
            _ => true,
        });
    let reports = nodes.filter_map(|node| node.report.as_ref());
    reports.map(|report| &report.workloads)
}

/// Returns the parent directories of the binds of revisions that run without the `host` right.
/// Earlier versions accepted paths below a listed directory.
fn parents_of_binds(state: &ClusterState) -> BTreeSet<String> {
    let revisions = state
        .deployments
        .values()
        .flat_map(|it| it.active_revisions());
    let services = revisions
        .filter(|it| !it.granted.host)
        .flat_map(|it| it.spec.services.values());
    let mut all = BTreeSet::new();
    for (path, _) in services.flat_map(binds) {
        all.extend(parents(&path).map(str::to_owned));
    }
    all
}

/// Returns the normalized host path of each bind, and true if it is writable.
fn binds(service: &ServiceSpec) -> impl Iterator<Item = (String, bool)> {
    let mounts = service.container.mounts.iter();
    mounts.filter_map(|mount| match &mount.source {
        MountSource::Bind(bind) => Some((normal(&bind.path), !mount.read_only)),
        _ => None,
    })
}

/// Returns `/` and `/a` for `/a/b`.
fn parents(path: &str) -> impl Iterator<Item = &str> {
    let parents = path.match_indices('/').map(|(at, _)| &path[..at.max(1)]);
    parents.filter(|parent| parent.len() < path.len())
}
