//! Decides the leader's waiting commands in order, and commits their effects as one batch.
//!
//! Only one batch is in flight, so each is decided from a committed state. Commands that arrive
//! meanwhile share the next write to disk.

use std::sync::{Arc, Weak};

use jaco_core::cluster::{Applied, Proposal};
use jaco_core::log::{Entry, EntryEffect, decide_batch};
use jaco_upgrade::RecordEffect;
use tokio::sync::mpsc;

use super::consensus::{LeaderRefusal, QueuedWrite, RaftShared};

/// Maximum number of commands in a batch.
const MAX_COMMANDS: usize = 256;

/// Commits the queued commands until raft stops.
pub(super) async fn run(shared: Weak<RaftShared>, mut queue: mpsc::UnboundedReceiver<QueuedWrite>) {
    let mut writes = Vec::new();

    while queue.recv_many(&mut writes, MAX_COMMANDS).await > 0
        && let Some(shared) = shared.upgrade()
    {
        let at = shared.clock.now();
        let (proposals, replies): (Vec<_>, Vec<_>) = writes
            .drain(..)
            .map(
                |QueuedWrite {
                     author,
                     command,
                     reply,
                 }| {
                    (
                        Proposal {
                            at,
                            author,
                            command,
                        },
                        reply,
                    )
                },
            )
            .unzip();

        let outcomes = match commit(&shared, &proposals).await {
            Ok(outcomes) => outcomes.into_iter().map(Ok).collect(),
            Err(refusal) => vec![Err(refusal); replies.len()],
        };
        for (reply, outcome) in replies.into_iter().zip(outcomes) {
            let _ = reply.send(outcome);
        }
    }
}

/// Decides again until the outcomes rest on the latest state. A new leader may lack the last batch
/// of its predecessor at first.
async fn commit(
    shared: &RaftShared,
    proposals: &[Proposal],
) -> Result<Vec<Applied>, LeaderRefusal> {
    loop {
        let state = Arc::clone(&shared.state.borrow());
        let (outcomes, entries) = decide_batch(&state, proposals);

        let is_final = if entries.is_empty() {
            // A refusal is not logged, but must not come from a leader that has been replaced.
            if !shared.applied_to(shared.read_index().await?).await {
                return Err(LeaderRefusal::NotLeader);
            }
            shared.state.borrow().index == state.index
        } else {
            append_all(shared, &entries).await?
        };

        if is_final {
            return Ok(outcomes);
        }
    }
}

/// Commits the entries of a batch. Returns false if the members have ignored it.
pub(super) async fn append_all(
    shared: &RaftShared,
    entries: &[Entry],
) -> Result<bool, LeaderRefusal> {
    for entry in entries {
        if shared.append(entry.into()).await? == RecordEffect::Rows(EntryEffect::Ignored) {
            return Ok(false);
        }
    }
    Ok(true)
}
