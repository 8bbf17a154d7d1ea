//! Controls the daemon's systemd unit: enables it when the host becomes a member, and restarts it
//! after an upgrade.

use std::path::Path;
use std::process::Command;

use crate::Context;

/// A directory that exists only if systemd is the init system.
const RUNNING: &str = "/run/systemd/system";
const UNIT: &str = "jaco.service";
const UNIT_DIRS: [&str; 3] = [
    "/etc/systemd/system",
    "/lib/systemd/system",
    "/usr/lib/systemd/system",
];

/// Returns true if the unit is active, including while it is being restarted.
pub(crate) fn is_started() -> bool {
    let state = Path::new(RUNNING).exists().then(|| show("ActiveState"));
    state.is_some_and(|state| !matches!(state.as_str(), "" | "inactive" | "failed"))
}

/// Returns the daemon's process ID, which is 0 during a restart.
pub(crate) fn daemon() -> String {
    show("MainPID")
}

fn show(property: &str) -> String {
    let mut command = Command::new("systemctl");
    let shown = command
        .args(["show", UNIT, "--value", "--property", property])
        .output()
        .map(|output| output.stdout);
    String::from_utf8_lossy(&shown.unwrap_or_default())
        .trim()
        .to_owned()
}

/// Requests a restart without waiting for it. Startup can be slow, because the unit is ready only
/// once containers are isolated.
pub(crate) fn restart() -> bool {
    systemctl(&["restart", "--no-block", UNIT])
}

/// Kills the daemon with SIGKILL.
pub(crate) fn kill() {
    systemctl(&["kill", "--signal=KILL", UNIT]);
}

fn systemctl(arguments: &[&str]) -> bool {
    let asked = Command::new("systemctl").args(arguments).output();
    asked.is_ok_and(|output| output.status.success())
}

/// Enables the unit if it is installed. A failure only prints a warning.
pub(crate) fn enable(context: &Context, skip: bool) {
    let installed = || {
        UNIT_DIRS
            .iter()
            .any(|dir| Path::new(dir).join(UNIT).exists())
    };
    if skip || !Path::new(RUNNING).exists() || !installed() {
        return;
    }

    let enabled = Command::new("systemctl").args(["enable", UNIT]).status();
    if !enabled.is_ok_and(|status| status.success()) {
        context
            .printer
            .note("could not enable jaco.service: run `systemctl enable jaco` to start it at boot");
    }
}
