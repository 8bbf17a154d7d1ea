//! The entries of the replicated log. They hold effects, and not commands: the leader decides, and
//! members only store rows. A later version can therefore change any rule.
//!
//! # Invariants
//!
//! - A batch takes effect completely, with its last entry, or not at all.
//! - It takes effect only on the state from which the leader decided it. The index of the state
//!   rises with each change, so its `base` identifies that state.
//!
//! # Example
//!
//! A leader appends a batch for the state 40, and crashes. The next leader has not applied that
//! batch yet, and decides another one for 40. Both are committed. The first takes the state to 41,
//! so every member ignores the second, and the leader decides its commands again.

mod completed_writes;
mod compression;
pub(crate) mod decide;

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::cluster::rows::{Changes, RowChange, Rows};
use crate::cluster::state::{ClusterState, STATE_FORMAT};
use crate::cluster::{Applied, Proposal};
use crate::time::Timestamp;

pub use decide::decide;

/// Maximum bytes of changes in one entry. Sending more at once would delay heartbeats.
const PART_BYTES: usize = 256 << 10;

/// A batch of changed rows, or one part of it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    pub format: u32,
    /// The time on the leader's clock.
    pub at: Timestamp,
    /// The index of the state that the batch changes.
    pub base: u64,
    /// The position of this entry in its batch, from 0.
    pub part: usize,
    pub is_last: bool,
    /// A part of the JSON of the changes, which may be compressed. One row can be larger than an
    /// entry.
    changes: String,
}

/// The effect of an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum EntryEffect {
    /// Its batch has further parts.
    Pending,
    /// Its batch has changed the state.
    Applied,
    /// Its batch was decided for another state, or was cut off.
    Ignored,
}

/// A committed change that this version cannot store.
#[derive(Debug, thiserror::Error)]
#[error("cannot apply the change of {row}: {reason}")]
pub struct UnreadableRow {
    row: String,
    /// Only the kind of the mistake, since the row may contain a secret.
    reason: String,
}

/// A member's copy of the state, with the parts of an incomplete batch.
#[derive(Clone, Default)]
pub struct LogFollower {
    state: Arc<ClusterState>,
    parts: Vec<String>,
}

/// Decides proposals in order. Returns their outcomes, and the entries that must be committed
/// before those count. There are none if nothing has changed.
pub fn decide_batch(state: &ClusterState, proposals: &[Proposal]) -> (Vec<Applied>, Vec<Entry>) {
    let mut next = state.clone();
    let outcomes = proposals
        .iter()
        .map(|proposal| decide(&mut next, proposal))
        .collect();

    let at = proposals
        .last()
        .map(|proposal| proposal.at)
        .unwrap_or_default();
    (outcomes, entries(state, &next, at))
}

/// Returns the entries that turn one state into another.
pub fn entries(before: &ClusterState, after: &ClusterState, at: Timestamp) -> Vec<Entry> {
    let mut changes = Changes::default();
    after.diff(before, &mut changes);
    if changes.found.is_empty() {
        return Vec::new();
    }

    let json = serde_json::to_string(&changes.found).expect("changes are JSON already");
    let text = compression::compress(json);
    let mut rest = text.as_str();
    let mut entries = Vec::new();
    while !rest.is_empty() {
        let (part, later) = rest.split_at(rest.floor_char_boundary(PART_BYTES));
        entries.push(Entry {
            format: STATE_FORMAT,
            at,
            base: before.index,
            part: entries.len(),
            is_last: later.is_empty(),
            changes: part.to_owned(),
        });
        rest = later;
    }
    entries
}

impl LogFollower {
    /// Continues from a state.
    pub fn new(state: Arc<ClusterState>) -> Self {
        Self {
            state,
            parts: Vec::new(),
        }
    }

    /// Returns the state after the last complete batch.
    pub fn state(&self) -> &Arc<ClusterState> {
        &self.state
    }

    /// Returns true between the parts of a batch, where no snapshot may end.
    pub fn is_in_batch(&self) -> bool {
        !self.parts.is_empty()
    }

    /// Drops an incomplete batch, because its leader is gone.
    pub fn abandon_batch(&mut self) {
        self.parts.clear();
    }

    /// Applies a committed entry.
    ///
    /// # Errors
    ///
    /// Fails without a change if a row is unreadable. The member must then stop.
    pub fn apply(&mut self, entry: Entry) -> Result<EntryEffect, UnreadableRow> {
        if entry.part == 0 {
            self.abandon_batch();
        }
        if entry.base != self.state.index || entry.part != self.parts.len() {
            self.abandon_batch();
            return Ok(EntryEffect::Ignored);
        }

        self.parts.push(entry.changes);
        if !entry.is_last {
            return Ok(EntryEffect::Pending);
        }

        let text = std::mem::take(&mut self.parts).concat();
        let json = compression::expand(text)
            .map_err(|error| unreadable("a batch", &serde_json::Error::io(error)))?;
        let changes: Vec<RowChange> =
            serde_json::from_str(&json).map_err(|error| unreadable("a batch", &error))?;

        let mut next = ClusterState::clone(&self.state);
        for change in &changes {
            let (path, json) = match change {
                RowChange::Put(path, json) => (path, Some(json.get())),
                RowChange::Delete(path) => (path, None),
            };
            next.set(path, json)
                .map_err(|error| unreadable(&serde_json::json!(path), &error))?;
        }

        self.state = Arc::new(next);
        Ok(EntryEffect::Applied)
    }
}

fn unreadable(row: &(impl ToString + ?Sized), error: &serde_json::Error) -> UnreadableRow {
    UnreadableRow {
        row: row.to_string(),
        reason: format!("{:?} error at column {}", error.classify(), error.column()),
    }
}
