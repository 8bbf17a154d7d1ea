//! Decides when a node that is reachable hands over volumes that it cannot use, because its Docker
//! is down or a volume is missing.
//!
//! No lease is needed here: the node sees for itself that no container writes, and starts none
//! while the state shows either condition. Containers that outlive their engine are left to serve.

use std::collections::BTreeMap;
use std::time::Duration;

use super::OwnedVolume;
use super::transfers::takeover;
use crate::cluster::ClusterState;
use crate::cluster::queries::volume_users::volume_users;
use crate::cluster::volume_copies::CopyEvent;
use crate::cluster::volumes::VolumeId;
use crate::id::NodeName;
use crate::placement::volume_group::VolumeGroup;
use crate::time::Timestamp;

/// A promotion that is due, provided that nothing writes to its volumes.
#[derive(Clone, Debug)]
pub struct Handover {
    pub volumes: Vec<OwnedVolume>,
    /// The IDs of the containers that the state shows on them.
    pub containers: Vec<String>,
    pub event: CopyEvent,
}

/// Tracks how long this node has been unable to use each of its groups.
#[derive(Debug, Default)]
pub struct StrandedGroups {
    /// The outages, by the first volume of their group.
    outages: BTreeMap<OwnedVolume, GroupOutage>,
}

#[derive(Clone, Copy, Debug)]
struct GroupOutage {
    since: Timestamp,
    /// The monotonic time of `since`.
    seen_at: Duration,
    /// True once a transfer has begun. If it is cancelled, an operator has taken over.
    has_transfer: bool,
}

impl StrandedGroups {
    /// Returns the promotions that `node` should begin. `running` is a monotonic time.
    pub fn due(
        &mut self,
        state: &ClusterState,
        node: &NodeName,
        running: Duration,
    ) -> Vec<Handover> {
        let known = std::mem::take(&mut self.outages);
        let mut due = Vec::new();

        let deployments = state.deployments.values();
        for group in deployments.flat_map(|deployment| VolumeGroup::protected(state, deployment)) {
            let is_stranded = state.is_lost(node) || group.has_missing_volume(state);
            if !is_stranded || group.holder(state) != Some(node) {
                continue;
            }

            let names = group.names();
            let volumes: Vec<OwnedVolume> = names
                .map(|name| (group.spec.name.clone(), name.to_owned()))
                .collect();
            let mut outage = known.get(&volumes[0]).copied().unwrap_or(GroupOutage {
                since: state.clock,
                seen_at: running,
                has_transfer: false,
            });
            outage.has_transfer |= group.is_in_transfer(state);
            self.outages.insert(volumes[0].clone(), outage);

            if outage.is_due(state, &group, running)
                && let Ok(transfer) = takeover(state, &group)
                && !state.is_lost(&transfer.to)
            {
                let containers = volumes.iter().flat_map(|id| container_ids(state, node, id));
                let promotion = Box::new(transfer);
                due.push(Handover {
                    containers: containers.collect(),
                    volumes,
                    event: CopyEvent::Fenced {
                        since: outage.since,
                        promotion,
                    },
                });
            }
        }
        due
    }
}

impl GroupOutage {
    fn is_due(self, state: &ClusterState, group: &VolumeGroup<'_>, running: Duration) -> bool {
        let lasted = running.saturating_sub(self.seen_at);

        group.promote_after().is_some_and(|after| lasted >= after)
            && group.has_recent_standby(state, self.since)
            && !self.has_transfer
    }
}

/// Returns the IDs of the containers that the state shows on a node's volume.
pub fn container_ids(state: &ClusterState, node: &NodeName, id: &OwnedVolume) -> Vec<String> {
    let id = VolumeId {
        deployment: id.0.clone(),
        volume: id.1.clone(),
        node: node.clone(),
    };

    let users = volume_users(state, &id).into_iter();
    let replicas = users.filter_map(|user| state.replica(user).ok());
    replicas
        .filter_map(|replica| replica.observed.container_id.clone())
        .collect()
}
