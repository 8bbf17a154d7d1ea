//! Rejects changes that would separate a service from its data, or give the data a second writer.

use super::sharing::{self, writes_data};
use crate::cluster::deployment::Deployment;
use crate::cluster::queries::host_data;
use crate::cluster::queries::lost_volumes::display_key;
use crate::cluster::state::ClusterState;
use crate::error::Error;
use crate::id::{DeploymentName, NodeName, ServiceName};
use crate::manifest::spec::{DeploymentSpec, Placement, ServiceSpec};
use crate::placement::volume_group::VolumeGroup;
use crate::placement::{excluded, static_rejection};
use crate::shell::Suggestion;
use crate::volumes::ownership::{not_owned, unrecorded_on_nodes};

pub(crate) fn check_revision(state: &ClusterState, spec: &DeploymentSpec) -> Result<(), Error> {
    let current = state
        .deployments
        .get(&spec.name)
        .map(|deployment| deployment.spec());

    let mut mistakes = Vec::new();

    for (name, service) in &spec.services {
        // An earlier version may have accepted the constraint, and the service still runs.
        let is_unchanged =
            current.is_some_and(|current| current.services.get(name) == Some(service));
        if !is_unchanged && spec.has_one_home(service) && !may_stay(state, spec, name) {
            mistakes.extend(excluded_home(state, spec, name));
        }
        mistakes.extend(current.and_then(|current| scattered_data(state, current, spec, name)));
        mistakes.extend(sharing::mistakes(state, spec, name));
    }
    mistakes.extend(
        current
            .into_iter()
            .flat_map(|current| changed_drivers(state, current, spec)),
    );

    mistakes.extend(foreign_volumes(state, spec));

    if mistakes.is_empty() {
        Ok(())
    } else {
        Err(Error::invalid("volumes", mistakes.join("; ")))
    }
}

/// Rejects adopting a volume on one node while those that are mounted with it are on another.
pub(crate) fn check_adoption(
    state: &ClusterState,
    name: &DeploymentName,
    volume: &str,
    node: &NodeName,
) -> Result<(), Error> {
    let deployment = state.deployments.get(name);
    let Some(group) = deployment.and_then(|deployment| VolumeGroup::of(deployment, volume)) else {
        return Ok(());
    };
    let is_on_node = |volume: &str| state.holders(name, volume).any(|holder| holder == node);

    for other in group.names() {
        if other != volume
            && !is_on_node(volume)
            && !is_on_node(other)
            && let Some(home) = state.holders(name, other).next()
        {
            let target = format!("{name}/{}", display_key(group.spec, volume));
            let other = display_key(group.spec, other);
            let message = format!(
                "volume {target} is mounted with {other}, which is on {home}; adopt it there, or \
                 copy it with {export} and {import}",
                export = Suggestion::new("jaco backup export")
                    .arg(&target)
                    .literal("<file>")
                    .option("--node", node),
                import = Suggestion::new("jaco volume import")
                    .arg(&target)
                    .literal("<file>")
            );
            return Err(Error::invalid("node", message));
        }
    }
    Ok(())
}

/// Returns true if a service runs on a node that it may use, whatever a scale-down left elsewhere.
fn may_stay(state: &ClusterState, spec: &DeploymentSpec, name: &ServiceName) -> bool {
    state
        .deployments
        .get(&spec.name)
        .into_iter()
        .flat_map(|deployment| deployment.replicas_of(name))
        .filter_map(|replica| state.nodes.get(&replica.node))
        .any(|node| excluded(node, &spec.services[name]).is_none())
}

/// Describes the data of a service whose node its constraints exclude, and how to move it.
fn excluded_home(
    state: &ClusterState,
    spec: &DeploymentSpec,

    name: &ServiceName,
) -> Option<String> {
    let service = &spec.services[name];
    let deployment = &spec.name;
    let describe = |data: &str, node: &NodeName, advice: String| {
        let reason = excluded(state.nodes.get(node)?, service)?;
        Some(format!(
            "{name} has its data {data} on {node} ({reason}); {advice}"
        ))
    };

    let of_volume = spec.local_volumes(service).find_map(|volume| {
        let node = state.volume(deployment, volume)?.home()?;
        let key = display_key(spec, volume);
        let advice = if spec
            .volumes
            .get(key)
            .is_some_and(|volume| volume.is_plain())
        {
            format!(
                "allow both nodes, then run {relocate}",
                relocate = Suggestion::new("jaco volume move").arg(format!("{deployment}/{key}"))
            )
        } else {
            format!(
                "it cannot move; {remove} gives it up",
                remove = Suggestion::new("jaco volume remove").arg(format!("{deployment}/{key}"))
            )
        };
        describe(key, node, advice)
    });

    of_volume.or_else(|| {
        let homes = host_data::homes(state, spec, service);
        homes
            .iter()
            .find_map(|(path, node)| describe(path, node, host_data::advice(deployment, path)))
    })
}

