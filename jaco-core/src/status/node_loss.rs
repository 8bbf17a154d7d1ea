//! The effects of a lost node, and the way to recover from them.
//!
//! The order matters: a volume is promoted or restored while its node is still a member, and the
//! node is removed afterwards. `jaco doctor`, `jaco why` and `jaco node remove` share this advice.

use std::collections::BTreeSet;

use crate::cluster::deployment::Phase;
use crate::cluster::node::NodeStatus;
use crate::cluster::state::ClusterState;
use crate::error::{Error, ErrorCode};
use crate::id::NodeName;
use crate::volumes::view::volume_copies::after_loss;

/// Maximum number of volumes in the advice, which becomes part of a notification.
const MAX_VOLUMES: usize = 10;

/// Adds the services that are down and the advice to the refusal to remove an unreachable node.
/// Returns other errors unchanged.
pub fn explain_refusal(state: &ClusterState, node: &NodeName, error: Error) -> Error {
    if error.code != ErrorCode::NodeHostsPinnedReplicas || !is_unreachable(state, node) {
        return error;
    }

    let error = error.with("advice", advice(state, node));
    match services_down(state, node) {
        Some(services) => error.with("services_down", services),
        None => error,
    }
}

pub(super) fn is_unreachable(state: &ClusterState, node: &NodeName) -> bool {
    let status = state.nodes.get(node).map(|node| node.status());

    status == Some(NodeStatus::Unreachable)
}

/// Lists the services that have a replica on the node and none running elsewhere.
pub(crate) fn services_down(state: &ClusterState, node: &NodeName) -> Option<String> {
    let mut down = BTreeSet::new();

    for deployment in state.deployments.values() {
        let stranded = deployment.replicas.values().filter(|replica| {
            let is_needed = replica.phase == Phase::Active && !replica.has_completed();
            replica.node == *node && is_needed && !replica.service.is_one_off()
        });

        for replica in stranded {
            let mut peers = deployment.replicas_of(&replica.service);
            if !peers.any(|peer| peer.is_serving() && !state.is_lost(&peer.node)) {
                down.insert(format!("{}/{}", deployment.name, replica.service));
            }
        }
    }

    (!down.is_empty()).then(|| Vec::from_iter(down).join(", "))
}

/// Returns the steps to take for an unreachable node, with a line for each of its volumes.
pub(crate) fn advice(state: &ClusterState, node: &NodeName) -> String {
    // Its containers still run, so a restore or a promotion would lose what they write.
    if state.node(node).is_ok_and(|node| node.is_disk_full()) {
        return "free space for its data directory; it then rejoins by itself, with its data. If \
                the disk has failed, see `jaco explain storage_failed`"
            .to_owned();
    }

    let remove = format!("`jaco node remove {node} --force`");
    match volume_lines(state, node) {
        Some(volumes) => format!(
            "start the host and jacod. If it is lost for good, recover its volumes first:\n\
             {volumes}\nThen run {remove}, which abandons the data on it"
        ),
        None => format!("start the host and jacod, or remove the node: {remove}"),
    }
}

/// Returns the steps to take for a node whose Docker is down.
pub(crate) fn engine_advice(state: &ClusterState, node: &NodeName) -> String {
    let check = "check `systemctl status docker`";

    match volume_lines(state, node) {
        Some(volumes) => format!("{check}. If its disk has failed:\n{volumes}"),
        None => check.to_owned(),
    }
}

/// Returns a list of what can be done for each volume of a node, if it has any.
fn volume_lines(state: &ClusterState, node: &NodeName) -> Option<String> {
    let mut volumes = after_loss(state, node, state.clock);
    if volumes.len() > MAX_VOLUMES {
        let more = volumes.len() - MAX_VOLUMES;
        volumes.truncate(MAX_VOLUMES);
        volumes.push(format!("{more} more: see `jaco plan --lose {node}`"));
    }

    (!volumes.is_empty()).then(|| format!("- {}", volumes.join("\n- ")))
}
