//! The node's half of the control loop, for each machine: compare, act, report.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use jaco_core::cluster::node::Engine;
use jaco_core::cluster::{ClusterState, Command};
use jaco_core::id::{ClusterId, NodeName, ReplicaId};
use jaco_core::node::containers::{self, ContainerAction, DesiredReplica};
use jaco_core::node::report::{self, LocalReportInputs};
use jaco_core::node::workloads::Workloads;
use jaco_core::ports::{ContainerRuntime, RuntimeError};
use jaco_core::time::Timestamp;

use crate::engine::MemoryEngine;

/// The machines with their engines, and the set of unreachable machines.
pub(crate) struct Machines {
    engines: BTreeMap<NodeName, Arc<dyn ContainerRuntime>>,
    lost: BTreeSet<NodeName>,
}

impl Machines {
    /// Creates one engine for each name.
    pub(crate) fn of(names: &[&str]) -> Self {
        let engine = |name: &&str| {
            let engine: Arc<dyn ContainerRuntime> = Arc::new(MemoryEngine::default());
            (NodeName::new(name), engine)
        };
        Self {
            engines: names.iter().map(engine).collect(),
            lost: BTreeSet::new(),
        }
    }

    /// Returns the description of each engine.
    pub(crate) fn describe(&self) -> Result<BTreeMap<NodeName, Engine>, RuntimeError> {
        let engines = self.engines.iter();
        engines
            .map(|(node, engine)| Ok((node.clone(), poll_ready(engine.describe())?)))
            .collect()
    }

    /// Marks a machine as unreachable.
    pub(crate) fn lose(&mut self, node: &NodeName) {
        self.lost.insert(node.clone());
    }

    /// Marks all machines as reachable again.
    pub(crate) fn find(&mut self) {
        self.lost.clear();
    }

    /// Reconciles each machine with the state, and returns their observations.
    pub(crate) fn reconcile(
        &self,
        state: &ClusterState,
        now: Timestamp,
        out: &mut impl Write,
    ) -> io::Result<Vec<Command>> {
        let Some(cluster) = state.cluster.as_ref() else {
            return Ok(Vec::new());
        };
        let mut reports = Vec::new();
        for (node, engine) in &self.engines {
            if self.lost.contains(node) {
                continue;
            }
            let desired = containers::desired(state, node);
            let observed = poll_ready(engine.observe(&cluster.id)).map_err(io::Error::other)?;
            for action in containers::diff(&desired, &observed) {
                let verb = match &action {
                    ContainerAction::Start { .. } => "starts",
                    ContainerAction::Remove { .. } => "stops",
                };
                writeln!(out, "   {node:5} {verb} {}", action.replica())?;
                act(&**engine, &cluster.id, &desired, &action).map_err(io::Error::other)?;
            }
            let seen = poll_ready(engine.observe(&cluster.id)).map_err(io::Error::other)?;
            if let Some(index) = containers::cleanup_report_index(state, node, &desired, &seen) {
                let node = node.clone();
                reports.push(Command::Swept { node, index });
            }
            let by_replica = seen.into_iter().map(|seen| (seen.replica.clone(), seen));
            let local = LocalReportInputs {
                containers: by_replica.collect(),
                ..LocalReportInputs::default()
            };
            let observations = report::changes(&desired, &local, now);
            if !observations.is_empty() {
                let node = node.clone();
                reports.push(Command::Observe { node, observations });
            }
        }
        Ok(reports)
    }
}

fn act(
    engine: &dyn ContainerRuntime,
    cluster: &ClusterId,
    desired: &BTreeMap<ReplicaId, DesiredReplica>,
    action: &ContainerAction,
) -> Result<(), RuntimeError> {
    match action {
        ContainerAction::Remove { container_id, .. } => poll_ready(engine.remove(container_id)),
        ContainerAction::Start { replica } => {
            match containers::request(cluster, desired, replica, &Workloads::default()) {
                Some(request) => poll_ready(engine.start(&request)).map(drop),
                None => Ok(()),
            }
        }
    }
}

/// Polls a future that is always ready. A program with real engines would use an async runtime.
fn poll_ready<T>(call: impl Future<Output = T>) -> T {
    match pin!(call).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(outcome) => outcome,
        Poll::Pending => unreachable!("the in-memory engine never blocks"),
    }
}
