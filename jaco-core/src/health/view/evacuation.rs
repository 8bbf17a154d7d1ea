//! Decides which volumes a drain moves, which of them return, and what must work afterwards.
//!
//! The volumes leave one group at a time, and each is tried once. A deployment that worked before
//! its move must work after all moves, or its volumes return. One that was already broken cannot
//! show that the new node is at fault, so it stays there.

use std::collections::{BTreeMap, BTreeSet};

use super::cluster::NodeRow;
use crate::cluster::deployment::ReplicaState;
use crate::id::DeploymentName;
use crate::status::overview::StatusReport;
use crate::status::replica::ReplicaRow;
use crate::status::verdict::{ChangeState, ConditionKind, DeploymentCondition};
use crate::volumes::view::volume::{VolumeList, VolumeRow};
use crate::volumes::view::volume_copies::CopyRow;

/// The progress of moving all volumes off a node.
#[derive(Clone, Debug)]
pub struct Evacuation {
    node: String,
    tried: BTreeSet<String>,
    were_well: BTreeSet<DeploymentName>,
    moved: BTreeMap<DeploymentName, Vec<CopyRow>>,
    failed: Vec<String>,
}

impl Evacuation {
    /// Begins the evacuation of a node.
    pub fn new(node: &str) -> Self {
        Self {
            node: node.to_owned(),
            tried: BTreeSet::new(),
            were_well: BTreeSet::new(),
            moved: BTreeMap::new(),
            failed: Vec::new(),
        }
    }

    /// Returns the next volume to move. `rows` must be current, since a move takes a group along.
    pub fn next_volume<'a>(&mut self, rows: &'a [CopyRow]) -> Option<&'a CopyRow> {
        rows.iter().find(|row| {
            let is_here = row
                .node
                .as_ref()
                .is_some_and(|node| node.as_str() == self.node);
            is_here && self.tried.insert(row.name())
        })
    }

    /// Records a completed move, with the report on its deployment from before.
    pub fn record_move(&mut self, row: &CopyRow, before: &StatusReport) {
        let is_complete = before
            .verdicts
            .iter()
            .all(|verdict| verdict.change == ChangeState::Complete);
        if is_complete && closed_port(before).is_none() {
            self.were_well.insert(row.deployment.clone());
        }

        let moved = self.moved.entry(row.deployment.clone()).or_default();
        moved.push(row.clone());
    }

    /// Records a volume whose move was refused or has failed.
    pub fn record_failure(&mut self, row: &CopyRow) {
        self.failed.push(row.name());
    }

    /// Records the volumes that are still in use on the node although no move has failed, such as
    /// those without a name. Returns their names.
    pub fn record_unmovable(&mut self, list: &VolumeList) -> Vec<String> {
        let unmovable: Vec<String> = list
            .volumes
            .iter()
            .filter(|row| row.node.as_str() == self.node && !row.used_by.is_empty())
            .filter(|row| !row.deployment.is_preview())
            .map(|row| format!("{}/{}", row.deployment, row.volume))
            .filter(|name| !self.failed.contains(name))
            .collect();

        self.failed.extend_from_slice(&unmovable);
        unmovable
    }

    /// Describes the state in which a failure leaves a node that continues to drain.
    pub fn describe_unfinished(&self) -> String {
        let node = &self.node;
        let mut parts = vec![format!("{node} is still draining")];

        if !self.failed.is_empty() {
            parts.push(format!("it keeps {}", self.failed.join(", ")));
        }
        if !self.moved.is_empty() {
            parts.push("the volumes that have moved stay on their new nodes".to_owned());
        }
        parts.push(format!("`jaco node undrain {node}` ends the drain"));
        parts.join("; ")
    }

    /// Returns the deployments that must work now, each with the volumes that return otherwise.
    pub fn to_verify(&self) -> impl Iterator<Item = (&DeploymentName, &Vec<CopyRow>)> {
        self.moved
            .iter()
            .filter(|(name, _)| self.were_well.contains(*name))
    }

    /// Returns the node's volumes that cannot move because no service has them any more, such as
    /// those of a deleted deployment.
    pub fn unused<'a>(&self, list: &'a VolumeList, rows: &[CopyRow]) -> Vec<&'a VolumeRow> {
        let has_row = |volume: &VolumeRow| {
            rows.iter()
                .any(|row| row.deployment == volume.deployment && row.volume == volume.volume)
        };

        list.volumes
            .iter()
            .filter(|volume| volume.node.as_str() == self.node)
            .filter(|volume| volume.used_by.is_empty() && !has_row(volume))
            .collect()
    }
}

/// Returns the deployments that worked before a drain, and had a replica leave the node.
///
/// The drain is done only once they work again, because a replacement may start after its
/// predecessor has stopped.
pub fn displaced<'a>(
    node: &str,
    before: &StatusReport,
    after: &'a StatusReport,
) -> Vec<&'a DeploymentName> {
    let was_well = |name: &DeploymentName| {
        before
            .verdicts
            .iter()
            .any(|verdict| verdict.deployment == *name && verdict.change == ChangeState::Complete)
    };
    let has_left = |old: &&ReplicaRow| {
        let mut remaining = after.status.replicas.iter();
        old.host.as_str() == node && !old.one_off && remaining.all(|new| new.id != old.id)
    };
    let left = Vec::from_iter(before.status.replicas.iter().filter(has_left));

    after
        .verdicts
        .iter()
        .filter(|verdict| verdict.change != ChangeState::Deleting)
        .map(|verdict| &verdict.deployment)
        .filter(|name| was_well(name) && left.iter().any(|row| row.deployment == **name))
        .collect()
}

/// Describes the replicas whose data keeps them running on a draining node, with the remedy.
/// Previews and runs that have ended do not count.
pub fn describe_staying(row: &NodeRow, report: &StatusReport) -> Option<String> {
    let node = &row.hostname;
    let staying = &row.drain.as_ref()?.staying;

    let ids: Vec<&str> = report
        .status
        .replicas
        .iter()
        .filter(|replica| staying.contains(&replica.id) && !replica.deployment.is_preview())
        .filter(|replica| !replica.one_off || replica.state == ReplicaState::Running)
        .map(|replica| replica.id.as_str())
        .collect();

    (!ids.is_empty()).then(|| {
        format!(
            "{node} still runs replicas with data: {}; move them with `jaco node drain {node} \
             --move-volumes`, stop their services, or end the drain with \
             `jaco node undrain {node}`",
            ids.join(", ")
        )
    })
}

/// Returns the condition of a published port that a deployment cannot open.
pub fn closed_port(report: &StatusReport) -> Option<&DeploymentCondition> {
    let kinds = [ConditionKind::PortTaken, ConditionKind::PortPartlyTaken];

    report
        .verdicts
        .iter()
        .flat_map(|verdict| &verdict.conditions)
        .find(|condition| kinds.contains(&condition.kind))
}
