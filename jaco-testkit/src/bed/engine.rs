//! The Docker Engine of one host.

use std::fs;
use std::io::{ErrorKind, Read, Write};
use std::os::unix::fs::symlink;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use nix::sys::signal::Signal;

use super::namespace::{Namespace, stderr_of};
use super::poll::poll_until;
use super::process::{Incarnation, Process, owner_of, path_with_sbin, send};
use super::state::State;

const START_TIMEOUT: Duration = Duration::from_secs(60);
/// Longer than the 15 seconds that the engine waits for its containers to stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(40);

/// A `dockerd` with its own containerd, storage, bridge and firewall.
#[derive(Debug)]
pub struct Engine {
    bed: String,
    directory: PathBuf,
    namespace: Namespace,
    registry: String,
    /// The certificate of the private registry.
    certificate: PathBuf,
    cgroup: String,
    flags: Vec<String>,
    /// The folder of the engine's binaries, or `None` for the installed engine.
    programs: Option<PathBuf>,
    process: Process,
}

/// Returns the folder of another Docker Engine version, unpacking it if necessary.
pub(super) fn unpacked(version: &str) -> Result<PathBuf> {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../packaging/engine.sh");
    let output = Command::new(script).arg(version).output()?;
    ensure!(output.status.success(), "{}", stderr_of(&output));
    Ok(PathBuf::from(String::from_utf8(output.stdout)?.trim()))
}

impl Engine {
    /// Describes the engine of host `index`, whose files are in `directory`.
    pub(super) fn new(state: &State, index: usize, directory: &Path) -> Self {
        let layout = &state.layout;
        Self {
            bed: layout.name.clone(),
            directory: directory.to_owned(),
            namespace: Namespace::named(layout.host_namespace(index)),
            registry: layout.registry(),
            certificate: layout.registry_certificate(),
            cgroup: layout.host_namespace(index),
            flags: state.engine_flags.clone(),
            programs: state.engine.clone(),
            process: Process::new(&layout.name, "dockerd", directory),
        }
    }

    /// Returns the path of the API socket.
    pub fn socket(&self) -> PathBuf {
        self.directory.join("docker.sock")
    }

    /// Returns the settings folder of the `docker` command on this host.
    pub(super) fn client_settings(&self) -> PathBuf {
        self.directory.join("docker-config")
    }

    /// Links the plugins of an unpacked engine, so that `docker build` uses buildx as on a current
    /// host.
    fn link_plugins(&self) -> Result<()> {
        let plugins = self.client_settings().join("cli-plugins");
        if let Some(programs) = &self.programs
            && !plugins.exists()
        {
            fs::create_dir_all(&plugins)?;
            symlink(
                programs.join("docker-buildx"),
                plugins.join("docker-buildx"),
            )?;
        }
        Ok(())
    }

    /// Starts the engine and waits until its API responds.
    pub fn start(&self) -> Result<()> {
        ensure!(self.pid().is_none(), "the engine is already running");
        self.clear_after_crash(self.containerd())?;
        self.link_plugins()?;
        let mut command = Command::new("dockerd");
        command
            .env("PATH", self.path())
            .arg("--data-root")
            .arg(self.directory.join("docker"))
            .arg("--exec-root")
            .arg(self.directory.join("exec"))
            .arg("--pidfile")
            .arg(self.directory.join("docker.pid"))
            .arg("--host")
            .arg(format!("unix://{}", self.socket().display()))
            .args(["--cgroup-parent", &format!("/{}", self.cgroup)])
            .args(&self.flags);
        if self.certificate.exists() {
            command.env("SSL_CERT_FILE", &self.certificate)
        } else {
            command.args(["--insecure-registry", &self.registry])
        };
        self.process.start(&self.namespace, command)?;
        let mut alive = true;
        let ready = poll_until(START_TIMEOUT, "the engine answers", || {
            alive = self.process.pid().is_some();
            !alive || self.answers()
        });
        ready
            .and_then(|()| {
                ensure!(alive, "the engine exited immediately");
                Ok(())
            })
            .with_context(|| format!("{}:\n{}", self.cgroup, self.process.log_tail(15)))
    }