/// Describes a volume that a service begins to mount, if its other data is on another node. One of
/// the two would be empty.
fn scattered_data(
    state: &ClusterState,
    current: &DeploymentSpec,
    spec: &DeploymentSpec,
    name: &ServiceName,
) -> Option<String> {
    let service = &spec.services[name];
    let deployment = &spec.name;
    if !spec.has_one_home(service) || service.spans_nodes() {
        return None;
    }

    let holders = |volume: &str| Vec::from_iter(state.holders(deployment, volume));
    let mounted: Vec<&str> = current
        .services
        .get(name)
        .into_iter()
        .flat_map(|before| current.local_volumes(before))
        .collect();

    let paths = spec.host_data(service);
    let places: Vec<_> = spec
        .local_volumes(service)
        .map(|volume| (display_key(spec, volume), holders(volume)))
        .chain(paths.iter().map(|path| {
            (
                path.as_str(),
                Vec::from_iter(host_data::holders(state, deployment, path).into_keys()),
            )
        }))
        .collect();

    let mut added = spec
        .local_volumes(service)
        .filter(|volume| !mounted.contains(volume));
    added.find_map(|volume| {
        let holders = holders(volume);
        let here = holders.first()?;
        let (other, nodes) = places.iter().find(|(_, nodes)| {
            !nodes.is_empty() && nodes.iter().all(|node| !holders.contains(node))
        })?;

        let key = display_key(spec, volume);
        let there = nodes.first()?;
        Some(format!(
            "{name} mounts {key}, which is on {here}, and {other}, which is on {there}; first run \
             {relocate}",
            relocate = Suggestion::new("jaco volume move")
                .arg(format!("{deployment}/{key}"))
                .option("--to", there)
        ))
    })
}

/// Describes the new volumes whose `name` is that of another deployment's. On another node, Docker
/// would create an empty one.
fn foreign_volumes(state: &ClusterState, spec: &DeploymentSpec) -> Vec<String> {
    let describe = |name: &str| {
        let (owner, node) = state
            .volumes
            .keys()
            .find_map(|owner| Some((owner, state.volume(owner, name)?.home()?)))?;
        Some(not_owned(
            name,
            node,
            &format!("belongs to deployment {owner}"),
        ))
    };

    unrecorded_on_nodes(state, spec)
        .filter_map(|(_, volume)| describe(&volume.engine_name))
        .collect()
}

/// Describes the existing volumes whose driver or options change, which Docker would ignore.
fn changed_drivers(
    state: &ClusterState,
    current: &DeploymentSpec,
    spec: &DeploymentSpec,
) -> Vec<String> {
    let changed = spec.volumes.iter().filter(|(key, new)| {
        current.volumes.get(*key).is_some_and(|old| {
            let [old_driver, new_driver] =
                [old, *new].map(|volume| volume.driver.as_deref().unwrap_or("local"));

            old.engine_name == new.engine_name
                && !old.external
                && !new.external
                && (old_driver != new_driver || old.driver_opts != new.driver_opts)
                && state.holders(&spec.name, &new.engine_name).next().is_some()
        })
    });

    changed
        .map(|(key, _)| {
            format!(
                "volume {key} exists with another driver or other options, which Docker would \
                 keep; give it a new key or `name`"
            )
        })
        .collect()
}

/// Rejects a scale that adds a second writer to data, unless the files ask for that.
pub(crate) fn check_writers(
    state: &ClusterState,
    deployment: &Deployment,
    name: &ServiceName,
    replicas: u32,
) -> Result<(), Error> {
    let spec = deployment.spec();
    let Some(service) = spec.services.get(name) else {
        return Ok(());
    };

    if replicas <= service.replicas.max(1)
        || deployment.declared_replicas(name) > Some(1)
        || !writes_data(spec, service)
    {
        return Ok(());
    }

    let message = if service.container.is_database() {
        format!(
            "{name} is a database: its replicas would write to the same files, or be separate \
             databases under one name; if you mean that, set `replicas` in its files"
        )
    } else if !service.shares_volumes && would_meet(state, spec, service, replicas) {
        format!(
            "several replicas of {name} would write to the same files; if the program allows that, \
             set `volumes: shared` for it in jaco.yaml"
        )
    } else {
        return Ok(());
    };
    Err(Error::invalid("replicas", message))
}

/// Returns true if two replicas would get the same data, which no other service mounts.
fn would_meet(
    state: &ClusterState,
    spec: &DeploymentSpec,
    service: &ServiceSpec,
    replicas: u32,
) -> bool {
    let eligible = state
        .nodes
        .values()
        .filter(|node| static_rejection(node, service).is_none());
    let share_a_node = match service.placement {
        _ if service.max_replicas_per_node == Some(1) => false,
        Placement::Pack => true,
        Placement::Spread => eligible.count() < replicas as usize,
        Placement::Hosts(_) | Placement::Global => false,
    };

    // Files that give a volume to several services already allow several containers on it.
    share_a_node && !spec.shares_volumes(service) && !spec.shares_host_data(service)
}
