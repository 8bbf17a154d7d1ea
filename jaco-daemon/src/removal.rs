//! Cleans up a node that was removed from its cluster.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use jaco_core::cluster::{ClusterState, members};
use jaco_core::node::network::firewall::Ruleset;
use jaco_core::ports::{ContainerRuntime, Firewall, MemberLog, Mesh};

use crate::member::LocalMember;
use crate::services::bridges::BridgeService;
use crate::services::keys::KeyService;
use crate::services::repositories::NodeRepositories;
use crate::supervisor::Supervisor;

/// Interval at which a node without a leader asks its peers whether it is still a member.
const REMOVAL_CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// The number of attempts to remove the containers of a removed node. They take half a minute if
/// the engine is stopped, and ten minutes if each times out.
const REMOVAL_ATTEMPTS: u32 = 60;
const REMOVAL_RETRY_AFTER: Duration = Duration::from_millis(500);

/// The parts of a node that are cleaned up when it is removed.
pub(crate) struct Teardown {
    pub(crate) supervisor: Arc<Supervisor>,
    pub(crate) runtime: Arc<dyn ContainerRuntime>,
    pub(crate) bridges: Arc<BridgeService>,
    pub(crate) firewall: Arc<dyn Firewall>,
    pub(crate) mesh: Arc<dyn Mesh>,
    pub(crate) keys: Arc<KeyService>,
    pub(crate) repositories: Arc<NodeRepositories>,
}

/// Waits for this node's removal from the cluster. Then stops its containers, deletes its keys and
/// its copy of the state.
pub(crate) async fn when_removed(
    member: LocalMember,
    consensus: Arc<dyn MemberLog>,
    node: Teardown,
) {
    // The last state in which this node was a member, if it has seen its removal.
    let mut before: Option<Arc<ClusterState>> = None;
    loop {
        let state = member.consensus.snapshot();
        if state.nodes.contains_key(&member.name) {
            before = Some(Arc::clone(&state));
        } else if before.is_some() {
            break;
        }

        let change = member.consensus.applied_after(state.index);
        let is_silent = tokio::time::timeout(REMOVAL_CHECK_INTERVAL, change)
            .await
            .is_err();
        let is_cut_off = || {
            !consensus.hears_leader()
                || members::is_ignored_leader(&consensus.status(), REMOVAL_CHECK_INTERVAL / 2)
        };
        if is_silent && is_cut_off() && is_refused(&member, &*consensus, &state).await {
            before = None;
            break;
        }
    }

    tracing::info!(
        subsystem = "cluster",
        "removed from the cluster; cleaning up"
    );

    // The leader removes this node from the raft group once it acknowledges this entry, so allow
    // time for that.
    tokio::time::sleep(Duration::from_secs(1)).await;

    // After a removal during a partition, the local state still has replicas for this node.
    node.supervisor.halt();

    remove_containers(&member, &*node.runtime).await;

    node.bridges.remove_all().await;
    let _ = tokio::time::timeout(Duration::from_secs(2), member.consensus.shutdown()).await;
    node.repositories.leave(before.as_deref()).await;
    if let Err(error) = node.mesh.delete().await {
        tracing::warn!(subsystem = "mesh", %error, "failed to delete the mesh interface");
    }
    if let Err(error) = node.keys.leave() {
        tracing::error!(subsystem = "cluster", %error, "failed to delete membership files");
    }

    // The leader of the next cluster that this node joins must be able to reach its control plane.
    if let Err(error) = node.firewall.replace(&Ruleset::default()).await {
        tracing::warn!(subsystem = "firewall", %error, "failed to flush the nftables table");
    }
}

/// Removes the cluster's containers, and waits for a slow engine. Otherwise they would keep running
/// next to their replacements, and without isolation.
async fn remove_containers(member: &LocalMember, runtime: &dyn ContainerRuntime) {
    for attempt in 1..=REMOVAL_ATTEMPTS {
        let removed = async {
            let containers = runtime.observe(&member.cluster).await?;
            let removals = containers
                .iter()
                .map(|container| runtime.remove(&container.id));
            join_all(removals)
                .await
                .into_iter()
                .collect::<Result<(), _>>()
        };
        let Err(error) = removed.await else {
            return;
        };

        tracing::warn!(subsystem = "runtime", attempt, %error, "failed to remove containers");
        tokio::time::sleep(REMOVAL_RETRY_AFTER).await;
    }

    tracing::error!(
        subsystem = "runtime",
        "leaving containers behind; find them with `docker ps --all --filter label=jaco.service`"
    );
}

/// Returns true if the other members removed this node while it was partitioned. In that case it
/// never receives the log entry for its removal.
async fn is_refused(member: &LocalMember, consensus: &dyn MemberLog, state: &ClusterState) -> bool {
    let others = state.nodes.values().filter(|node| node.name != member.name);
    let asked = others.map(|other| consensus.is_revoked_by(&other.cluster_address));
    let answers = join_all(asked).await;

    let refused_by = answers.iter().filter(|is_refused| **is_refused).count();
    members::was_removed(answers.len(), refused_by)
}
