//! Keeps the replicas of a service on one node while they can write to the copy of a bind.
//!
//! A first write is reported after it has happened, so replicas on two nodes could each write to
//! their own copy, and one of the writes would stay behind. The service is not tied to its node
//! until that write: after a drain or a loss, all replicas continue on another.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::filter::excluded;
use crate::cluster::deployment::{Deployment, Phase, Replica};
use crate::cluster::node::NodeStatus;
use crate::cluster::queries::kept_data::keeps_data;
use crate::cluster::queries::relocate;
use crate::cluster::state::ClusterState;
use crate::cluster::written_binds;
use crate::hash::sha256_hex;
use crate::id::{NodeName, ServiceName};
use crate::manifest::bundle::Bundle;
use crate::manifest::spec::{DeploymentSpec, Mount, MountSource, NetworkMode, ServiceSpec};
use crate::notice::Notice;

/// Returns the path of the copy for which the replicas of a service run on one node.
fn path(
    bundle: &Bundle,
    spec: &DeploymentSpec,
    (name, service): (&ServiceName, &ServiceSpec),
) -> Option<String> {
    let mut mounts = service
        .container
        .mounts
        .iter()
        .filter(|mount| service.replicas > 1 && expects_writes(service, mount))
        .peekable();
    mounts.peek()?;

    let has_other_data = spec.local_volumes(service).next().is_some()
        || !spec.host_data(service).is_empty()
        || service.declares_unnamed_volume();
    if has_other_data || needs_several_nodes(service) {
        return None;
    }

    let mut copies = written_binds::lasting(bundle, name, service);
    mounts.find_map(|mount| copies.remove(&mount.target))
}

/// Works like [`path`] for the current revision, as long as the service has no data.
pub(crate) fn unwritten_path(
    state: &ClusterState,
    deployment: &Deployment,
    (name, service): (&ServiceName, &ServiceSpec),
) -> Option<String> {
    let revision = deployment.revision();

    path(&revision.bundle, &revision.spec, (name, service))
        .filter(|_| !keeps_data(state, &deployment.name, name, service))
}

/// Returns the node on which the replicas of such a service meet, or `None` if they may choose one.
///
/// The replicas on other nodes move there. That only adds to its rank, so the choice is stable.
pub(crate) fn node<'a>(
    state: &'a ClusterState,
    deployment: &Deployment,
    (name, service): (&ServiceName, &ServiceSpec),
) -> Option<&'a NodeName> {
    unwritten_path(state, deployment, (name, service))?;

    let mut by_node: BTreeMap<&NodeName, Vec<&Replica>> = BTreeMap::new();
    for replica in deployment.replicas_of(name) {
        if !replica.is_stopped() {
            by_node.entry(&replica.node).or_default().push(replica);
        }
    }

    let active = deployment
        .replicas_of(name)
        .filter(|replica| replica.phase == Phase::Active);
    let active = Vec::from_iter(active);
    let left = active.iter().find_map(|replica| replica.fled_from.as_ref());

    // A service that fails only on its node is relocated once, with all its replicas.
    let is_failing = |replicas: &[&Replica]| {
        left.is_none()
            && replicas.iter().all(|replica| !replica.is_serving())
            && replicas
                .iter()
                .any(|replica| relocate::is_due(replica, service, &active))
    };

    let ranked = by_node.iter().filter_map(|(node, replicas)| {
        let node = state.nodes.get(*node)?;
        let is_ready = node.status() == NodeStatus::Ready;
        let is_usable = (is_ready || node.status() == NodeStatus::Joining)
            && excluded(node, service).is_none()
            && !is_failing(replicas);

        let count = active.iter().filter(|replica| replica.node == node.name);
        let oldest = replicas.iter().map(|replica| replica.number).min();
        let rank = (
            left != Some(&node.name),
            is_ready,
            count.count(),
            Reverse(oldest),
        );
        is_usable.then_some((rank, &node.name))
    });
    ranked.max().map(|(_, node)| node)
}

/// Returns why the replicas of a service run on one node, and how to spread them.
pub(crate) fn reason(name: &ServiceName, path: &str) -> Notice {
    Notice::ReplicasOnOneNode {
        name: name.clone(),
        path: path.to_string(),
    }
}

/// Returns [`reason`] for each service that has not chosen one node, if the cluster has several.
pub(crate) fn notices(state: &ClusterState, bundle: &Bundle, spec: &DeploymentSpec) -> Vec<Notice> {
    spec.services
        .iter()
        .filter(|(_, service)| state.nodes.len() > 1 && !service.shares_volumes)
        .filter_map(|service| Some(reason(service.0, &path(bundle, spec, service)?)))
        .collect()
}

/// Returns true for a writable copy, except a single file with contents. That is nearly always
/// configuration, such as `./nginx.conf`, and must not cost a service its spread.
fn expects_writes(service: &ServiceSpec, mount: &Mount) -> bool {
    let MountSource::Files(tree) = &mount.source else {
        return false;
    };
    let is_empty = || tree.files[0].content == sha256_hex(b"");

    written_binds::is_copy(mount)
        && !mount.read_only
        && (!tree.is_file() || service.shares_volumes || is_empty())
}

/// Returns true if the files ask for several nodes, or two replicas would need the same port.
fn needs_several_nodes(service: &ServiceSpec) -> bool {
    service.spans_nodes()
        || service.max_replicas_per_node.is_some()
        || !service.spread_over.is_empty()
        || service.has_host_ports()
        || matches!(
            service.network_mode,
            NetworkMode::Host | NetworkMode::Service(_)
        )
}
