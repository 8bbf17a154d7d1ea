//! This node as a member of its cluster: reads the state and commits the daemon's own commands.

use std::sync::Arc;
use std::time::Duration;

use jaco_core::access::Author;
use jaco_core::cluster::node_findings::NodeFinding;
use jaco_core::cluster::volume_copies::{CopyEvent, CopyFinding, CopyStep};
use jaco_core::cluster::{Applied, ClusterState, Command};
use jaco_core::id::{ClusterId, DeploymentName, NodeName};
use jaco_core::network::firewall::LocalFirewallInputs;
use jaco_core::node::health::intervals::WRITE_RETRY_AFTER;
use jaco_core::ports::{Clock, Consensus, ConsensusError};
use jaco_core::volumes::OwnedVolume;

use crate::ports::{Executor, FileSystem};
use crate::supervisor::without_deadline;

/// The delay before a node without a leader asks for the current state again.
const CATCH_UP_RETRY_AFTER: Duration = Duration::from_millis(100);

/// This node's name, its access to the replicated state, and the ports that most services need.
#[derive(Clone)]
pub(crate) struct LocalMember {
    pub(crate) name: NodeName,
    /// The ID of the cluster when this node joined it.
    pub(crate) joined: ClusterId,
    pub(crate) consensus: Arc<dyn Consensus>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) executor: Arc<dyn Executor>,
    pub(crate) files: Arc<dyn FileSystem>,
}

impl LocalMember {
    pub(crate) fn state(&self) -> Arc<ClusterState> {
        self.consensus.snapshot()
    }

    /// Returns the ID of the cluster. A restore from a store replaces it with the saved one.
    pub(crate) fn cluster(&self) -> ClusterId {
        self.state()
            .cluster
            .as_ref()
            .map_or(&self.joined, |cluster| &cluster.id)
            .clone()
    }

    /// Waits until the state satisfies a condition.
    pub(crate) async fn until(&self, holds: impl Fn(&ClusterState) -> bool) {
        let mut state = self.state();
        while !holds(&state) {
            self.consensus.applied_after(state.index).await;
            state = self.state();
        }
    }

    /// Commits a system command. Failures are not retried, because the driver derives the same
    /// command again on its next pass.
    pub(crate) async fn write(&self, command: Command) {
        log_failure(&self.consensus.write(&self.author(), command).await);
    }

    /// Commits a decision that only the leader may make. Returns true if it was committed. After a
    /// failure, the command may still be committed later.
    pub(crate) async fn write_as_leader(&self, command: Command) -> bool {
        let written = self.consensus.write_leading(&self.author(), command).await;
        log_failure(&written);
        matches!(written, Ok(Ok(_)))
    }

    /// Commits a system command, retrying indefinitely. Returns false if it was rejected.
    pub(crate) async fn write_with_retry(&self, command: Command) -> bool {
        loop {
            match self.consensus.write(&self.author(), command.clone()).await {
                Ok(applied) => return applied.is_ok(),
                Err(error) => tracing::debug!(%error, "command not committed; retrying"),
            }
            without_deadline(tokio::time::sleep(WRITE_RETRY_AFTER)).await;
        }
    }

    /// Commits a finding about a volume, like [`Self::write`].
    pub(crate) async fn report_finding(
        &self,
        (deployment, volume): &OwnedVolume,
        finding: &CopyFinding,
    ) {
        let event = CopyEvent::Found {
            volume: volume.clone(),
            finding: finding.clone(),
        };
        self.write(self.copy_report(deployment, event)).await;
    }

    /// Commits a finding about this node, like [`Self::write`].
    pub(crate) async fn report(&self, finding: NodeFinding) {
        self.write(Command::ReportOfNode(self.name.clone(), finding))
            .await;
    }

    /// Returns the command that records this node's work on volumes.
    pub(crate) fn copy_report(&self, deployment: &DeploymentName, event: CopyEvent) -> Command {
        Command::VolumeCopies(CopyStep::Report {
            node: self.name.clone(),
            deployment: deployment.clone(),
            event,
        })
    }

    /// Returns the configured firewall rules, opened for a new leader while none is known.
    pub(crate) fn local_rules(&self, configured: &LocalFirewallInputs) -> LocalFirewallInputs {
        match self.consensus.status().leader {
            Some(_) => configured.clone(),
            None => configured.clone().without_known_leader(),
        }
    }

    pub(crate) fn author(&self) -> Author {
        Author::Member(self.name.clone())
    }

    /// Waits up to `timeout` for a state newer than `index`.
    pub(crate) async fn changed_after(&self, index: u64, timeout: Duration) {
        let _ = tokio::time::timeout(timeout, self.consensus.applied_after(index)).await;
    }

    /// Waits until the local state includes everything committed before the call. Until then, a
    /// node must not remove resources that its state does not mention.
    pub(crate) async fn caught_up(&self) {
        while without_deadline(self.consensus.catch_up()).await.is_err() {
            tokio::time::sleep(CATCH_UP_RETRY_AFTER).await;
        }
    }
}

/// Logs why a command was rejected or not committed.
fn log_failure(written: &Result<Applied, ConsensusError>) {
    match written {
        Ok(Ok(_)) => {}
        Ok(Err(error)) => tracing::debug!(%error, "command rejected"),
        Err(error) => tracing::debug!(%error, "command not committed"),
    }
}
