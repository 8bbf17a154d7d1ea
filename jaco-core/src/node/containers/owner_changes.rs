//! The owners that containers have set in a node's copies of binds, until the cluster has them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::cluster;
use crate::cluster::state::ClusterState;
use crate::cluster::volume_copies::CopyFinding;
use crate::id::DeploymentName;
use crate::manifest::bind_facts::FileOwners;
use crate::volumes::OwnedVolume;

/// The owners that a node has yet to report, by deployment and bind. They outlast their copy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnerChanges(BTreeMap<DeploymentName, BTreeMap<String, FileOwners>>);

impl OwnerChanges {
    /// Returns all owners that containers have set in a bind.
    pub fn of(&self, state: &ClusterState, (deployment, bind): &OwnedVolume) -> FileOwners {
        let unreported = self.0.get(deployment).and_then(|binds| binds.get(bind));

        unreported
            .cloned()
            .unwrap_or_else(|| cluster::queries::bind_owners::of(state, deployment, bind))
    }

    pub(super) fn set(&mut self, (deployment, bind): OwnedVolume, owners: FileOwners) {
        self.0.entry(deployment).or_default().insert(bind, owners);
    }

    /// Forgets the owners of a bind that has become a volume.
    pub fn clear(&mut self, state: &ClusterState, id: OwnedVolume) {
        if !self.of(state, &id).is_empty() {
            self.set(id, FileOwners::new());
        }
    }

    /// Returns the findings that the cluster can record. Those of a preview stay on its node.
    pub fn findings(&self, state: &ClusterState) -> Vec<(OwnedVolume, CopyFinding)> {
        self.0
            .iter()
            .filter(|(deployment, _)| {
                deployment.parent().is_none() && state.deployments.contains_key(*deployment)
            })
            .flat_map(|(deployment, binds)| {
                binds.iter().map(|(bind, owners)| {
                    let id = (deployment.clone(), bind.clone());
                    (id, CopyFinding::BindOwnersSet(owners.clone()))
                })
            })
            .collect()
    }

    /// Drops the owners that the cluster has recorded, and those of closed previews.
    pub fn prune(&mut self, state: &ClusterState) {
        self.0.retain(|deployment, binds| {
            binds.retain(|bind, owners| {
                cluster::queries::bind_owners::of(state, deployment, bind) != *owners
            });

            let is_open = state.deployments.contains_key(deployment);
            !binds.is_empty() && (is_open || deployment.parent().is_none())
        });
    }
}
