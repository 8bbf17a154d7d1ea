//! The configuration and the process of one host's `jacod`.

use std::env;
use std::fs::{self, File};
use std::io::Write;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use nix::mount::{MsFlags, mount};
use parking_lot::Mutex;
use serde_json::{Map, Value, json};

use super::acme::Acme;
use super::cgroup;
use super::clock::Clock;
use super::manager::Manager;
use super::namespace::Namespace;
use super::poll::poll_until;
use super::process::Process;
use super::state::State;

/// The folder below a host's directory where a tmpfs is mounted.
pub(super) const MEMORY: &str = "memory";
const START_TIMEOUT: Duration = Duration::from_secs(30);
/// The equivalent of the unit's `CPUWeight`.
const NICENESS: i32 = -10;
const STOP_TIMEOUT: Duration = Duration::from_secs(30);
/// The environment variable with the folder of `jaco` and `jacod`.
const BINARIES: &str = "JACO_BIN_DIR";

/// A `jacod` with all its files below the host's directory.
#[derive(Debug)]
pub struct Daemon {
    directory: PathBuf,
    namespace: Namespace,
    binaries: Option<PathBuf>,
    environment: Vec<(String, String)>,
    config: Map<String, Value>,
    process: Process,
    manager: OnceLock<Manager>,
    enclosed: AtomicBool,
    clock: OnceLock<Clock>,
    /// A replacement for the cluster's `jacod` binary.
    program: Mutex<Option<PathBuf>>,
}

impl Daemon {
    /// The names of the daemon's supervised loops.
    pub const LOOPS: &[&str] = &[
        "alone",
        "audit",
        "blobs",
        "cert_demand",
        "certs",
        "clock",
        "dns",
        "dns_records",
        "domain_lookups",
        "engine_events",
        "firewall",
        "floating",
        "floating_assign",
        "heartbeat",
        "image_copies",
        "image_updates",
        "images",
        "ingress",
        "keys",
        "leases",
        "logs",
        "lone_notices",
        "membership",
        "mesh",
        "network",
        "notify",
        "page_checks",
        "port_forwards",
        "previews",
        "published",
        "rate_limits",
        "responses",
        "runtime",
        "saved_states",
        "scheduler",
        "sources",
        "usage",
        "usage_history",
        "volume_copies",
        "volumes",
    ];

    /// Describes the daemon of host `index`, whose files are in `directory`.
    pub(super) fn new(state: &State, index: usize, directory: &Path, docker_socket: &Path) -> Self {
        // Builds on this host find the plugins of its engine there.
        let docker_config = directory.join("docker-config").display().to_string();
        let mut environment = state.environment.clone();
        environment.push(("DOCKER_CONFIG".to_owned(), docker_config));

        let layout = &state.layout;
        let config = json!({
            "data_dir": directory.join("data"),
            "hostname": format!("node-{index}"),
            "unix_socket": directory.join("jaco.sock"),
            "runtime_dir": directory.join(MEMORY),
            "http_addr": "0.0.0.0:80",
            "docker_host": format!("unix://{}", docker_socket.display()),
            // By default, a daemon would order certificates from Let's Encrypt.
            "acme_ca": Acme::new(layout).directory_url(),
        });
        let Value::Object(config) = config else {
            unreachable!("built as an object above")
        };
        Self {
            directory: directory.to_owned(),
            namespace: Namespace::named(layout.host_namespace(index)),
            binaries: state.binaries.clone(),
            environment,
            config,
            process: Process::new(&layout.name, "jacod", directory),
            manager: OnceLock::new(),
            enclosed: AtomicBool::new(false),
            clock: OnceLock::new(),
            program: Mutex::default(),
        }
    }

    /// Returns the path of the configuration file.
    pub fn config_file(&self) -> PathBuf {
        self.directory.join("jacod.yaml")
    }

    /// Returns the path of the API socket.
    pub fn socket(&self) -> PathBuf {
        self.directory.join("jaco.sock")
    }

    /// Returns the data directory, which has the log in `raft/`.
    pub fn data(&self) -> PathBuf {
        self.directory.join("data")
    }

