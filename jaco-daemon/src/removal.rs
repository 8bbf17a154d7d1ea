//! Cleans up a node that was removed from its cluster.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use jaco_core::cluster::ClusterState;
use jaco_core::id::MemberId;
use jaco_core::members::fork::{self, ClusterFork};
use jaco_core::members::group as members;
use jaco_core::network::firewall::Ruleset;
use jaco_core::ports::{ContainerRuntime, Firewall, MemberLog, Mesh};

use crate::member::LocalMember;
use crate::services::bridges::BridgeService;
use crate::services::keys::KeyService;
use crate::services::repositories::NodeRepositories;
use crate::signals::Signals;
use crate::supervisor::Supervisor;

/// Interval at which a node asks the peers that it has lost whether it is still a member.
const REMOVAL_CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// The number of attempts to remove the containers before the keys. They take half a minute if
/// the engine is stopped, and ten minutes if each times out.
const REMOVAL_ATTEMPTS: u32 = 60;
const REMOVAL_RETRY_AFTER: Duration = Duration::from_millis(500);

/// The parts of a node that are cleaned up when it is removed.
pub(crate) struct Teardown {
    pub(crate) supervisor: Arc<Supervisor>,
    pub(crate) signals: Arc<Signals>,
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
    id: MemberId,
    consensus: Arc<dyn MemberLog>,
    node: Teardown,
) {
    // The last state in which this node was a member, if it has seen its removal.
    let before = tokio::select! {
        biased;
        before = until_dropped(&member, id) => Some(before),
        () = until_refused(&member, &*consensus) => None,
        () = node.signals.fork_left.notified() => None,
    };

    tracing::info!(
        subsystem = "cluster",
        "removed from the cluster; cleaning up"
    );

    // The leader removes this node from the raft group once it acknowledges this entry, so allow
    // time for that.
    tokio::time::sleep(Duration::from_secs(1)).await;

    // After a removal during a partition, the local state still has replicas for this node.
    node.supervisor.halt();

    if let Err(error) = node.firewall.forward_ports(None).await {
        tracing::warn!(subsystem = "firewall", %error, "failed to close the published ports");
    }
    let is_empty = remove_containers(&member, &*node.runtime).await;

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

    // The keys must not wait for an engine that may never return, so its part comes last.
    if !is_empty {
        while !remove_containers(&member, &*node.runtime).await {}
        node.bridges.remove_all().await;
    }
}

/// Removes the cluster's containers, and waits for a slow engine. Otherwise they would keep running
/// next to their replacements, and without isolation. Returns true if all are gone.
async fn remove_containers(member: &LocalMember, runtime: &dyn ContainerRuntime) -> bool {
    for attempt in 1..=REMOVAL_ATTEMPTS {
        let removed = async {
            let containers = runtime.observe(&member.cluster()).await?;
            let removals = containers
                .iter()
                .map(|container| runtime.remove(&container.id));
            join_all(removals)
                .await
                .into_iter()
                .collect::<Result<(), _>>()
        };
        let Err(error) = removed.await else {
            return true;
        };

        if attempt == 1 {
            tracing::warn!(subsystem = "runtime", %error, "failed to remove containers");
        }
        tokio::time::sleep(REMOVAL_RETRY_AFTER).await;
    }
    false
}

/// Waits until the state no longer has this node, and returns the state before.
///
/// The name does not identify it: a host that joins again replays its earlier removal.
pub(crate) async fn until_dropped(member: &LocalMember, id: MemberId) -> Arc<ClusterState> {
    let mut before = None;
    loop {
        let state = member.state();
        let index = state.index;
        if state.member(id).is_some() {
            before = Some(state);
        } else if let Some(before) = before {
            return before;
        }
        member.consensus.applied_after(index).await;
    }
}

/// Waits until most other members reject this node, which then never gets the entry of its removal.
/// If only some do, it records a fork.
async fn until_refused(member: &LocalMember, consensus: &dyn MemberLog) {
    let mut is_current = false;
    loop {
        let state = member.state();
        let suspects = fork::suspects(&state, &member.name, is_current);
        let mut answers = FuturesUnordered::new();
        for other in suspects {
            answers.push(async move {
                consensus
                    .is_revoked_by(&other.cluster_address)
                    .await
                    .then_some(&other.name)
            });
        }

        // A host that is off must not delay the reaction to the answer of another.
        let others = state
            .nodes
            .keys()
            .filter(|name| **name != member.name)
            .count();
        let mut refusals = 0;
        while let Some(answer) = answers.next().await {
            let Some(name) = answer else {
                continue;
            };

            refusals += 1;
            if members::was_removed(others, refusals) {
                return;
            }
            if let Some(fork) = ClusterFork::after_rejection(&state, name) {
                consensus.record_fork(fork);
            }
        }

        tokio::time::sleep(REMOVAL_CHECK_INTERVAL).await;
        is_current = consensus.hears_leader()
            && !members::is_ignored_leader(&consensus.status(), REMOVAL_CHECK_INTERVAL / 2);
    }
}
