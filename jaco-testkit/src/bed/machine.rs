//! A host that boots its own Debian with systemd and Docker, for testing real package
//! installations. It replaces the engine of one host of a test cluster.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_core::hash::sha256_hex;

use super::host::Host;
use super::install;
use super::layout::CACHE;
use super::namespace::{Namespace, stderr_of};
use super::poll::poll_until;
use super::process::Process;

/// The script that builds the root file system of all machines.
const ROOT: &str = include_str!("../../../packaging/debian-root.sh");

const BOOT_TIMEOUT: Duration = Duration::from_secs(60);

/// Does the set-up that udev and an unrestricted kernel would do, then starts the engine.
const PREPARE: &str = "
    chmod 666 /dev/net/tun
    for group in /sys/fs/cgroup /sys/fs/cgroup/*/; do
        mount -o remount,bind,rw $group
    done
    mkdir -p /etc/docker
    echo '{\"insecure-registries\": [\"'$0'\"]}' > /etc/docker/daemon.json
    systemctl reset-failed docker
    systemctl restart docker";

/// A release of Debian.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Debian {
    /// Debian 12, the default of test machines.
    Bookworm,
    /// Debian 13, in which the docker command is a separate package.
    Trixie,
}

impl Debian {
    /// Returns the release's code name.
    fn name(self) -> &'static str {
        match self {
            Self::Bookworm => "bookworm",
            Self::Trixie => "trixie",
        }
    }
}

/// A booted machine, which is stopped with its test cluster.
#[derive(Debug)]
pub struct Machine {
    process: Process,
    address: String,
}

impl Machine {
    /// Boots Debian 12 at the address of `host`, and stops that host's own engine.
    pub fn boot(host: &Host, registry: &str) -> Result<Self> {
        Self::boot_release(host, registry, Debian::Bookworm)
    }

    /// Boots the given Debian release, like [`Self::boot`].
    pub fn boot_release(host: &Host, registry: &str, release: Debian) -> Result<Self> {
        Self::start(host, registry, release, None)
    }

    /// Boots like [`Self::boot`], with a folder of this machine at `/var/backups/jaco`.
    pub fn boot_with_store(host: &Host, registry: &str, store: &Path) -> Result<Self> {
        Self::start(host, registry, Debian::Bookworm, Some(store))
    }

    fn start(host: &Host, registry: &str, release: Debian, store: Option<&Path>) -> Result<Self> {
        host.stop_engine()?;
        let root = root(release)?;
        let bed = host.bed();
        let directory = host.directory();
        let docker = directory.join("machine-docker");
        fs::create_dir_all(&docker)?;
        let mut command = Command::new("systemd-nspawn");
        command
            .args(["--quiet", "--register=no", "--keep-unit", "--boot"])
            .args(["--volatile=overlay", "--capability=all", "--console=pipe"])
            .arg("--system-call-filter=@keyring bpf")
            .arg(format!("--directory={}", root.display()))
            .arg(format!("--hostname={}", host.name()))
            .arg(format!("--bind={}:/var/lib/docker", docker.display()))
            .args(store.map(|path| format!("--bind={}:/var/backups/jaco", path.display())))
            .arg(format!(
                "--network-namespace-path={}",
                host.namespace().path().display()
            ))
            .env("SYSTEMD_NSPAWN_API_VFS_WRITABLE", "yes");
        let process = Process::new(bed, "machine", directory);
        // Use the machine's own mounts, not those of the host's namespace.
        process.start(&Namespace::named(host.namespace().name()), command)?;
        let machine = Self {
            process,
            address: host.address().to_string(),
        };
        let is_up = || {
            let state = machine.run("systemctl is-system-running");
            state.is_ok_and(|state| ["running", "degraded"].contains(&text(&state).trim()))
        };
        poll_until(BOOT_TIMEOUT, "the machine boots", is_up)
            .with_context(|| machine.process.log_tail(15))?;
        let mut prepare = machine.enter()?;
        machine.checked(prepare.args(["sh", "-c", PREPARE, registry]))?;
        Ok(machine)
    }

    /// Returns the machine's address in the test cluster.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Copies a file into the machine.
    pub fn put(&self, file: &Path, place: &str) -> Result<()> {
        let mut cat = self.enter()?;
        cat.args(["sh", "-c", "cat > \"$0\"", place]);
        cat.stdin(fs::File::open(file)?);
        self.checked(&mut cat).map(drop)
    }

    /// Runs a shell command as root, without checking its status.
    pub fn run(&self, line: &str) -> Result<Output> {
        Ok(self.enter()?.args(["sh", "-c", line]).output()?)
    }

    /// Runs a shell command as root, fails on a non-zero status, and returns the output.
    pub fn shell(&self, line: &str) -> Result<String> {
        self.checked(self.enter()?.args(["sh", "-c", line]))
    }

    fn checked(&self, command: &mut Command) -> Result<String> {
        let output = command.output()?;
        let printed = text(&output);
        ensure!(output.status.success(), "{printed}{}", stderr_of(&output));
        Ok(printed)
    }

    /// Returns a command that enters the machine; the caller appends the program.
    fn enter(&self) -> Result<Command> {
        let nspawn = self.process.pid().context("the machine has stopped")?;
        let children = fs::read_to_string(format!("/proc/{nspawn}/task/{nspawn}/children"))?;
        let init = children.split_whitespace().next();
        let init = init.context("the machine has no init yet")?;
        let mut command = Command::new("nsenter");
        command
            .args(["--target", init, "--all", "env", "--ignore-environment"])
            .args([
                "PATH=/usr/sbin:/usr/bin:/sbin:/bin",
                "HOME=/root",
                "LANG=C.UTF-8",
            ]);
        Ok(command)
    }
}

fn text(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Returns the root file system of a release, which is built once per version of the script.
fn root(release: Debian) -> Result<PathBuf> {
    install("machine")?;
    let version = &sha256_hex(ROOT.as_bytes())[..16];
    let root = Path::new(CACHE).join(format!("{}-{version}", release.name()));
    fs::create_dir_all(CACHE)?;
    let mut make = Command::new("sh");
    let made = make
        .args(["-c", ROOT, "debian-root.sh"])
        .arg(&root)
        .arg(release.name())
        .output()?;
    ensure!(
        made.status.success(),
        "cannot build {}: {}{}",
        root.display(),
        text(&made),
        stderr_of(&made)
    );
    Ok(root)
}
