//! Starts, finds and stops the long-running processes of a test cluster.
//!
//! Each process has a pid file next to its log, so that another program can take it over. The file
//! includes the start time, to detect a reused pid. The process environment carries the cluster's
//! name, for clean-up without that file.

use std::fs::{self, File};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use nix::errno::Errno;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::layout::OWNER;
use super::namespace::Namespace;
use super::poll::poll_until;

/// Variables that are not inherited: proxies, which are unreachable from a test cluster, and
/// settings that would override the cluster's.
const FOREIGN: &[&str] = &[
    "HTTP_PROXY",
    "HTTPS_PROXY",
    "http_proxy",
    "https_proxy",
    "JACO_CONFIG",
    "JACO_DATA_DIR",
];

/// A long-running process of a test cluster, which can be running or stopped.
#[derive(Debug)]
pub(super) struct Process {
    bed: String,
    name: &'static str,
    directory: PathBuf,
    child: Mutex<Option<Child>>,
}

impl Process {
    /// Describes a process whose pid file and log are `<directory>/<name>.{pid,log}`.
    pub(super) fn new(bed: &str, name: &'static str, directory: &Path) -> Self {
        let directory = directory.to_owned();
        Self {
            bed: bed.to_owned(),
            name,
            directory,
            child: Mutex::new(None),
        }
    }

    /// Returns the path of the log, which spans all starts.
    pub(super) fn log(&self) -> PathBuf {
        self.directory.join(self.name).with_extension("log")
    }

    /// Starts `command` inside `namespace`. Fails if the process is already running.
    pub(super) fn start(&self, namespace: &Namespace, command: Command) -> Result<()> {
        self.start_after(namespace, command, || Ok(()))
    }

    /// Starts `command` like [`Self::start`], after running `prepare` on the spawning thread.
    pub(super) fn start_after(
        &self,
        namespace: &Namespace,
        mut command: Command,
        prepare: impl FnOnce() -> Result<()> + Send,
    ) -> Result<()> {
        if let Some(pid) = self.pid() {
            bail!("{} is already running as {pid}", self.name);
        }
        let log = File::options().create(true).append(true).open(self.log())?;
        if command.get_envs().all(|(name, _)| name != "PATH") {
            command.env("PATH", path_with_sbin());
        }
        command
            .env(OWNER, &self.bed)
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .process_group(0);
        for variable in FOREIGN {
            if command.get_envs().all(|(name, _)| name != *variable) {
                command.env_remove(variable);
            }
        }
        let program = command.get_program().to_owned();
        let child = namespace
            .enter(|| prepare().and_then(|()| Ok(command.spawn()?)))?
            .with_context(|| format!("cannot start {program:?}"))?;
        let pid = i32::try_from(child.id()).expect("pids fit in an i32");
        let incarnation = Incarnation::of(pid).context("a child vanished before it was reaped")?;
        fs::write(self.pid_file(), serde_json::to_vec(&incarnation)?)?;
        *self.child.lock() = Some(child);
        Ok(())
    }

    /// Returns the process ID if the process is running.
    pub(super) fn pid(&self) -> Option<i32> {
        let record = fs::read_to_string(self.pid_file()).ok()?;
        let incarnation: Incarnation = serde_json::from_str(&record).ok()?;
        if incarnation.is_running() {
            return Some(incarnation.pid);
        }
        self.reap();
        None
    }

    /// Reaps the child if it has exited. Works without the pid file.
    pub(super) fn reap(&self) {
        let mut child = self.child.lock();
        let ended = |child: &mut Child| child.try_wait().is_ok_and(|status| status.is_some());
        if child.as_mut().is_some_and(ended) {
            *child = None;
        }
    }

    /// Kills the process with SIGKILL and waits for it to exit. Does nothing if it is not running.
    pub(super) fn kill(&self) -> Result<()> {
        self.end(Signal::SIGKILL, Duration::from_secs(10))
    }

    /// Sends SIGTERM and waits for the process to exit. Fails at the deadline.
    pub(super) fn stop(&self, deadline: Duration) -> Result<()> {
        self.end(Signal::SIGTERM, deadline)
    }

    /// Sends a signal to the running process.
    pub(super) fn signal(&self, signal: Signal) -> Result<()> {
        let pid = self
            .pid()
            .with_context(|| format!("{} is not running", self.name))?;
        send(pid, signal)
    }

