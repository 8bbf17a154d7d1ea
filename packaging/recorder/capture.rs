//! Wraps the `apply` of a release, and copies each entry to a file in the folder `JACO_CAPTURE`.

use std::cell::Cell;
use std::fs::File;
use std::io::Write;

use serde_json::json;

use crate::cluster::{Applied, ClusterState, Command, Entry};

const MAX_ENTRIES_PER_TEST: usize = 600;

thread_local! {
    static CAPTURED: Cell<usize> = const { Cell::new(0) };
}

/// Applies an entry, and appends it to the file of the current test.
pub fn apply(state: &mut ClusterState, entry: &Entry) -> Applied {
    let mut before = state.clone();
    let applied = super::released_apply(state, entry);
    let Ok(folder) = std::env::var("JACO_CAPTURE") else {
        return applied;
    };

    // Simulated nodes repeat their reports in every round.
    before.index = state.index;
    before.clock = state.clock;
    let is_routine = match entry.proposal.command {
        Command::Observe { .. } | Command::Swept { .. } => before == *state,
        Command::Published { .. } => entry.index > 30,
        _ => false,
    };
    if is_routine && applied.is_ok() {
        return applied;
    }

    let newest_first = state.audit.iter().rev();
    let events = newest_first.take_while(|event| event.index == entry.index);
    let line = json!({
        "entry": entry,
        "error": applied.as_ref().err().map(|error| error.code.as_str()),
        "events": events.collect::<Vec<_>>(),
    });

    let thread = std::thread::current();
    let path = format!("{folder}/{}", thread.name().unwrap());
    let mut file = File::options()
        .create(true)
        .append(true)
        .open(path)
        .unwrap();
    file.write_all(format!("{line}\n").as_bytes()).unwrap();

    CAPTURED.set(CAPTURED.get() + 1);
    assert!(CAPTURED.get() < MAX_ENTRIES_PER_TEST, "captured enough");
    applied
}
