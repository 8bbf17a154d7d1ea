//! Compares the state with those in the store, which is the only witness of a cluster of one.
//!
//! A cluster that has gone backwards begins a new epoch. It thereby leaves the later states and
//! backups of the old one in the store for good.

use std::time::Duration;

use super::catalog::{ABANDONED_AFTER, SavedState};
use crate::cluster::node_findings::StoreConflict;
use crate::cluster::state::ClusterState;
use crate::time::Timestamp;

/// The time for which a new epoch reports the commands that it lacks.
const REPORTED_FOR: Duration = Duration::from_secs(86_400);

/// Returns the conflict with the newest state of each epoch. `state` must have been current after
/// those were read.
pub fn find(state: &ClusterState, newest: &[SavedState], now: Timestamp) -> Option<StoreConflict> {
    let epochs = state.comparable_epochs();
    let (own, earlier) = epochs.split_first()?;

    let ahead = |epoch: &String| {
        let saved = newest
            .iter()
            .find(|saved| saved.epoch == *epoch && lacks_command(state, saved))?;
        let mut deployments = saved.deployments.clone();
        deployments.retain(|name| !state.deployments.contains_key(name));

        Some(StoreConflict::Ahead {
            epoch: epoch.clone(),
            saved_at: saved.meta.taken_at,
            deployments,
        })
    };
    let successor = newest
        .iter()
        .find(|saved| {
            saved.ancestors.contains(own) && now.since(saved.meta.taken_at) < ABANDONED_AFTER
        })
        .map(|saved| StoreConflict::Superseded(saved.nodes.clone()));
    let is_recent = state
        .epoch
        .clone()
        .began_at
        .is_some_and(|at| now.since(at) < REPORTED_FOR);

    ahead(own)
        .or(successor)
        .or_else(|| ahead(earlier.first().filter(|_| is_recent)?))
}

/// Returns the conflict that the leader has last reported.
pub fn recorded(state: &ClusterState) -> Option<StoreConflict> {
    state.store.conflict.clone()
}

fn lacks_command(state: &ClusterState, saved: &SavedState) -> bool {
    saved.last_command.is_some_and(|(index, at)| {
        let has_expired = state
            .audit
            .iter()
            .next()
            .is_none_or(|oldest| oldest.index > index);

        !has_expired
            && !state
                .audit
                .iter()
                .any(|event| event.index == index && event.at == at)
    })
}

impl StoreConflict {
    /// Returns the problem and the advice.
    pub(crate) fn describe(&self) -> (String, String) {
        match self {
            Self::Ahead {
                epoch,
                saved_at,
                deployments,
            } => {
                let mut problem = format!(
                    "the cluster has gone backwards: the store's state of {saved_at} has later \
                     changes"
                );
                if !deployments.is_empty() {
                    let names = Vec::from_iter(deployments.iter().map(ToString::to_string));
                    problem += &format!(", and the deployments {}", names.join(", "));
                }

                let advice = format!(
                    "repeat those changes, above all revocations of tokens, or run `jaco backup \
                     restore-cluster` with `--epoch {epoch}` in a new cluster; this warning ends \
                     after a day"
                );
                (problem, advice)
            }
            Self::Superseded(nodes) => {
                let names = Vec::from_iter(nodes.iter().map(ToString::to_string)).join(", ");

                (
                    format!("a restored copy of this cluster runs on {names}, with its own data"),
                    "shut one of them down, after `jaco backup create` has saved its writes"
                        .to_owned(),
                )
            }
        }
    }
}
