//! The facts that hold in every state. Tests check them after each command, a conversion checks
//! its result, and `jaco doctor` reports a violation as a fault of JACO.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use super::addresses::Scope;
use super::deployment::{Deployment, Replica};
use super::previews::PreviewRecord;
use super::queries::volume_users::mounted_volumes;
use super::state::ClusterState;
use super::volumes::{InstanceState, VolumeLoss};
use crate::id::{DeploymentName, NodeName, ReplicaId};

/// An invariant that a state breaks.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BrokenInvariant {
    #[error("node {0} shares its member ID or its mesh address, or has an ID that is unassigned")]
    AmbiguousMember(NodeName),
    #[error("deployment {0} refers to revision {1}, which it lacks")]
    MissingRevision(DeploymentName, u64),
    #[error("replica {0} is unfinished on {1}, which is no member")]
    StrandedReplica(ReplicaId, NodeName),
    #[error("replica {0} has the address {1}, which its subnet does not reserve for it")]
    UnreservedAddress(ReplicaId, Ipv4Addr),
    #[error("network {0} reserves an address for {1}, which is no replica")]
    LeakedAddress(Scope, ReplicaId),
    #[error("network {0} shares its subnet with another")]
    SharedSubnet(Scope),
    #[error("volume {0} is recorded on {1}, which is no member")]
    StrandedVolume(String, NodeName),
    #[error("replica {0} serves, although its node has no usable instance of volume {1}")]
    UnusableVolume(ReplicaId, String),
    #[error("preview {0} is open, but has no deployment")]
    EmptyPreview(DeploymentName),
}

/// Returns all invariants that the state breaks.
pub fn check(state: &ClusterState) -> Vec<BrokenInvariant> {
    let mut found = Vec::new();

    check_members(state, &mut found);
    check_subnets(state, &mut found);
    check_volumes(state, &mut found);
    for deployment in state.deployments.values() {
        check_revisions(deployment, &mut found);
    }
    for replica in state.replicas_and_standbys() {
        check_replica(state, replica, &mut found);
    }

    for (name, record) in &state.previews {
        if matches!(record, PreviewRecord::Open { .. }) && state.lasting_deployment(name).is_none()
        {
            found.push(BrokenInvariant::EmptyPreview(name.clone()));
        }
    }
    found
}

fn check_members(state: &ClusterState, found: &mut Vec<BrokenInvariant>) {
    let mut ids = BTreeSet::new();
    let mut addresses = BTreeSet::new();

    for node in state.nodes.values() {
        let is_unique = ids.insert(node.member) && addresses.insert(node.mesh_address);
        if !is_unique || node.member >= state.next_member {
            found.push(BrokenInvariant::AmbiguousMember(node.name.clone()));
        }
    }
}

fn check_subnets(state: &ClusterState, found: &mut Vec<BrokenInvariant>) {
    let replicas: BTreeSet<&ReplicaId> = state
        .replicas_and_standbys()
        .map(|replica| &replica.id)
        .collect();
    let mut bases = BTreeSet::new();

    for (scope, subnet) in &state.subnets {
        if !bases.insert(subnet.base) {
            found.push(BrokenInvariant::SharedSubnet(scope.clone()));
        }

        let leaked = subnet.used.values().filter(|id| !replicas.contains(id));
        found.extend(leaked.map(|id| BrokenInvariant::LeakedAddress(scope.clone(), id.clone())));
    }
}

fn check_volumes(state: &ClusterState, found: &mut Vec<BrokenInvariant>) {
    for (name, volume) in state.volumes.values().flatten() {
        for (node, instance) in &volume.instances {
            let is_lost_with_node = instance.state == InstanceState::Lost(VolumeLoss::NodeRemoved);
            if !state.nodes.contains_key(node) && !is_lost_with_node {
                found.push(BrokenInvariant::StrandedVolume(name.clone(), node.clone()));
            }
        }
    }

    for deployment in state.deployments.values() {
        let replicas = deployment.replicas.values();
        for replica in replicas.filter(|replica| replica.is_serving()) {
            let is_usable = |volume: &&str| {
                state
                    .instance(&deployment.name, volume, &replica.node)
                    .is_some_and(InstanceState::is_usable)
            };
            let unusable = mounted_volumes(deployment, replica).find(|volume| !is_usable(volume));

            found.extend(unusable.map(|volume| {
                BrokenInvariant::UnusableVolume(replica.id.clone(), volume.to_owned())
            }));
        }
    }
}

fn check_revisions(deployment: &Deployment, found: &mut Vec<BrokenInvariant>) {
    let mut used = BTreeSet::from([deployment.current]);
    used.extend(deployment.ran_whole);
    used.extend(
        deployment
            .replicas_and_standbys()
            .map(|replica| replica.revision),
    );
    used.extend(deployment.one_offs.values().map(|run| run.revision));

    let missing = used
        .into_iter()
        .filter(|number| !deployment.revisions.contains_key(number));
    found.extend(
        missing.map(|number| BrokenInvariant::MissingRevision(deployment.name.clone(), number)),
    );
}

fn check_replica(state: &ClusterState, replica: &Replica, found: &mut Vec<BrokenInvariant>) {
    if replica.is_started() && !state.nodes.contains_key(&replica.node) {
        found.push(BrokenInvariant::StrandedReplica(
            replica.id.clone(),
            replica.node.clone(),
        ));
    }

    for (network, address) in &replica.addresses {
        let subnet = state.subnets.get(&Scope::new(&replica.deployment, network));
        let [.., last] = address.octets();
        if subnet.and_then(|subnet| subnet.used.get(&last)) != Some(&replica.id) {
            found.push(BrokenInvariant::UnreservedAddress(
                replica.id.clone(),
                *address,
            ));
        }
    }
}
