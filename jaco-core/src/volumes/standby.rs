//! Decides which node keeps a standby copy, and when that copy may take over.
//!
//! A node runs containers on a volume with `promote_after` only while it has a lease, which it
//! renews by reading the current state and finding itself reachable. Every lease was therefore
//! granted before the leader marked the node unreachable, and has expired `promote_after` later.
//! Both nodes measure that time with their own monotonic clocks.

use std::collections::BTreeMap;
use std::time::Duration;

use super::transfers::takeover;
use super::{OwnedVolume, sync_pair};
use crate::cluster::ClusterState;
use crate::cluster::deployment::Observation;
use crate::cluster::node::{Node, NodeCondition};
use crate::cluster::volume_copies::{CopyEvent, StandbyCopy, TransferKind};
use crate::id::{DeploymentName, NodeName};
use crate::placement::excluded;
use crate::placement::volume_group::VolumeGroup;
use crate::time::Timestamp;

/// The interval at which a node renews its leases.
pub const RENEW_INTERVAL: Duration = Duration::from_secs(2);
/// The time for which a node's guard may be down before the node reports that. It covers a restart
/// of the guard, and an orderly stop of Docker.
pub const GUARD_GRACE: Duration = Duration::from_secs(15);
/// The part of `promote_after` that is reserved for killing the containers.
const KILL_TIME: Duration = Duration::from_secs(5);
/// Minimum time for which a standby node may be unreachable before another one gets a copy.
const MIN_PATIENCE: Duration = Duration::from_secs(60);
/// The time that a copy may take beyond three intervals, and still be promoted automatically.
const AGE_SLACK: Duration = Duration::from_secs(300);

impl VolumeGroup<'_> {
    /// Returns the interval of the standby copy. One volume's setting applies to the whole group.
    pub fn standby_interval(&self, state: &ClusterState) -> Option<Duration> {
        let interval = |key: &&str| state.standby_interval(self.spec, key);
        let is_set = |key: &&&str| {
            self.spec
                .policy(key)
                .is_some_and(|policy| !policy.is_standby_implied)
        };

        // What the files set for one volume, even `off`, goes before what they imply for another.
        if self.volumes.keys().any(|key| is_set(&key)) {
            return self
                .volumes
                .keys()
                .filter(is_set)
                .filter_map(interval)
                .min();
        }
        self.volumes.keys().filter_map(interval).min()
    }

    /// Returns the time after which the standby copy is promoted automatically.
    pub fn promote_after(&self) -> Option<Duration> {
        self.policies()
            .filter_map(|policy| policy.promote_after)
            .max()
    }

    /// Returns the standby copy of each volume, if all of them were copied together.
    pub fn standby_copies<'s>(&self, state: &'s ClusterState) -> Option<Vec<&'s StandbyCopy>> {
        let copies: Vec<&StandbyCopy> = self
            .records(state)
            .map(|record| record?.standby.as_ref())
            .collect::<Option<_>>()?;
        let first = *copies.first()?;
        let is_same =
            |copy: &&StandbyCopy| copy.node == first.node && copy.snapshot.at == first.snapshot.at;
        copies.iter().all(is_same).then_some(copies)
    }

    /// Returns true if the standby copy was current when its source was lost. Only an operator
    /// promotes an outdated copy.
    pub(crate) fn has_recent_standby(&self, state: &ClusterState, lost_at: Timestamp) -> bool {
        let copies = self.standby_copies(state).unwrap_or_default();
        let max_age = self.standby_interval(state).unwrap_or_default() * 3 + AGE_SLACK;

        let first = copies.first();
        first.is_some_and(|copy| lost_at.since(copy.snapshot.at) <= max_age)
    }

    /// Returns the node that should have the standby copy.
    ///
    /// # Errors
    ///
    /// The reason why no node can.
    pub fn standby_node<'s>(&self, state: &'s ClusterState) -> Result<&'s NodeName, String> {
        if let Some(reason) = self.immovable(state) {
            return Err(reason);
        }

        let patience = (self.standby_interval(state).unwrap_or_default() * 2).max(MIN_PATIENCE);
        let stays = |node: &Node| {
            let is_away = |since: Timestamp| state.clock.since(since) > patience;
            node.drain.is_none()
                && !node.unreachable_since.is_some_and(is_away)
                && !self.is_on(state, &node.name)
                && self
                    .services()
                    .all(|(_, service)| excluded(node, service).is_none())
        };
        let mut copies = self
            .records(state)
            .filter_map(|record| record?.standby.as_ref());
        let current = copies.next().and_then(|copy| state.nodes.get(&copy.node));
        if let Some(node) = current.filter(|node| stays(node)) {
            return Ok(&node.name);
        }
        self.next_node(state)
    }

    /// Returns the next suitable node by name, or the reason why there is none. That choice spreads
    /// copies, and does not change with the load.
    pub(super) fn next_node<'s>(&self, state: &'s ClusterState) -> Result<&'s NodeName, String> {
        let holder = self.holder(state);
        let suited = state
            .nodes
            .values()
            .filter(|node| self.unsuited(state, node).is_none());
        let next = suited.min_by_key(|node| (Some(&node.name) < holder, &node.name));

        let none = || {
            let others = state
                .nodes
                .values()
                .filter(|node| Some(&node.name) != holder);
            let reasons = others.filter_map(|node| self.unsuited(state, node));
            let summary = "no other node can take it".to_owned();
            [summary]
                .into_iter()
                .chain(reasons)
                .collect::<Vec<_>>()
                .join("; ")
        };
        next.map(|node| &node.name).ok_or_else(none)
    }
}

