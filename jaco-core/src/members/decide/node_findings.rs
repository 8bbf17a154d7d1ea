//! Applies what members report about their address, their ports, their images and the store.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::access::decide::events::record;
use crate::cluster::audit::EventType;
use crate::cluster::command::{Applied, Outcome};
use crate::cluster::images::ImageGaps;
use crate::cluster::node_findings::{LackingImages, NodeFinding, OldWriters, StoreConflict};
use crate::cluster::occupied_ports::OccupiedPorts;
use crate::cluster::queries::images::reported_lacking;
use crate::cluster::state::ClusterState;
use crate::error::Error;
use crate::id::{DeploymentName, Identity, NodeName};
use crate::volumes::decide::records::update_node;

pub(crate) fn apply(state: &mut ClusterState, node: &NodeName, finding: NodeFinding) -> Applied {
    match finding {
        NodeFinding::Moved(api, cluster) => return change_address(state, node, api, cluster),
        NodeFinding::DiskFull => {
            return update_node(state, node, |node| {
                node.report.get_or_insert_default().is_disk_full = true;
            });
        }
        NodeFinding::Floating(address, step) => {
            crate::network::decide::floating::apply(state, node, address, step);
        }
        NodeFinding::LacksImages(lacking) => record_gaps(state, node, lacking),
        NodeFinding::OldWriters(found) => record_old_writers(state, node, &found),
        NodeFinding::Listens(open) => {
            let mut occupied = OccupiedPorts::of(state);
            occupied.update(node, &open, state.clock);
            state.occupied_ports = occupied;
        }
        NodeFinding::ComparedStore(conflict) => {
            if let Some(StoreConflict::Ahead { epoch, .. }) = &conflict
                && *epoch == state.epoch()
            {
                state.begin_epoch(state.clock);
            }

            state.store.conflict = conflict;
        }
        NodeFinding::SavedState(outcome) => {
            if outcome.is_ok() {
                state.backed_up_at = Some(state.clock);
            }

            state.store.failure = outcome.err();
        }
    }
    Ok(Outcome::Done)
}

fn change_address(
    state: &mut ClusterState,
    name: &NodeName,
    api: String,
    cluster: String,
) -> Applied {
    // The leader would count the answers from one address as those of two members.
    let mut others = state.nodes.values().filter(|other| other.name != *name);
    if let Some(other) = others.find(|other| other.cluster_address == cluster) {
        return Err(Error::invalid(
            "address",
            format!("{cluster} is the address of {}", other.name),
        ));
    }

    if state.node(name)?.api_address != api {
        record(
            state,
            &Identity::system(),
            EventType::NodeMove,
            &[("node", name), ("address", &api)],
        );
    }
    update_node(state, name, |node| {
        node.api_address = api;
        node.cluster_address = cluster;
    })
}

fn record_gaps(state: &mut ClusterState, node: &NodeName, mut lacking: LackingImages) {
    let mut names: BTreeSet<DeploymentName> = reported_lacking(state, node).into_keys().collect();
    names.extend(lacking.keys().cloned());

    for name in names {
        let ImageGaps(mut gaps) = state.image_gaps.get(&name).cloned().unwrap_or_default();
        gaps.retain(|other, _| other != node && state.nodes.contains_key(other));
        gaps.extend(lacking.remove(&name).map(|images| (node.clone(), images)));

        if gaps.is_empty() {
            state.image_gaps.remove(&name);
        } else {
            state.image_gaps.insert(name.clone(), ImageGaps(gaps));
        }
    }
}

fn record_old_writers(state: &mut ClusterState, node: &NodeName, found: &OldWriters) {
    for (name, deployment) in &state.deployments.clone() {
        if deployment.old_writers.get(node) != found.get(name) {
            let writers = &mut Arc::make_mut(&mut state.deployments[name]).old_writers;
            writers.remove(node);
            writers.extend(found.get(name).map(|names| (node.clone(), names.clone())));
        }
    }
}
