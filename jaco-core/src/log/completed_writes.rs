//! Keeps the outcomes of writes for as long as a client may retry them.

use std::time::Duration;

use crate::cluster::command::Outcome;
use crate::cluster::state::{ClusterState, CompletedWrite};
use crate::id::Identity;

/// Number of outcomes that are kept per caller, whatever their age.
const MIN_KEPT: usize = 64;
/// Maximum number of outcomes per caller, which bounds the size of the state.
const MAX_KEPT: usize = 4_096;
const RETRY_WINDOW: Duration = Duration::from_secs(600);

/// Stores the outcome of a write, and evicts the caller's expired ones.
pub(super) fn store(state: &mut ClusterState, by: &Identity, id: &str, outcome: &Outcome) {
    let written = CompletedWrite {
        by: by.clone(),
        index: state.index,
        at: state.clock,
        outcome: outcome.clone(),
    };
    state.written.insert(id.to_owned(), written);

    for id in evictable(state, by) {
        state.written.remove(&id);
    }
}

fn evictable(state: &ClusterState, by: &Identity) -> Vec<String> {
    let own = state
        .written
        .iter()
        .filter(|(_, written)| written.by == *by);
    let mut own = Vec::from_iter(own);
    if own.len() <= MIN_KEPT {
        return Vec::new();
    }

    let recent = own
        .iter()
        .filter(|(_, written)| state.clock < written.at + RETRY_WINDOW)
        .count();
    let surplus = own.len() - recent.clamp(MIN_KEPT, MAX_KEPT);

    own.select_nth_unstable_by_key(surplus, |(_, written)| written.index);
    own[..surplus].iter().map(|(id, _)| (*id).clone()).collect()
}
