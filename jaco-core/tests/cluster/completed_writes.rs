//! A retry returns the outcome of the first attempt.

use jaco_core::access::{Rights, Role};
use jaco_core::cluster::Command;
use jaco_core::id::Identity;
use jaco_testkit::builders::Cluster;

/// Returns a write that is rejected if it runs twice.
fn issue(number: u32) -> Command {
    let name = format!("token-{number}");

    Command::Once {
        id: name.clone(),
        trace: None,
        shown: None,
        command: Box::new(Command::TokenIssue {
            name: Identity::new(name.as_str()),
            hash: name,
            rights: Rights::of(Role::Read),
            ttl: None,
        }),
    }
}

fn after_many_writes() -> Cluster {
    let mut cluster = Cluster::of(1);

    for number in 0..100 {
        cluster.must(issue(number));
    }
    cluster
}

#[test]
fn outcome_outlasts_other_writes_for_ten_minutes() {
    let mut cluster = after_many_writes();
    assert!(cluster.apply(issue(0)).is_ok());

    cluster.now.0 += 601_000;
    cluster.must(issue(100));
    assert_eq!(cluster.state.written.len(), 64);
    assert!(cluster.apply(issue(99)).is_ok());
}

#[test]
fn write_is_refused_if_its_shown_state_has_changed() {
    let mut cluster = Cluster::of(1);
    let shown = serde_json::json!({"subject": {"node": "n1"}, "fingerprint": "earlier"});
    let command = Command::Once {
        id: "drain".to_owned(),
        trace: None,
        shown: serde_json::from_value(shown).unwrap(),
        command: Box::new(Command::NodeDrain {
            node: "n1".into(),
            drain: true,
        }),
    };

    let refusal = cluster.apply(command).unwrap_err();
    assert_eq!(
        refusal.kind,
        Some(jaco_core::error::ErrorKind::PlanOutdated)
    );
    assert!(cluster.state.nodes["n1"].drain.is_none());
}
