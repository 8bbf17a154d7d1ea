use super::deployment::Replica;
use super::node::NodeCondition;
use super::state::ClusterState;
use crate::v3::id::NodeName;

pub(crate) const SLOW_ENGINE: &str = "slow_engine";

pub(crate) fn has_slow_engine(state: &ClusterState, node: &NodeName) -> bool {
    let node = state.nodes.get(node);
    let reachable = node.filter(|node| node.condition == NodeCondition::Reachable);
    let report = reachable.and_then(|node| node.report.as_ref());
    report.is_some_and(|report| report.host.contains_key(SLOW_ENGINE))
}

pub(crate) fn runs_behind_slow_engine(state: &ClusterState, replica: &Replica) -> bool {
    replica.is_started() && has_slow_engine(state, &replica.node)
}