    /// Returns the last `count` log lines for error messages, without the access log, which would
    /// crowd out the rest.
    pub(super) fn log_tail(&self, count: usize) -> String {
        let text = fs::read(self.log()).unwrap_or_default();
        let text = String::from_utf8_lossy(&text);
        let is_request = |line: &&str| line.contains(r#""message":"request""#);
        let lines: Vec<&str> = text.lines().filter(|line| !is_request(line)).collect();
        lines[lines.len().saturating_sub(count)..].join("\n")
    }

    fn end(&self, signal: Signal, deadline: Duration) -> Result<()> {
        let Some(pid) = self.pid() else { return Ok(()) };
        send(pid, signal)?;
        poll_until(deadline, &format!("{} ({pid}) ends", self.name), || {
            self.pid().is_none()
        })
    }

    fn pid_file(&self) -> PathBuf {
        self.directory.join(self.name).with_extension("pid")
    }
}

/// A process, identified by its pid and start time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Incarnation {
    pid: i32,
    /// The start time in clock ticks since boot.
    started: u64,
}

impl Incarnation {
    /// Identifies the process that currently has `pid`.
    pub(super) fn of(pid: i32) -> Option<Self> {
        let started = stat(pid)?.get(19)?.parse().ok()?;
        Some(Self { pid, started })
    }

    /// Returns the process ID.
    pub(super) fn pid(self) -> i32 {
        self.pid
    }

    /// Returns false once the process has released all its files, locks and sockets.
    ///
    /// An exiting process frees its memory before its files, and its main thread can be a zombie
    /// while others are still exiting. Only a zombie without other threads has finished.
    pub(super) fn is_running(self) -> bool {
        if Self::of(self.pid) != Some(self) {
            return false;
        }
        let zombie = stat(self.pid).is_none_or(|fields| fields[0] == "Z" || fields[0] == "X");
        !zombie || thread_count(self.pid) > 1
    }
}

/// Returns the fields of `/proc/<pid>/stat` from the third (the state) on. The second is the name,
/// which can contain spaces.
pub(super) fn stat(pid: i32) -> Option<Vec<String>> {
    let text = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    let (_, after_name) = text.rsplit_once(')')?;
    Some(after_name.split_whitespace().map(str::to_owned).collect())
}

/// Returns a memory figure of a process in bytes: `VmRSS` for the current size, or `VmHWM` for the
/// peak.
///
/// # Errors
///
/// Fails if the process has exited.
pub fn memory_of(pid: i32, field: &str) -> Result<u64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status"))?;
    let line = status.lines().find_map(|line| line.strip_prefix(field));
    let kib = line.and_then(|line| line.split_whitespace().nth(1));
    let kib = kib.with_context(|| format!("process {pid} has no {field}"))?;
    Ok(kib.parse::<u64>()? * 1024)
}

fn thread_count(pid: i32) -> usize {
    fs::read_dir(format!("/proc/{pid}/task"))
        .map(Iterator::count)
        .unwrap_or(0)
}

/// Sends a signal. Succeeds if the process has already exited.
pub(super) fn send(pid: i32, signal: Signal) -> Result<()> {
    match kill(Pid::from_raw(pid), signal) {
        Ok(()) | Err(Errno::ESRCH) => Ok(()),
        Err(error) => Err(error).with_context(|| format!("cannot send {signal} to {pid}")),
    }
}

/// Returns the test cluster that started a process. Returns `None` for zombies, which have no
/// environment.
pub(super) fn owner_of(pid: i32) -> Option<String> {
    let environment = fs::read(format!("/proc/{pid}/environ")).ok()?;
    let prefix = format!("{OWNER}=");
    environment
        .split(|byte| *byte == 0)
        .find_map(|entry| entry.strip_prefix(prefix.as_bytes()))
        .map(|value| String::from_utf8_lossy(value).into_owned())
}

/// Returns all process IDs of the machine.
pub(super) fn all_pids() -> Vec<i32> {
    let Ok(entries) = fs::read_dir("/proc") else {
        return Vec::new();
    };
    entries
        .filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok())
        .collect()
}

/// Returns `PATH` with the `sbin` folders, which a normal user's shell omits.
pub(super) fn path_with_sbin() -> String {
    let path = std::env::var("PATH").unwrap_or_default();
    format!("{path}:/usr/local/sbin:/usr/sbin:/sbin:/usr/bin:/bin")
}
