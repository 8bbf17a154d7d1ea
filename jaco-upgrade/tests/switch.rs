//! The switch from an old log to the current format, and the bridge before it.

use jaco_core::cluster::node::{HostProblem, NodeReport};
use jaco_core::cluster::{Command, Proposal};
use jaco_core::error::ErrorCode;
use jaco_core::hash::sha256_hex;
use jaco_core::log::{Entry, EntryEffect};
use jaco_upgrade::{Machine, RecordEffect, UpgradeError, bridge};
use serde_json::{Value, json};

use crate::recorded_logs::read_recording;

/// Returns a recorded state of 0.3.0, with so many audit events that its switch has several parts.
fn former() -> Machine {
    let recording = read_recording("0.3.0");
    let log = recording.split("\n\n").next().unwrap();
    let mut state: Value = serde_json::from_str(log.lines().last().unwrap()).unwrap();

    // Hashes do not compress.
    let events = (0..5_000_u16).map(|number| {
        let [high, low] = number.to_be_bytes();
        let mut event = state["audit"][0].clone();
        event["identity"] = json!(
            [1, 2, 3]
                .map(|salt| sha256_hex(&[high, low, salt]))
                .concat()
        );
        event
    });
    state["audit"] = events.collect();
    Machine::from_snapshot(state.to_string().as_bytes()).unwrap()
}

fn switch(machine: &Machine) -> Vec<Entry> {
    let entries = machine.switch(machine.state().unwrap().clock).unwrap();
    assert!(entries.len() > 2);
    entries
}

/// Applies entries after the machine's last one, and returns the effect of the last.
fn append(machine: &mut Machine, entries: &[Entry]) -> RecordEffect {
    let first = machine.state().unwrap().index + 1;
    let effects = (first..)
        .zip(entries)
        .map(|(index, entry)| machine.apply(index, &json!(entry).to_string()).unwrap());

    Vec::from_iter(effects).pop().unwrap()
}

fn through_bridge(machine: &mut Machine, command: Command) -> Result<RecordEffect, ErrorCode> {
    let state = machine.state().unwrap();
    let proposal = Proposal::trusted(&state, state.clock, command);
    let request = bridge::request(&state, &proposal).map_err(|error| error.code)?;
    let record = bridge::record(&request, None, state.clock).unwrap();

    Ok(machine.apply(state.index + 1, &record).unwrap())
}

fn report(machine: &Machine) -> Command {
    let report = NodeReport {
        version: "0.4.0".to_owned(),
        host: [("clock".to_owned(), HostProblem::new("it is late", "set it"))].into(),
        ..NodeReport::default()
    };
    let node = machine
        .state()
        .unwrap()
        .nodes
        .keys()
        .next()
        .unwrap()
        .clone();

    Command::NodeReport {
        node,
        report: Box::new(report),
    }
}

#[test]
fn switch_stores_the_converted_state() {
    let mut machine = former();
    let mut expected = machine.verified_state().unwrap();
    expected.index += 1;

    let entries = switch(&machine);
    assert_eq!(
        append(&mut machine, &entries),
        RecordEffect::Rows(EntryEffect::Applied)
    );

    let restarted = Machine::from_snapshot(&machine.to_snapshot()).unwrap();
    assert!(!restarted.awaits_upgrade());
    assert!(*restarted.state().unwrap() == expected);
}

#[test]
fn switch_that_was_cut_off_is_repeated() {
    let mut machine = former();
    let before = machine.to_snapshot();
    let entries = switch(&machine);

    append(&mut machine, &entries[..2]);
    assert!(machine.is_in_batch() && machine.to_snapshot() == before);

    machine.pass(entries[0].base + 3, true);
    assert_eq!(
        append(&mut machine, &entries[2..]),
        RecordEffect::Rows(EntryEffect::Ignored)
    );
    assert!(machine.awaits_upgrade());

    let entries = switch(&machine);
    append(&mut machine, &entries);
    assert!(!machine.awaits_upgrade());
}

#[test]
fn switch_loses_no_command_that_overtakes_it() {
    let mut machine = former();
    let entries = switch(&machine);

    let command = report(&machine);
    through_bridge(&mut machine, command).unwrap();

    assert_eq!(
        append(&mut machine, &entries),
        RecordEffect::Rows(EntryEffect::Ignored)
    );
    assert!(machine.awaits_upgrade());
}

#[test]
fn old_command_after_the_switch_is_ignored() {
    let mut machine = former();
    let entries = switch(&machine);
    append(&mut machine, &entries);
    let before = machine.to_snapshot();

    let command = report(&machine);
    assert_eq!(
        through_bridge(&mut machine, command),
        Ok(RecordEffect::Rows(EntryEffect::Ignored))
    );
    assert!(machine.to_snapshot() == before);
}

#[test]
fn bridge_passes_reports_and_holds_back_changes() {
    let mut machine = former();
    let command = report(&machine);
    let Command::NodeReport { node, report } = command.clone() else {
        unreachable!()
    };

    through_bridge(&mut machine, command).unwrap();
    let state = machine.state().unwrap();
    assert_eq!(state.nodes[&node].report.as_ref(), Some(&*report));
    assert!(!bridge::old_members(&state).contains(&state.nodes[&node].member));

    let disguised = Command::Restart {
        deployment: "shop".into(),
        service: Some(r#"@extension:{"report_of_node":["n1",{"moved":["a","b"]}]}"#.into()),
        recreate: false,
    };
    for command in [
        Command::Delete {
            deployment: "shop".into(),
        },
        disguised,
    ] {
        assert_eq!(
            through_bridge(&mut machine, command),
            Err(ErrorCode::NoLeader)
        );
    }
}

#[test]
fn newer_format_is_refused() {
    let newer = r#"{"format":5}"#;

    assert!(matches!(
        Machine::from_snapshot(newer.as_bytes()),
        Err(UpgradeError::Newer(5))
    ));
    assert!(matches!(
        Machine::default().apply(1, newer),
        Err(UpgradeError::Newer(5))
    ));
}

#[test]
fn unreadable_record_stops_the_conversion() {
    let mut state: Value = serde_json::from_slice(&former().to_snapshot()).unwrap();
    state["files"]["record/source/shop"] = json!({"kind": "bind", "name": "{", "versions": []});

    let error = jaco_upgrade::read_state(state.to_string().as_bytes()).unwrap_err();
    assert!(
        error
            .to_string()
            .starts_with("record/source/shop is unreadable"),
        "{error}"
    );
}
