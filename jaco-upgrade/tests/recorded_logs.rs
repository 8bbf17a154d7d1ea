//! Replays logs that released versions recorded, and converts their states. A different outcome or
//! state means that members of two versions would diverge during an upgrade.
//!
//! A file in `tests/recorded` holds logs that are separated by an empty line. Each log has
//!
//! 1. a line with its name,
//! 2. a line for each entry, with tabs between the start of the state's hash after the entry, the
//!    outcome or error code, and the entry, and
//! 3. a line with the final state.

use jaco_core::cluster::invariants;
use jaco_core::hash::sha256_hex;
use jaco_upgrade::{Machine, RecordEffect, read_state};
use serde::Deserialize;
use serde_json::value::RawValue;

#[test]
fn logs_of_0_1_0_give_the_same_states() {
    check_release("0.1.0");
}

#[test]
fn logs_of_0_2_0_give_the_same_states() {
    check_release("0.2.0");
}

#[test]
fn logs_of_0_3_0_give_the_same_states() {
    check_release("0.3.0");
}

fn check_release(version: &str) {
    let recording = read_recording(version);
    let mut failures = Vec::new();

    for log in recording.split_terminator("\n\n") {
        let lines: Vec<&str> = log.lines().collect();
        let [name, entries @ .., state] = &lines[..] else {
            panic!("incomplete log: {log}");
        };

        let checked = replay(entries).and_then(|_| open(state, is_damaged(name)));
        failures.extend(checked.err().map(|failure| format!("{name}: {failure}")));
    }

    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
}

pub(crate) fn read_recording(version: &str) -> String {
    let folder = env!("CARGO_MANIFEST_DIR");
    let output = std::process::Command::new("xzcat")
        .arg(format!("{folder}/tests/recorded/{version}.log.xz"))
        .output()
        .expect("xz is installed");

    assert!(output.status.success() && !output.stdout.is_empty());
    String::from_utf8(output.stdout).unwrap()
}

#[derive(Deserialize)]
struct RecordedEntry<'a> {
    index: u64,
    #[serde(borrow)]
    proposal: &'a RawValue,
}

/// Applies the entries, and describes the first one whose effect differs from the recording.
pub(crate) fn replay(lines: &[&str]) -> Result<Machine, String> {
    let mut machine = Machine::default();

    for line in lines {
        let [hash, expected, json] = line.split('\t').collect::<Vec<_>>().try_into().unwrap();
        let entry: RecordedEntry = serde_json::from_str(json).unwrap();

        let result = match machine.apply(entry.index, entry.proposal.get()) {
            Ok(RecordEffect::Command(Ok(outcome))) => serde_json::to_string(&outcome).unwrap(),
            Ok(RecordEffect::Command(Err(error))) => error.code.to_string(),
            other => format!("{other:?}"),
        };
        if result != expected {
            return Err(format!("expected {expected}, got {result} for {json:.600}"));
        }
        if !sha256_hex(&machine.to_snapshot()).starts_with(hash) {
            return Err(format!("the state differs after {json:.600}"));
        }
    }

    Ok(machine)
}

/// Returns true for the logs in which a record was malformed on purpose.
fn is_damaged(name: &str) -> bool {
    [
        "truncated",
        "with an unknown",
        "junk in bundles",
        "change of format",
        "recorded_logs::",
    ]
    .iter()
    .any(|mark| name.contains(mark))
}

/// Checks that a stored state is written back byte for byte, and converts to a sound one. The
/// conversion refuses a damaged record instead of dropping it.
fn open(json: &str, is_damaged: bool) -> Result<(), String> {
    let machine = Machine::from_snapshot(json.as_bytes()).map_err(|error| error.to_string())?;
    if machine.to_snapshot() != json.as_bytes() {
        return Err("the final state does not open unchanged".to_owned());
    }

    let state = match read_state(json.as_bytes()) {
        Ok(state) => state,
        Err(_) if is_damaged => return Ok(()),
        Err(error) => return Err(error.to_string()),
    };
    invariants::check(&state)
        .first()
        .map_or(Ok(()), |violation| Err(violation.to_string()))
}
