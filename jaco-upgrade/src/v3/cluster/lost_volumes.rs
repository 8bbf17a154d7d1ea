use std::collections::BTreeMap;

use super::deployment::{Deployment, Replica};
use super::state::ClusterState;
use super::volumes::{is_unnamed, of_service, unnamed_key};
use super::written_binds;
use crate::v3::cluster::volume_users::mounts_volume;
use crate::v3::id::{DeploymentName, NodeName, ServiceName};
use crate::v3::manifest::spec::{DeploymentSpec, ServiceSpec};

pub(crate) fn is_missing(state: &ClusterState, deployment: &DeploymentName, volume: &str) -> bool {
    let record = state.volume_copies.record(deployment, volume);
    let node = record.and_then(|record| record.lost_with.as_ref());

    node.is_some_and(|node| {
        state
            .holders(deployment, volume)
            .any(|holder| holder == node)
    })
}

fn users<'a>(deployment: &'a Deployment, volume: &'a str) -> impl Iterator<Item = &'a Replica> {
    let replicas = deployment.replicas.values().map(AsRef::as_ref);
    replicas.filter(move |replica| {
        let has_ended = replica.is_stopped() || replica.has_completed() || replica.has_ended();
        !has_ended && mounts_volume(deployment, replica, volume)
    })
}

pub(crate) fn is_mounted(
    deployment: &Deployment,
    (name, service): (&ServiceName, &ServiceSpec),
    volume: &str,
) -> bool {
    match volume.strip_prefix(&unnamed_key(name, "")) {
        Some(path) => service.keeps(path),
        None => {
            of_service(deployment.spec(), service).any(|mounted| mounted == volume)
                || written_binds::lasting(&deployment.revision().bundle, name, service)
                    .values()
                    .any(|path| {
                        written_binds::is_volume_of(deployment, deployment.current, path, volume)
                    })
        }
    }
}

pub(crate) fn display_key<'a>(spec: &'a DeploymentSpec, volume: &'a str) -> &'a str {
    let mut volumes = spec.volumes.iter();
    let declared = volumes.find(|(_, declared)| declared.engine_name == volume);
    declared.map_or(volume, |(key, _)| key)
}

pub(crate) fn has_driver(deployment: &Deployment, volume: &str) -> bool {
    let mut declared = deployment.spec().volumes.values();

    declared.any(|other| other.engine_name == volume && !other.is_plain())
}

fn is_needed(deployment: &Deployment, volume: &str) -> bool {
    let mut services = deployment.spec().services.iter();

    !deployment.deleting && services.any(|service| is_mounted(deployment, service, volume))
}

pub(crate) fn is_dormant(state: &ClusterState, name: &DeploymentName, volume: &str) -> bool {
    let deployment = state
        .deployments
        .get(name)
        .cloned()
        .or_else(|| state.deleted(name).ok());

    name.is_ordinary()
        && !is_unnamed(volume)
        && deployment.is_none_or(|known| !is_needed(&known, volume) && !has_driver(&known, volume))
}

pub(crate) fn is_only_copy(
    deployment: &Deployment,
    volume: &str,
    holders: &BTreeMap<NodeName, u64>,
    node: &NodeName,
) -> bool {
    if !is_needed(deployment, volume) || has_driver(deployment, volume) {
        return false;
    }

    let mut users = users(deployment, volume).peekable();
    if users.peek().is_some() {
        return users.all(|replica| replica.node == *node);
    }

    let last_use = holders.get(node);
    last_use.is_some() && last_use == holders.values().max()
}
