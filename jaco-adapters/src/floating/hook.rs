//! Runs the operator's program that moves an address at a provider.

use std::net::IpAddr;
use std::process::Stdio;
use std::time::Duration;

use jaco_core::id::NodeName;
use jaco_core::ports::HostError;
use nix::sys::signal::{Signal, killpg};
use nix::unistd::{AccessFlags, Pid, access};
use tokio::process::Command;

const HOOK_TIMEOUT: Duration = Duration::from_secs(30);

/// Kills the processes of an unfinished hook, which could otherwise take the address back later.
struct HookProcesses(Option<u32>);

impl Drop for HookProcesses {
    fn drop(&mut self) {
        if let Some(group) = self.0 {
            let _ = killpg(Pid::from_raw(group as i32), Signal::SIGKILL);
        }
    }
}

/// Checks that the program can be run, so that a standby does not fail only when it is needed.
pub(super) fn check(words: &[String]) -> Result<(), HostError> {
    let program = words.first().map_or("", String::as_str);

    access(program, AccessFlags::X_OK)
        .map_err(|error| HostError::Failed(format!("cannot run {program}: {}", error.desc())))
}

pub(super) async fn run(
    words: &[String],
    address: IpAddr,
    node: &NodeName,
) -> Result<(), HostError> {
    let program = words.first().map_or("", String::as_str);
    let cannot_run = |error| HostError::Failed(format!("cannot run {program}: {error}"));
    let child = Command::new(program)
        .args(words.iter().skip(1))
        .args(["assign", &address.to_string(), node.as_str()])
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .process_group(0)
        .spawn()
        .map_err(cannot_run)?;

    let mut processes = HookProcesses(child.id());
    let seconds = HOOK_TIMEOUT.as_secs();
    let output = tokio::time::timeout(HOOK_TIMEOUT, child.wait_with_output())
        .await
        .map_err(|_| HostError::Failed(format!("{program} did not exit within {seconds} s")))?
        .map_err(cannot_run)?;
    processes.0.take();
    if output.status.success() {
        return Ok(());
    }

    let mut reason = format!("{program} failed ({})", output.status);
    if let Some(line) = String::from_utf8_lossy(&output.stderr)
        .trim_end()
        .lines()
        .last()
    {
        reason += &format!(": {}", line.replace(char::is_control, " "));
    }
    Err(HostError::Failed(reason))
}