    /// Mounts a file system of `bytes` as the data directory. Call this before the first start.
    pub fn limit_disk(&self, bytes: usize) -> Result<()> {
        fs::create_dir_all(self.data())?;
        let (kind, options) = (Some("tmpfs"), format!("size={bytes},mode=0700"));
        let flags = MsFlags::empty();
        mount(kind, &self.data(), kind, flags, Some(options.as_str()))
            .with_context(|| format!("cannot mount {}", self.data().display()))
    }

    /// Fills the disk of the data directory with a file, and returns the path of that file.
    pub fn fill_disk(&self) -> Result<PathBuf> {
        let path = self.data().join("filler");
        let mut file = File::create(&path)?;
        while file.write_all(&[0; 4096]).is_ok() {}
        Ok(path)
    }

    /// Returns the path of the state key, which is outside the data directory.
    pub fn state_key(&self) -> PathBuf {
        self.directory.join("state.key")
    }

    /// Returns the path of the log, which spans all starts.
    pub fn log(&self) -> PathBuf {
        self.process.log()
    }

    /// Finds `jaco` or `jacod` in the cluster's configured folder, in `$JACO_BIN_DIR`, or in
    /// cargo's output, in that order.
    pub fn binary(&self, name: &str) -> Result<PathBuf> {
        binary(name, self.binaries.as_deref())
    }

    /// Writes the configuration. `extra` overrides the cluster's values, and `null` removes a key
    /// so that the daemon's default applies.
    pub fn write_config(&self, extra: &[(&str, Value)]) -> Result<()> {
        let mut config = self.config.clone();
        for (key, value) in extra {
            config.insert((*key).to_owned(), value.clone());
        }
        config.retain(|_, value| !value.is_null());
        // JSON is valid YAML.
        fs::write(
            self.config_file(),
            serde_json::to_vec_pretty(&Value::Object(config))?,
        )?;
        Ok(())
    }

    /// Starts `jacod` and waits until it accepts connections on its unix socket.
    pub fn start(&self) -> Result<()> {
        if !self.config_file().exists() {
            self.write_config(&[])?;
        }
        let replaced = self.program.lock().clone();
        let mut command = Command::new(match replaced {
            Some(program) => program,
            None => self.binary("jacod")?,
        });
        command
            .arg("--config")
            .arg(self.config_file())
            .env("JACO_STATE_KEY", self.state_key())
            .env("RUST_BACKTRACE", "1")
            .envs(self.environment.iter().cloned());
        if let Some(clock) = self.clock.get() {
            clock.apply_to(&mut command);
        }
        if let Some(manager) = self.manager.get() {
            command = manager.hand_over(&command)?;
        }
        let enclosed = self.enclosed.load(Ordering::Relaxed);
        self.process.start_after(&self.namespace, command, || {
            rustix::process::setpriority_process(None, NICENESS)?;
            if enclosed {
                cgroup::bind_as_root(self.namespace.name())?;
            }
            Ok(())
        })?;
        let mut alive = true;
        let ready = poll_until(START_TIMEOUT, "jacod accepts connections", || {
            alive = self.process.pid().is_some();
            !alive || UnixStream::connect(self.socket()).is_ok()
        });
        ready
            .and_then(|()| {
                ensure!(alive, "jacod exited immediately");
                Ok(())
            })
            .with_context(|| format!("{}:\n{}", self.namespace.name(), self.process.log_tail(15)))
    }

    /// Keeps the daemon's sockets open between starts, as systemd does. Applies from the next start
    /// until this process exits.
    pub fn manage(&self) -> Result<()> {
        if self.manager.get().is_none() {
            let _ = self.manager.set(Manager::start(&self.directory)?);
        }
        Ok(())
    }

    /// Restricts the daemon's view to the control group of its host's containers, so that their
    /// usage counts as the host's. Applies from the next start.
    pub fn enclose(&self) {
        self.enclosed.store(true, Ordering::Relaxed);
    }

    /// Enables a separate clock for [`Self::set_clock`], from the next start on.
    pub fn own_clock(&self) -> Result<()> {
        if self.clock.get().is_none() {
            let _ = self.clock.set(Clock::new(&self.directory)?);
        }
        Ok(())
    }

