//! Restarts the process of the daemon.

use std::os::unix::process::CommandExt;

use jaco_adapters::system::manager;

use super::wiring::is_managed;

/// The exit code after a loop has crashed: `EX_SOFTWARE` of sysexits.h.
const CRASH_EXIT_CODE: i32 = 70;

/// Restarts the daemon after a loop has crashed. A service manager must start the new process,
/// because only it can pass on the ingress's sockets.
pub(super) fn restart_after_crash() -> ! {
    if manager::is_present() {
        std::process::exit(CRASH_EXIT_CODE);
    }
    restart();
}

/// Replaces this process with a new daemon, or exits so that the service manager starts one.
pub(super) fn restart() -> ! {
    if is_managed() {
        std::process::exit(0);
    }

    let error = match std::env::current_exe() {
        Ok(program) => std::process::Command::new(program)
            .args(std::env::args_os().skip(1))
            .exec(),
        Err(error) => error,
    };
    tracing::error!(subsystem = "cluster", %error, "failed to restart the daemon");
    std::process::exit(1);
}
