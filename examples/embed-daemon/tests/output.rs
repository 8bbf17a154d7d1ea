//! Runs the example and checks its output.

use std::process::Command;

#[test]
fn embedded_daemon_runs_a_replica() {
    let output = Command::new(env!("CARGO_BIN_EXE_embed-daemon"))
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");

    let printed = String::from_utf8_lossy(&output.stdout);
    assert_eq!(printed, "shop-web-1 runs on node-1\n");
}