    /// Sets the daemon's clock ahead of the real time, or behind it for a negative value.
    pub fn set_clock(&self, seconds_ahead: i64) -> Result<()> {
        let clock = self
            .clock
            .get()
            .context("the daemon uses the machine's clock")?;
        clock.set(seconds_ahead)
    }

    /// Runs another binary from the next start on. `None` restores the cluster's `jacod`.
    pub fn replace_program(&self, program: Option<&Path>) {
        *self.program.lock() = program.map(Path::to_owned);
    }

    /// Counts the sockets that the service manager keeps under a name.
    pub fn kept_sockets(&self, name: &str) -> usize {
        self.manager.get().map_or(0, |manager| manager.count(name))
    }

    /// Returns the process ID if the daemon is running.
    pub fn pid(&self) -> Option<i32> {
        self.process.pid()
    }

    /// Reaps the exited process when the test cluster is removed.
    pub(super) fn reap(&self) {
        self.process.reap();
    }

    /// Sends SIGTERM and waits for the daemon to exit.
    pub fn stop(&self) -> Result<()> {
        self.process.stop(STOP_TIMEOUT)
    }

    /// Simulates a crash with SIGKILL.
    pub fn kill(&self) -> Result<()> {
        self.process.kill()
    }

    /// Returns the last `count` lines of the log.
    pub fn log_tail(&self, count: usize) -> String {
        self.process.log_tail(count)
    }

    /// Injects a `panic` or a `hang` into the next pass of a loop. Requires a debug build of
    /// `jacod`.
    pub fn inject_fault(&self, name: &str, fault: &str) -> Result<()> {
        let request = self.data().join("inject-fault");
        fs::write(&request, format!("{name} {fault}"))?;
        poll_until(START_TIMEOUT, "jacod reads the fault", || !request.exists())
    }

    /// Freezes the daemon with SIGSTOP. Its connections stay open, but it does not respond.
    pub fn pause(&self) -> Result<()> {
        self.process.signal(nix::sys::signal::Signal::SIGSTOP)
    }

    /// Resumes a frozen daemon.
    pub fn resume(&self) -> Result<()> {
        self.process.signal(nix::sys::signal::Signal::SIGCONT)
    }
}

/// Cuts `bytes` off the end of a file, as a power loss does to unsynced writes.
pub fn truncate_tail(path: &Path, bytes: u64) -> Result<()> {
    let file = File::options()
        .write(true)
        .open(path)
        .with_context(|| format!("cannot open {}", path.display()))?;
    let length = file.metadata()?.len();
    file.set_len(length.saturating_sub(bytes))?;
    Ok(())
}

fn binary(name: &str, given: Option<&Path>) -> Result<PathBuf> {
    let given = given
        .map(Path::to_owned)
        .or_else(|| env::var_os(BINARIES).map(PathBuf::from));
    let tried: Vec<PathBuf> = match given {
        Some(folder) => vec![folder],
        None => build_folders()?,
    };
    let found = tried
        .iter()
        .map(|folder| folder.join(name))
        .find(|path| path.is_file());
    found.with_context(|| {
        format!("no {name} in {tried:?}; run `cargo build -p jaco-bin` or set {BINARIES}")
    })
}

/// Returns the folders to search: this program's, its parent (tests run from `deps/`), and the
/// workspace's target folder.
fn build_folders() -> Result<Vec<PathBuf>> {
    let program = env::current_exe().context("cannot determine the path of this program")?;
    let mut folders: Vec<PathBuf> = program
        .ancestors()
        .skip(1)
        .take(2)
        .map(Path::to_owned)
        .collect();
    let workspace = Path::new(env!("CARGO_MANIFEST_DIR"))
        .parent()
        .unwrap_or(Path::new("/"));
    folders.extend(["debug", "release"].map(|profile| workspace.join("target").join(profile)));
    Ok(folders)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn truncating_more_than_the_file_empties_it() {
        let path = env::temp_dir().join(format!("jaco-truncate-{}", std::process::id()));
        fs::write(&path, b"0123456789").unwrap();
        truncate_tail(&path, 4).unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"012345");
        truncate_tail(&path, 100).unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"");
        fs::remove_file(&path).unwrap();
    }
}
