//! Kills a command that runs in a container.
//!
//! Docker has no call for this, the image may have no `kill`, and the daemon may signal only its
//! own processes. So a helper does it, in the host's PID namespace and with `CAP_KILL` alone.

use std::collections::BTreeSet;
use std::{fs, io};

use async_trait::async_trait;
use jaco_core::id::ReplicaId;
use jaco_core::ports::RuntimeError;
use jaco_core::ports::container_exec::{ContainerExec, ExecInputs, ExecOutputs, ExecRequest};
use nix::errno::Errno;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::engine::SHORT_TIMEOUT;
use super::helper_set::DockerHelpers;
use super::launch::unique_name;

/// The argument with which `jaco` kills a command. A container's ID and a PID follow it.
pub const KILL_COMMAND: &str = "kill-command";

#[async_trait]
impl ContainerExec for DockerHelpers {
    async fn exec(
        &self,
        replica: &ReplicaId,
        request: &ExecRequest,
        input: Box<dyn ExecInputs>,
    ) -> Result<Box<dyn ExecOutputs>, RuntimeError> {
        self.runtime.exec(replica, request, input).await
    }

    async fn kill(&self, id: &str) -> Result<(), RuntimeError> {
        let engine = self.engine();
        let docker = engine.client().await?.docker;
        let command = engine
            .within(SHORT_TIMEOUT, docker.inspect_exec(id))
            .await?;
        let (Some(container), Some(pid @ 2..)) = (command.container_id, command.pid) else {
            return Ok(());
        };

        let (mut body, mut host) = self.launcher.body(KILL_COMMAND, Vec::new()).await?;
        body.cmd
            .get_or_insert_default()
            .extend([container, pid.to_string()]);
        host.pid_mode = Some("host".to_owned());
        host.cap_drop = Some(vec!["ALL".to_owned()]);
        host.cap_add = Some(vec!["KILL".to_owned()]);
        // Docker's profile allows no signal to a container with another profile.
        host.security_opt
            .get_or_insert_default()
            .push("apparmor=unconfined".to_owned());

        let helper = self
            .launcher
            .start_temporary(unique_name("kill"), body, host)
            .await?;
        match helper.ended().await? {
            (0, _) => Ok(()),
            (_, output) => Err(RuntimeError::Refused(output)),
        }
    }
}

/// Kills the process `leader` of a container, with its session and its descendants.
///
/// # Errors
///
/// Fails if `/proc` is unreadable, or a signal is not permitted.
pub fn run_kill(container: &str, leader: i32) -> io::Result<()> {
    // Stop them all first. A stopped process cannot fork, and its children keep their parent.
    let mut stopped = BTreeSet::new();
    loop {
        let known = stopped.len();

        for entry in fs::read_dir("/proc")? {
            let Ok(pid) = entry?.file_name().to_string_lossy().parse() else {
                continue;
            };
            let is_related = relatives(container, pid).is_some_and(|pids| {
                pids.iter()
                    .any(|pid| *pid == leader || stopped.contains(pid))
            });
            if is_related && stopped.insert(pid) {
                signal(pid, Signal::SIGSTOP)?;
            }
        }

        if stopped.len() == known {
            return stopped
                .into_iter()
                .try_for_each(|pid| signal(pid, Signal::SIGKILL));
        }
    }
}

/// Returns a process, its parent and its session, unless it is gone or outside the container.
fn relatives(container: &str, pid: i32) -> Option<[i32; 3]> {
    let read = |file: &str| {
        let bytes = fs::read(format!("/proc/{pid}/{file}")).ok()?;
        Some(String::from_utf8_lossy_owned(bytes))
    };
    if !read("cgroup")?.contains(container) {
        return None;
    }

    // The name can contain any character. The state, parent, group and session follow it.
    let stat = read("stat")?;
    let (_, fields) = stat.rsplit_once(')')?;
    let field = |position: usize| fields.split_whitespace().nth(position)?.parse().ok();
    Some([pid, field(1)?, field(3)?])
}

fn signal(pid: i32, signal: Signal) -> io::Result<()> {
    match kill(Pid::from_raw(pid), signal) {
        Ok(()) | Err(Errno::ESRCH) => Ok(()),
        Err(error) => Err(error.into()),
    }
}
