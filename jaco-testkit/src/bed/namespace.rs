//! Creates and links network namespaces, and runs code inside them.

use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::{panic, thread};

use anyhow::{Context, Result, bail, ensure};
use nix::sched::{CloneFlags, setns};

/// The folder in which `ip netns` keeps its handles.
pub(super) const NAMESPACES: &str = "/run/netns";

/// A named network namespace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Namespace {
    name: String,
}

impl Namespace {
    /// Refers to a namespace by name, without creating it.
    pub fn named(name: impl Into<String>) -> Self {
        Self { name: name.into() }
    }

    /// Creates the namespace and brings up its loopback interface.
    pub fn create(&self) -> Result<()> {
        ip(&[
            format!("netns add {}", self.name),
            format!("-n {} link set lo up", self.name),
        ])
    }

    /// Removes the name. The kernel frees the namespace when its last process exits.
    pub fn remove(&self) -> Result<()> {
        ip(&[format!("netns del {}", self.name)])
    }

    /// Returns the name under `/run/netns`.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the path of the handle under `/run/netns`.
    pub fn path(&self) -> PathBuf {
        Path::new(NAMESPACES).join(&self.name)
    }

    /// Returns the device and inode that `/proc/<pid>/ns/net` shows for processes in this
    /// namespace.
    pub fn identity(&self) -> Result<(u64, u64)> {
        identity(&self.path())
    }

    /// Runs `work` on a separate thread inside the namespace.
    ///
    /// Sockets that it opens and processes that it starts stay in the namespace afterwards.
    pub fn enter<T: Send>(&self, work: impl FnOnce() -> T + Send) -> Result<T> {
        let handle = File::open(self.path())
            .with_context(|| format!("cannot open namespace {}", self.name))?;
        thread::scope(|scope| {
            let inside = scope.spawn(move || -> Result<T> {
                setns(&handle, CloneFlags::CLONE_NEWNET)
                    .with_context(|| format!("cannot enter namespace {}", self.name))?;
                Ok(work())
            });
            inside
                .join()
                .unwrap_or_else(|payload| panic::resume_unwind(payload))
        })
    }

    /// Runs a command inside the namespace and collects its output, without checking its status.
    pub fn output(&self, command: &mut Command) -> Result<Output> {
        let program = command.get_program().to_owned();
        self.enter(|| command.output())?
            .with_context(|| format!("cannot run {program:?}"))
    }

    /// Runs an `nft` script inside the namespace.
    pub fn nft(&self, script: &str) -> Result<()> {
        let mut command = Command::new("nft");
        self.enter(|| feed(command.args(["-f", "-"]), script))?
    }

    /// Sets a `/proc/sys` value inside the namespace. The key uses slashes, not dots.
    pub fn sysctl(&self, key: &str, value: &str) -> Result<()> {
        let path = Path::new("/proc/sys").join(key);
        self.enter(|| fs::write(&path, value))?
            .with_context(|| format!("cannot set {key} in {}", self.name))
    }
}

/// Returns the device and inode of a namespace handle.
pub(super) fn identity(path: &Path) -> Result<(u64, u64)> {
    let metadata = fs::metadata(path)?;
    Ok((metadata.dev(), metadata.ino()))
}

/// Runs each line as one `ip` command and stops at the first that fails.
pub(super) fn ip(lines: &[String]) -> Result<()> {
    for line in lines {
        let output = Command::new("ip")
            .args(line.split_whitespace())
            .output()
            .context("cannot run ip (package iproute2)")?;
        ensure!(output.status.success(), "ip {line}: {}", stderr_of(&output));
    }
    Ok(())
}

/// Checks that a finished command has succeeded.
///
/// # Errors
///
/// Fails with its status and all of its output.
pub fn checked(output: &Output) -> Result<()> {
    let stdout = String::from_utf8_lossy(&output.stdout);

    ensure!(
        output.status.success(),
        "{}: {stdout}{}",
        output.status,
        stderr_of(output)
    );
    Ok(())
}

/// Returns the trimmed stderr of a finished command.
pub(super) fn stderr_of(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).trim().to_owned()
}

/// Runs a command with `input` on its standard input; a non-zero exit is an error.
pub(super) fn feed(command: &mut Command, input: &str) -> Result<()> {
    let program = command.get_program().to_owned();
    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .with_context(|| format!("cannot run {program:?}"))?;
    let mut stdin = child.stdin.take().expect("stdin was piped above");
    stdin.write_all(input.as_bytes())?;
    drop(stdin);
    let output = child.wait_with_output()?;
    if !output.status.success() {
        bail!("{program:?}: {}", stderr_of(&output));
    }
    Ok(())
}
