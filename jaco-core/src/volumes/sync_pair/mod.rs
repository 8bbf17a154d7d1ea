//! Keeps a synchronous standby of a PostgreSQL, which takes over without the loss of a commit. See
//! `docs/adr/0059-synchronous-standby.md`.
//!
//! A *pair* belongs to a volume. Each *attempt* joins one container of the primary with one of the
//! standby, and passes through the phases of `SyncPhase`. Any failure ends the attempt.
//!
//! | module | subject |
//! |---|---|
//! | this one | the standby's node, and the leases that fence a primary |
//! | `watch` | the next step of the primary's node and of the standby's |
//! | `decide::sync_pairs`, `decide::sync_reports` | the phases |
//! | `decide::takeovers` | the exchange of the roles |
//!
//! # Invariant
//!
//! While the state records a standby as synchronous, the primary acknowledges no commit that this
//! standby lacks. The primary waits before that is recorded, and stops waiting only after the
//! record has ended. A promoted standby confirms nothing, so its promotion fences the primary.
//!
//! # Example
//!
//! The network between the primary and the standby fails, and commits hang. If the primary's node
//! reaches the leader, it ends the attempt and then continues alone. If it does not, the leader
//! marks it unreachable, the standby is promoted, and the primary's commits hang until its guard
//! kills it. The log accepts only one of the two.

pub mod watch;

use std::time::Duration;

use crate::cluster::ClusterState;
use crate::cluster::deployment::Deployment;
use crate::cluster::node::Node;
use crate::cluster::sync_pair::{StandbyData, SyncPair, SyncPhase};
use crate::cluster::volume_copies::TransferStage;
use crate::id::NodeName;
use crate::placement::excluded;
use crate::placement::volume_group::VolumeGroup;

/// The smallest cluster that keeps its majority after the loss of either node of a pair.
pub(crate) const MIN_NODES: usize = 3;
/// The time for which a standby's node may be down before another gets a copy of the database.
const PATIENCE: Duration = Duration::from_secs(60);
/// The time after which the guard kills a primary whose node has lost contact with the cluster.
const LEASE: Duration = Duration::from_secs(10);

/// Returns the node that should run the standby of a volume.
///
/// # Errors
///
/// The reason why no node can.
pub(crate) fn standby_node<'s>(
    state: &'s ClusterState,
    deployment: &Deployment,
    volume: &str,
) -> Result<&'s NodeName, String> {
    let mut wanted = deployment.synchronous_volumes();
    let (Some((key, _)), Some(group)) = (
        wanted.find(|(_, name)| *name == volume),
        VolumeGroup::of(deployment, volume),
    ) else {
        return Err("jaco.yaml asks for none".to_owned());
    };

    if state.nodes.len() < MIN_NODES {
        return Err(format!("a failover needs a cluster of {MIN_NODES} nodes"));
    }
    if let Some(reason) = deployment
        .spec()
        .sync_obstacle(key)
        .or_else(|| group.immovable(state))
    {
        return Err(reason);
    }
    if let Some((_, transfer)) = state.volume_copies.transfer(&deployment.name, volume)
        && transfer.stage == TransferStage::Replicating
    {
        return Ok(&state
            .node(&transfer.to)
            .map_err(|error| error.message)?
            .name);
    }

    let pair = deployment.sync_pairs.get(volume);
    let current = pair
        .and_then(|pair| state.nodes.get(&pair.standby.as_ref()?.node))
        .filter(|node| {
            group
                .services()
                .all(|(_, service)| excluded(node, service).is_none())
        });
    let stays = |node: &Node| {
        let down_for = pair.map_or(Duration::ZERO, |pair| state.clock.since(pair.since));
        let is_away = state.is_lost(&node.name)
            && down_for > PATIENCE
            && pair.is_some_and(|pair| !pair.is_synchronous());

        node.drain.is_none() && !is_away
    };

    match current {
        Some(node) if stays(node) => Ok(&node.name),
        _ => group
            .next_node(state)
            .or_else(|reason| current.map(|node| &node.name).ok_or(reason)),
    }
}

/// Returns the lease that a node needs to run a container on the volume of a pair.
pub(super) fn lease(pair: &SyncPair, node: &NodeName) -> Option<Duration> {
    if pair.is_awaited() {
        return (pair.primary.as_ref()?.node == *node).then_some(LEASE);
    }

    // A former primary may still run, behind an engine that does not respond.
    let standby = pair.standby.as_ref()?;
    let is_replaced = standby.data == StandbyData::Diverged && pair.phase == SyncPhase::Resting;
    (is_replaced && standby.node == *node).then_some(Duration::ZERO)
}
