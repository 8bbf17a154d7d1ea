//! Replays logs that released versions recorded. Members of different versions apply the same log
//! during an upgrade, so a failure here means that their states would diverge. Fix `apply`: only
//! released code may write these files (`make record`).
//!
//! A file in `tests/recorded` holds logs that are separated by an empty line. Each log has
//!
//! 1. a line with its name,
//! 2. a line for each entry, with tabs between the start of the state's hash after the entry, the
//!    outcome or error code, and the entry, and
//! 3. a line with the final state.

use jaco_core::cluster::{ClusterState, Entry, apply, format};
use jaco_core::hash::sha256_hex;
use serde_json::{from_str, to_string};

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

        let checked = replay(entries).and_then(|()| open(state));
        failures.extend(checked.err().map(|failure| format!("{name}: {failure}")));
    }

    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
}

#[allow(clippy::disallowed_types)] // That rule is for the core itself.
fn read_recording(version: &str) -> String {
    let folder = env!("CARGO_MANIFEST_DIR");
    let output = std::process::Command::new("xzcat")
        .arg(format!("{folder}/tests/recorded/{version}.log.xz"))
        .output()
        .expect("xz is installed");

    assert!(output.status.success() && !output.stdout.is_empty());
    String::from_utf8(output.stdout).unwrap()
}

/// Applies the entries, and describes the first one whose effect differs from the recording.
fn replay(lines: &[&str]) -> Result<(), String> {
    let mut state = ClusterState::default();

    for line in lines {
        let [hash, expected, json] = line.split('\t').collect::<Vec<_>>().try_into().unwrap();
        let entry: Entry = from_str(json).map_err(|error| format!("{error} in {json:.600}"))?;
        if to_string(&entry).unwrap() != json {
            return Err(format!("the encoding has changed for {json:.600}"));
        }

        let result = match apply(&mut state, &entry) {
            Ok(outcome) => to_string(&outcome).unwrap(),
            Err(error) => error.code.to_string(),
        };
        if result != expected {
            return Err(format!("expected {expected}, got {result} for {json:.600}"));
        }
        if !sha256_hex(to_string(&state).unwrap().as_bytes()).starts_with(hash) {
            return Err(format!("the state differs after {json:.600}"));
        }
    }

    Ok(())
}

/// Checks that a stored state is read and written back byte for byte.
fn open(json: &str) -> Result<(), String> {
    let state: ClusterState = from_str(json).map_err(|error| format!("final state: {error}"))?;

    if format::is_supported(state.format) && to_string(&state).unwrap() == json {
        Ok(())
    } else {
        Err("the final state does not open unchanged".to_owned())
    }
}