    /// Returns true if the API responds.
    pub fn answers(&self) -> bool {
        self.ping()
            .is_ok_and(|answer| answer.starts_with("HTTP/1.1 200"))
    }

    /// Returns the process ID if the engine is running.
    pub fn pid(&self) -> Option<i32> {
        self.process.pid()
    }

    /// Returns the last `count` lines of the log.
    pub fn log_tail(&self, count: usize) -> String {
        self.process.log_tail(count)
    }

    /// Reaps the exited process when the test cluster is removed.
    pub(super) fn reap(&self) {
        self.process.reap();
    }

    /// Stops the engine and its containers.
    pub fn stop(&self) -> Result<()> {
        self.process.stop(STOP_TIMEOUT)
    }

    /// Kills the engine with SIGKILL. Its containers keep running until it starts again.
    pub fn kill(&self) -> Result<()> {
        let containerd = self.containerd();
        self.process.kill()?;
        self.clear_after_crash(containerd)
    }

    /// Runs the docker command against this engine.
    pub fn docker(&self, arguments: &[&str]) -> Result<Output> {
        let packaged = Path::new("/usr/bin/docker");
        let mut command = Command::new(if packaged.exists() && self.programs.is_none() {
            packaged
        } else {
            Path::new("docker")
        });
        command
            .env("DOCKER_HOST", format!("unix://{}", self.socket().display()))
            .env("DOCKER_CONFIG", self.client_settings())
            .env("PATH", self.path())
            .args(arguments);
        self.namespace.output(&mut command)
    }

    /// Runs [`Self::docker`], fails on a non-zero status, and returns the trimmed output.
    pub fn docker_text(&self, arguments: &[&str]) -> Result<String> {
        let output = self.docker(arguments)?;
        ensure!(
            output.status.success(),
            "docker {arguments:?}: {}",
            stderr_of(&output)
        );
        Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
    }

    /// Returns a `PATH` that contains the engine's binaries.
    pub(super) fn path(&self) -> String {
        let programs = self.programs.iter().map(|folder| folder.display());
        let programs: String = programs.map(|folder| format!("{folder}:")).collect();
        programs + &path_with_sbin()
    }

    /// Returns this engine's containerd if it is running.
    fn containerd(&self) -> Option<Incarnation> {
        let text = fs::read_to_string(self.containerd_pid_file()).ok()?;
        let pid = text.trim().parse().ok()?;
        let ours = owner_of(pid).as_deref() == Some(self.bed.as_str());
        ours.then(|| Incarnation::of(pid)).flatten()
    }

    /// Kills the containerd that a crashed engine left behind, and removes both pid files.
    ///
    /// The next engine trusts these files as long as the pid exists, even as a zombie or a reused
    /// pid, and would wait forever for that containerd.
    fn clear_after_crash(&self, containerd: Option<Incarnation>) -> Result<()> {
        if let Some(left) = containerd {
            send(left.pid(), Signal::SIGKILL)?;
            poll_until(STOP_TIMEOUT, "containerd ends", || !left.is_running())?;
        }
        for file in [
            self.containerd_pid_file(),
            self.directory.join("docker.pid"),
        ] {
            match fs::remove_file(&file) {
                Err(error) if error.kind() != ErrorKind::NotFound => {
                    return Err(error).context("cannot remove a pid file");
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn containerd_pid_file(&self) -> PathBuf {
        self.directory.join("exec/containerd/containerd.pid")
    }

    fn ping(&self) -> Result<String> {
        let mut stream = UnixStream::connect(self.socket())?;
        stream.set_read_timeout(Some(Duration::from_secs(2)))?;
        stream.write_all(b"GET /_ping HTTP/1.1\r\nHost: engine\r\nConnection: close\r\n\r\n")?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer)?;
        Ok(answer)
    }
}