/// Returns the duration of the lease for each volume of a node that needs one.
pub fn owned_leases(state: &ClusterState, node: &NodeName) -> BTreeMap<OwnedVolume, Duration> {
    let mut leases = BTreeMap::new();
    for deployment in state.deployments.values() {
        for (volume, pair) in &deployment.sync_pairs {
            let id = (deployment.name.clone(), volume.clone());
            leases.extend(sync_pair::lease(pair, node).map(|lease| (id, lease)));
        }

        for group in VolumeGroup::protected(state, deployment) {
            let Some(after) = group.promote_after() else {
                continue;
            };

            for volume in group.names() {
                if state
                    .holders(&deployment.name, volume)
                    .any(|holder| holder == node)
                {
                    let id = (deployment.name.clone(), volume.to_owned());
                    leases.insert(id, after.saturating_sub(KILL_TIME));
                }
            }
        }
    }
    leases
}

/// Returns [`owned_leases`] by Docker name. If deployments declare the same name, the shortest
/// lease counts.
pub fn leases(state: &ClusterState, node: &NodeName) -> BTreeMap<String, Duration> {
    let mut leases = BTreeMap::new();
    for ((_, volume), duration) in owned_leases(state, node) {
        let shortest = leases.entry(volume).or_insert(duration);
        *shortest = duration.min(*shortest);
    }
    leases
}

/// Returns true if the standby node relies on the lease of a volume.
pub fn is_relied_on(state: &ClusterState, (deployment, volume): &OwnedVolume) -> bool {
    let record = state.volume_copies.record(deployment, volume);
    let copy = record.and_then(|record| record.standby.as_ref());
    copy.is_some_and(|copy| copy.fenced_after.is_some())
}

/// Replaces the cause of a failure that the guard has brought about.
pub fn explain_expiry(observation: &mut Observation) {
    if let Some(cause) = &mut observation.cause {
        "the container was killed because its node had lost contact with the cluster, and the \
         lease of its volume expired"
            .clone_into(&mut cause.message);
    }
}

/// Returns true if a node may renew its leases, given a state that is current.
pub fn may_renew(state: &ClusterState, node: &NodeName) -> bool {
    let node = state.nodes.get(node);
    node.is_some_and(|node| node.condition == NodeCondition::Reachable)
}

/// Tracks how long this node has seen others as unreachable.
#[derive(Debug, Default)]
pub struct Outages {
    /// For each node, the start of its outage and the monotonic time at which it was first seen.
    seen: BTreeMap<NodeName, (Timestamp, Duration)>,
}

