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
