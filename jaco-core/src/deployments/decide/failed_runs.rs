//! Stores the last log lines of failed containers in their deployment.

use std::sync::Arc;

use crate::cluster::command::Observed;
use crate::cluster::deployment::{Deployment, Replica};
use crate::cluster::failed_run::{FailedRun, last_lines};
use crate::cluster::state::ClusterState;
use crate::id::NodeName;
use crate::time::Timestamp;

/// Maximum number of failed runs kept per service.
const KEPT_RUNS: usize = 5;

/// Stores the log lines that a node reports for its own replicas.
pub(crate) fn record(state: &mut ClusterState, node: &NodeName, observations: &[Observed]) {
    let at = state.clock;
    for seen in observations
        .iter()
        .filter(|seen| !seen.last_lines.is_empty())
    {
        let Some(deployment) = state.deployments.get_mut(&seen.deployment) else {
            continue;
        };
        let replica = deployment.replicas.get(&seen.replica).cloned();
        if let Some(replica) = replica.filter(|replica| replica.node == *node) {
            Arc::make_mut(deployment).keep_run(&replica, seen, at);
        }
    }
}

impl Deployment {
    fn keep_run(&mut self, replica: &Replica, seen: &Observed, at: Timestamp) {
        let run = FailedRun {
            replica: replica.id.clone(),
            service: replica.service.clone(),
            node: replica.node.clone(),
            revision: replica.revision,
            container_id: seen.observation.container_id.clone(),
            at,
            lines: last_lines(seen.last_lines.iter().cloned()),
        };
        let revisions = &self.revisions;
        let runs = &mut self.failed_runs;
        // Keep only the latest run of a replica that fails repeatedly.
        let is_same =
            |old: &FailedRun| (&old.replica, old.revision) == (&run.replica, run.revision);
        runs.retain(|old| !is_same(old) && revisions.contains_key(&old.revision));
        let of_service = runs.iter().filter(|old| old.service == run.service);
        if of_service.count() >= KEPT_RUNS
            && let Some(oldest) = runs.iter().position(|old| old.service == run.service)
        {
            runs.remove(oldest);
        }
        runs.push(Arc::new(run));
    }

    /// Returns the failed runs whose containers and logs have been removed, oldest first.
    pub fn lost_runs(&self) -> impl Iterator<Item = &Arc<FailedRun>> {
        self.failed_runs.iter().filter(|run| {
            let replica = self.replicas.get(&run.replica);
            let container = replica.and_then(|replica| replica.observed.container_id.as_ref());
            container.is_none() || container != run.container_id.as_ref()
        })
    }
}
