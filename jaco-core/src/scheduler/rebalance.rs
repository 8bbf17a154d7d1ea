//! Rebalances replica counts. While there is nothing else to do, replicas move one at a time from
//! their service's fullest node to its emptiest, so a node that joins or returns gets its share.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::cluster::command::{Load, Step};
use crate::cluster::deployment::{Deployment, Replica};
use crate::cluster::node::Node;
use crate::cluster::queries::kept_data::keeps_data;
use crate::cluster::queries::relocate::{has_network_followers, is_movable};
use crate::cluster::state::ClusterState;
use crate::id::{NodeName, ServiceName};
use crate::manifest::spec::{Placement, ServiceSpec};
use crate::placement::{Occupancy, PlacementRequest, place_at, static_rejection};

/// A service whose replica counts on two nodes differ by more than one.
pub(super) struct Imbalance<'a> {
    name: &'a ServiceName,
    spec: &'a ServiceSpec,
    /// A replica on the fullest node.
    from: &'a Replica,
    /// The node with the fewest replicas.
    to: &'a NodeName,
}

/// Returns the unbalanced services of a deployment.
pub(super) fn unbalanced<'a>(
    state: &'a ClusterState,
    deployment: &'a Deployment,
) -> Vec<Imbalance<'a>> {
    let services = deployment.spec().services.iter();
    services
        .filter(|(name, spec)| {
            can_be_unbalanced(spec) && !has_network_followers(deployment.spec(), name)
        })
        .filter(|(_, spec)| !keeps_data(state, &deployment.name, spec))
        .filter_map(|(name, spec)| {
            let (from, to) = fullest_and_emptiest(state, deployment, name, spec)?;
            Some(Imbalance {
                name,
                spec,
                from,
                to,
            })
        })
        .collect()
}

/// Returns the steps of the first move for which there is capacity.
pub(super) fn plan(
    state: &ClusterState,
    deployment: &Deployment,
    unbalanced: &[Imbalance<'_>],
    occupancy: &mut Occupancy,
) -> Vec<Step> {
    occupancy.select_deployment(state, deployment);
    let addressable = |network| state.free_addresses(&deployment.name, network, state.clock) > 0;
    for it in unbalanced {
        let demand = PlacementRequest {
            deployment,
            name: it.name,
            service: it.spec,
            count: 1,
            avoid: None,
        };
        if it.spec.networks.keys().all(addressable) && place_at(&demand, it.to, occupancy) {
            return steps(deployment, it.from, it.to, None);
        }
    }
    Vec::new()
}

fn can_be_unbalanced(spec: &ServiceSpec) -> bool {
    // An even spread over labels may be uneven over nodes.
    let is_by_node = spec.placement == Placement::Spread && spec.spread_over.is_empty();
    is_movable(spec) && is_by_node && spec.replicas > 1
}

/// Returns the steps that move one replica.
pub(super) fn steps(
    deployment: &Deployment,
    from: &Replica,
    to: &NodeName,
    load: Option<Load>,
) -> Vec<Step> {
    vec![
        Step::Move {
            deployment: deployment.name.clone(),
            replica: from.id.clone(),
            to: to.clone(),
            load,
        },
        Step::Place {
            deployment: deployment.name.clone(),
            service: from.service.clone(),
            revision: deployment.current,
            node: to.clone(),
            // Replicas with volumes are never moved.
            volumes: Vec::new(),
        },
    ]
}

/// Returns the newest replica on the fullest node, and the emptiest node, if their counts differ by
/// more than one.
fn fullest_and_emptiest<'a>(
    state: &'a ClusterState,
    deployment: &'a Deployment,
    name: &'a ServiceName,
    spec: &ServiceSpec,
) -> Option<(&'a Replica, &'a NodeName)> {
    let mut held: BTreeMap<&NodeName, u32> = BTreeMap::new();
    for replica in deployment.replicas_of(name) {
        *held.entry(&replica.node).or_default() += 1;
    }
    let (fullest, most) = held.iter().max_by_key(|(_, count)| **count)?;
    let bound = most.checked_sub(2)?;
    // Most services have one replica per node or leave a node empty, so few nodes are scanned.
    let count = |node: &NodeName| held.get(node).copied().unwrap_or(0);
    // Exclude nodes that a replica was relocated from, where it would only fail again.
    let replicas = || deployment.replicas_of(name);
    let fled: Vec<_> = replicas()
        .filter_map(|replica| replica.fled_from.as_ref())
        .collect();
    let may_take =
        |node: &&Arc<Node>| static_rejection(node, spec).is_none() && !fled.contains(&&node.name);
    let mut emptiest: Option<(u32, &NodeName)> = None;
    for node in state.nodes.values().filter(may_take) {
        let here = count(&node.name);
        if here <= bound && emptiest.is_none_or(|(least, _)| here < least) {
            emptiest = Some((here, &node.name));
        }
        if here == 0 {
            break;
        }
    }
    let (_, to) = emptiest?;
    let here = deployment.replicas_of(name).filter(|r| r.node == **fullest);
    here.max_by_key(|replica| replica.number)
        .map(|replica| (&**replica, to))
}
