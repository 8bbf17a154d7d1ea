//! Runs the example and checks its output.

use std::process::Command;

#[test]
fn replicas_leave_the_lost_machine() {
    let output = Command::new(env!("CARGO_BIN_EXE_embed-scheduler"))
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");

    let printed = String::from_utf8_lossy(&output.stdout);
    assert_eq!(printed.matches(" is on lima").count(), 3, "{printed}");
}
