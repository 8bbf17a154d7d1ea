//! Makes the same call to every node.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::join_all;
use jaco_core::cluster::ClusterState;
use jaco_core::cluster::node::NodeCondition;
use jaco_core::id::NodeName;
use jaco_core::ports::{NodeApi, NodeError};

use super::Api;

/// The results of a call to every node.
pub(super) struct NodeAnswers<T> {
    pub(super) answers: BTreeMap<NodeName, T>,
    /// The nodes without an answer, each with the reason.
    pub(super) silent: BTreeMap<NodeName, String>,
}

impl Api {
    /// Calls all nodes concurrently. Skips unreachable ones, which would only delay the result.
    pub(super) async fn ask_nodes<T, F: Future<Output = Result<T, NodeError>>>(
        &self,
        state: &ClusterState,
        call: impl Fn(Arc<dyn NodeApi>) -> F,
    ) -> NodeAnswers<T> {
        let (mut calls, mut silent) = (Vec::new(), BTreeMap::new());
        for node in state.nodes.values() {
            let name = node.name.clone();
            if node.condition == NodeCondition::Unreachable && name != self.control_plane.node() {
                silent.insert(name, "node is unreachable".to_owned());
                continue;
            }
            let answer = self.control_plane.node_api(&name).map(&call);
            calls.push(async move { (name, async { answer?.await }.await) });
        }
        let mut answers = BTreeMap::new();
        for (name, answer) in join_all(calls).await {
            match answer {
                Ok(answer) => drop(answers.insert(name, answer)),
                Err(error) => drop(silent.insert(name, error.to_string())),
            }
        }
        NodeAnswers { answers, silent }
    }
}
