use std::collections::BTreeSet;

use super::events::record;
use super::records::update_node;
use crate::v3::cluster::command::{Applied, Outcome};
use crate::v3::cluster::epoch::OF_CLUSTER;
use crate::v3::cluster::event_kind::EventKind;
use crate::v3::cluster::images::{ImageGaps, reported_lacking};
use crate::v3::cluster::node_findings::{LackingImages, NodeFinding, StoreConflict};
use crate::v3::cluster::occupied_ports::OccupiedPorts;
use crate::v3::cluster::state::ClusterState;
use crate::v3::cluster::store_record::StoreRecord;
use crate::v3::error::Error;
use crate::v3::id::{DeploymentName, Identity, NodeName};

pub(super) fn apply(state: &mut ClusterState, node: &NodeName, finding: NodeFinding) -> Applied {
    if !state.enter_format_3() {
        return Err(Error::invalid(
            "version",
            "a member is too old for this report",
        ));
    }

    match finding {
        NodeFinding::Moved(api, cluster) => return change_address(state, node, api, cluster),
        NodeFinding::Floating(address, step) => super::floating::apply(state, node, address, step),
        NodeFinding::LacksImages(lacking) => record_gaps(state, node, lacking),
        NodeFinding::Listens(open) => {
            let mut occupied = OccupiedPorts::of(state);
            occupied.update(node, &open, state.clock);
            state.store_record(OF_CLUSTER, &occupied);
        }
        NodeFinding::ComparedStore(conflict) => {
            if let Some(StoreConflict::Ahead { epoch, .. }) = &conflict
                && *epoch == state.epoch()
            {
                state.begin_epoch(state.clock);
            }

            let mut store = StoreRecord::of(state);
            store.conflict = conflict;
            state.store_record(OF_CLUSTER, &store);
        }
        NodeFinding::SavedState(outcome) => {
            if outcome.is_ok() {
                state.backed_up_at = Some(state.clock);
            }

            let mut store = StoreRecord::of(state);
            store.failure = outcome.err();
            state.store_record(OF_CLUSTER, &store);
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
            EventKind::NodeMove,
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
        let ImageGaps(mut gaps) = state.record(name.as_str()).unwrap_or_default();
        gaps.retain(|other, _| other != node && state.nodes.contains_key(other));
        gaps.extend(lacking.remove(&name).map(|images| (node.clone(), images)));

        if gaps.is_empty() {
            state.remove_record::<ImageGaps>(name.as_str());
        } else {
            state.store_record(name.as_str(), &ImageGaps(gaps));
        }
    }
}
