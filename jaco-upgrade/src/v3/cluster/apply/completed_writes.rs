use std::time::Duration;

use crate::v3::cluster::command::Outcome;
use crate::v3::cluster::state::{ClusterState, CompletedWrite};
use crate::v3::id::Identity;

const MIN_KEPT: usize = 64;
const MAX_KEPT: usize = 4_096;
const RETRY_WINDOW: Duration = Duration::from_secs(600);

pub(super) fn store(state: &mut ClusterState, by: &Identity, id: &str, outcome: &Outcome) {
    let written = CompletedWrite {
        by: by.clone(),
        index: state.index,
        outcome: outcome.clone(),
    };
    state.written.insert(id.to_owned(), written);

    for id in evictable(state, by) {
        state.written.remove(&id);
    }
}

fn evictable(state: &ClusterState, by: &Identity) -> Vec<String> {
    let mut own: Vec<(u64, &String)> = state
        .written
        .iter()
        .filter(|(_, written)| written.by == *by)
        .map(|(id, written)| (written.index, id))
        .collect();
    if own.len() <= MIN_KEPT {
        return Vec::new();
    }

    let last = last_expired_index(state);
    let expired = own.iter().filter(|(index, _)| *index <= last).count();
    let surplus = own.len() - (own.len() - expired).clamp(MIN_KEPT, MAX_KEPT);

    own.select_nth_unstable(surplus);
    own.truncate(surplus);
    own.into_iter().map(|(_, id)| id.clone()).collect()
}

fn last_expired_index(state: &ClusterState) -> u64 {
    if !state.has_format_3() {
        return state.index;
    }

    let mut newest_first = state.audit.iter().rev();
    newest_first
        .find(|event| event.at + RETRY_WINDOW <= state.clock)
        .map_or(0, |event| event.index)
}
