//! The error on a machine without a daemon.

use std::process::Command;

#[test]
fn regression_missing_daemon_error_lists_alternatives() {
    let output = Command::new(env!("CARGO_BIN_EXE_jaco"))
        .args(["--socket", "/nonexistent/jaco.sock", "status"])
        .output()
        .unwrap();
    let printed = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(3), "{printed}");
    for part in [
        "no local daemon at /nonexistent/jaco.sock",
        "--server",
        "on a node",
    ] {
        assert!(printed.contains(part), "{printed}");
    }
}