impl Outages {
    /// Returns the promotions that are due on `node`. `running` is a monotonic time.
    pub fn due(
        &mut self,
        state: &ClusterState,
        node: &NodeName,
        running: Duration,
    ) -> Vec<(DeploymentName, CopyEvent)> {
        let lost = state.nodes.values().filter_map(|member| {
            let since = member.unreachable_since?;
            let known = self
                .seen
                .get(&member.name)
                .filter(|(known, _)| *known == since);
            Some((
                member.name.clone(),
                known.copied().unwrap_or((since, running)),
            ))
        });
        self.seen = lost.collect();
        if self.seen.is_empty() {
            return Vec::new();
        }

        let groups = state
            .deployments
            .values()
            .flat_map(|deployment| VolumeGroup::protected(state, deployment));
        let due = groups
            .filter(|group| !group.is_in_transfer(state))
            .filter_map(|group| {
                let copy = *group.standby_copies(state)?.first()?;
                let (since, seen_at) = *self.seen.get(&copy.from)?;

                // The lost node does not know of later changes to the setting.
                let after = group.promote_after()?.max(copy.fenced_after?);
                let has_waited = running.saturating_sub(seen_at) >= after;
                if copy.node != *node || !has_waited || !group.has_recent_standby(state, since) {
                    return None;
                }

                let promotion = Box::new(takeover(state, &group).ok()?);
                let event = CopyEvent::Fenced { since, promotion };
                Some((group.spec.name.clone(), event))
            });
        due.collect()
    }
}

/// Returns true if a node keeps a repository for a volume: it has or should have the standby copy,
/// or the volume is on its way there.
pub fn keeps_repository(
    state: &ClusterState,
    node: &NodeName,
    deployment: &DeploymentName,
    volume: &str,
) -> bool {
    let copies = &state.volume_copies;
    let copy = copies
        .record(deployment, volume)
        .and_then(|record| record.standby.as_ref());
    let transfer = copies.transfer(deployment, volume);
    let mut groups = state
        .deployments
        .get(deployment)
        .into_iter()
        .flat_map(|deployment| VolumeGroup::protected(state, deployment));

    copy.is_some_and(|copy| copy.node == *node)
        || transfer.is_some_and(|(_, transfer)| {
            transfer.to == *node && transfer.kind != TransferKind::Restore
        })
        || groups.any(|group| {
            group.names().any(|name| name == volume)
                && group.standby_interval(state).is_some()
                && group.standby_node(state) == Ok(node)
        })
}

/// Returns true if another node may write to this node's repository for a volume. A node that was
/// cut off must not change what a promotion is reading.
pub fn accepts_writes(
    state: &ClusterState,
    node: &NodeName,
    deployment: &DeploymentName,
    volume: &str,
) -> bool {
    match state.volume_copies.transfer(deployment, volume) {
        Some((_, transfer)) => {
            transfer.to == *node
                && transfer.kind == TransferKind::Move
                && transfer.actor() != Some(node)
        }
        None => keeps_repository(state, node, deployment, volume),
    }
}

/// Returns true if `node` has the standby copy of a volume whose source could send it again.
pub fn is_repairable(state: &ClusterState, node: &NodeName, id: &OwnedVolume) -> bool {
    let (deployment, volume) = id;
    let copies = &state.volume_copies;
    let Some(record) = copies.record(deployment, volume) else {
        return false;
    };

    let copy = record.standby.as_ref();
    copy.is_some_and(|copy| copy.node == *node && !state.is_lost(&copy.from))
        && state.loss(deployment, volume).is_none()
        && copies.transfer(deployment, volume).is_none()
}

/// Returns true if a repository on `node` can be deleted without the loss of data.
pub fn is_spare(state: &ClusterState, node: &NodeName, id: &OwnedVolume) -> bool {
    is_repairable(state, node, id) || !keeps_repository(state, node, &id.0, &id.1)
}

/// Returns the time until a node checks its standby copies again, given the sizes of their files.
/// A stall during one check must not postpone the next, so its duration does not count.
pub fn scrub_delay(sizes: &[u64]) -> Duration {
    const BYTES_PER_SECOND: u64 = 2_000_000;
    const MIN_FILE_BYTES: u64 = 64_000;

    let bytes: u64 = sizes.iter().map(|size| MIN_FILE_BYTES.max(*size)).sum();
    Duration::from_secs((bytes / BYTES_PER_SECOND).clamp(15, 86_400))
}
