//! Test clusters: several real hosts on one machine.
//!
//! Each host is a network namespace with its own Docker Engine and `jacod`. A bridge in another
//! namespace connects them, and a real image registry listens there. A test cluster needs Linux and
//! root, and installs the Debian packages that it depends on.
//!
//! ```no_run
//! use jaco_testkit::bed::Bed;
//!
//! # fn main() -> anyhow::Result<()> {
//! let bed = Bed::builder().name("doc").hosts(3).build()?;
//! bed.form_cluster()?;
//! bed.partition(&[1], &[2, 3])?;
//! let status = bed.host(2).jaco_json(&["cluster", "status"])?;
//! # Ok(())
//! # }
//! ```
//!
//! Every resource carries the cluster's name. Dropping the [`Bed`] removes them all, and after a
//! crash the next cluster does. A cluster has the machine to itself unless all running clusters are
//! [`shared`](BedBuilder::shared). A failing test prints the end of the daemons' logs; with
//! `JACO_BED_KEEP=1`, it also leaves its cluster running for `jaco-lab`.

mod acme;
mod capture;
mod cgroup;
mod cleanup;
mod clock;
mod cluster;
mod daemon;
mod engine;
mod faults;
mod host;
pub mod http;
pub mod images;
mod layout;
mod locks;
mod machine;
mod manager;
mod namespace;
mod poll;
mod process;
mod registry;
mod slow_links;
mod state;
mod virtual_machine;
mod volume_disk;
mod watch;

use std::env;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;

use anyhow::{Context, Result, bail, ensure};
use parking_lot::Mutex;

pub use acme::Acme;
pub use capture::{Capture, Packet};
pub use cleanup::{Remains, destroy};
pub use cluster::{cluster_status, join};
pub use daemon::{Daemon, truncate_tail};
pub use engine::Engine;
pub use host::Host;
pub use layout::{BEDS, Layout};
pub use machine::{Debian, Machine};
pub use namespace::{Namespace, checked};
pub use poll::{SOON, poll_ok, poll_until};
pub use process::memory_of;
pub use registry::{Registry, USER};
pub use state::State;
pub use virtual_machine::VirtualMachine;
pub use volume_disk::VolumeDisk;
pub use watch::StatusWatch;

use faults::Blocked;
use locks::Locks;
use namespace::{ip, stderr_of};

/// The installation script, embedded so that it works from any directory.
const INSTALL: &str = include_str!("../../../packaging/install-deps.sh");

/// The environment variable that keeps the cluster of a failed test running.
const KEEP_FAILED: &str = "JACO_BED_KEEP";
/// The environment variable that selects a Docker Engine version, such as `28`.
const ENGINE: &str = "JACO_ENGINE";
/// The number of log lines per daemon that a failed test prints.
const LOG_LINES: usize = 60;

/// A test cluster: several hosts connected by a switch. It is removed on drop unless it is kept.
#[derive(Debug)]
pub struct Bed {
    state: State,
    hosts: Vec<Host>,
    registry: Registry,
    acme: Acme,
    blocked: Mutex<Blocked>,
    /// The cluster's locks, or `None` if it was attached to rather than built.
    lock: Option<Locks>,
}

/// The settings of a test cluster; see [`Bed::builder`].
#[derive(Clone, Debug)]
pub struct BedBuilder {
    name: String,
    hosts: usize,
    subnet: [u8; 3],
    engine: Option<String>,
    engine_flags: Vec<String>,
    environment: Vec<(String, String)>,
    binaries: Option<PathBuf>,
    is_shared: bool,
}

impl Bed {
    /// Returns a builder. The default is three hosts in 10.99.0.0/24, named `bed`.
    pub fn builder() -> BedBuilder {
        BedBuilder {
            name: "bed".to_owned(),
            hosts: 3,
            subnet: [10, 99, 0],
            engine: env::var(ENGINE).ok().filter(|version| !version.is_empty()),
            engine_flags: Vec::new(),
            environment: Vec::new(),
            binaries: None,
            is_shared: false,
        }
    }

    /// Attaches to a kept test cluster, which keeps running after the drop.
    pub fn attach(name: &str) -> Result<Self> {
        let state = State::load(name)?;
        ensure!(
            state.kept,
            "test cluster {name:?} is in use by another process"
        );
        Ok(Self::describe(state, None))
    }

    /// Removes all resources of the test cluster `name`, even after a crash.
    pub fn destroy(name: &str) -> Result<()> {
        destroy(name)
    }

    /// Leaves the cluster running after this process exits; [`Bed::destroy`] removes it.
    pub fn keep(mut self) -> Result<()> {
        self.state.kept = true;
        self.state.save()
    }

    /// Returns the name of the test cluster.
    pub fn name(&self) -> &str {
        &self.state.layout.name
    }

    /// Returns all hosts in order.
    pub fn hosts(&self) -> &[Host] {
        &self.hosts
    }

    /// Returns host `index`, starting at 1 as in `node-<index>`. Panics if it does not exist.
    pub fn host(&self, index: usize) -> &Host {
        assert!(
            (1..=self.hosts.len()).contains(&index),
            "the test cluster has no host {index}"
        );
        &self.hosts[index - 1]
    }

    /// Returns the image registry.
    pub fn registry(&self) -> &Registry {
        &self.registry
    }

    /// Returns the certificate authority, which must be started before use.
    pub fn acme(&self) -> &Acme {
        &self.acme
    }

    /// Returns the full reference of a test image: `web:1` → `10.99.0.254:5000/web:1`.
    pub fn image(&self, name: &str) -> String {
        format!("{}/{name}", self.registry.address())
    }

    /// Returns the namespace of the switch and the registry.
    pub fn switch(&self) -> Namespace {
        Namespace::named(self.state.layout.switch_namespace())
    }

    /// Blocks traffic between `left` and `right` in both directions, in addition to earlier
    /// partitions. Both sides still reach the registry.
    pub fn partition(&self, left: &[usize], right: &[usize]) -> Result<()> {
        self.block_pairs(left, right, true)
    }

    /// Blocks traffic from `from` to `to`, but not in the other direction.
    pub fn block(&self, from: &[usize], to: &[usize]) -> Result<()> {
        self.block_pairs(from, to, false)
    }

    /// Removes all partitions and blocks.
    pub fn heal(&self) -> Result<()> {
        let mut blocked = self.blocked.lock();
        blocked.clear();
        blocked.enforce(&self.switch())
    }

    fn block_pairs(&self, left: &[usize], right: &[usize], both_ways: bool) -> Result<()> {
        let mut blocked = self.blocked.lock();
        for from in left {
            for to in right.iter().filter(|to| *to != from) {
                let (from, to) = (self.host(*from).port(), self.host(*to).port());
                blocked.add(from.clone(), to.clone());
                if both_ways {
                    blocked.add(to, from);
                }
            }
        }
        blocked.enforce(&self.switch())
    }

    fn describe(state: State, lock: Option<Locks>) -> Self {
        let layout = &state.layout;
        let hosts = (1..=layout.hosts)
            .map(|index| Host::new(&state, index))
            .collect();
        let registry = Registry::new(layout);
        let acme = Acme::new(layout);
        Self {
            state,
            hosts,
            registry,
            acme,
            blocked: Mutex::default(),
            lock,
        }
    }

    /// Prints the end of the daemons' logs, and keeps the cluster if `JACO_BED_KEEP` is set. A
    /// panicking test calls this automatically.
    pub fn fail(&mut self) {
        self.show_logs();
        if env::var_os(KEEP_FAILED).is_some() {
            self.state.kept = true;
            let kept = self.state.save().is_ok();
            eprintln!("kept: {kept}; see `jaco-lab status --name {}`", self.name());
        }
    }

    /// Prints the last log lines of the daemons and the engines.
    fn show_logs(&self) {
        let hosts = self.hosts.iter();
        for host in hosts.filter(|host| host.daemon().log().exists()) {
            let name = host.name();
            eprintln!("--- jacod on {name}\n{}", host.daemon().log_tail(LOG_LINES));
            eprintln!(
                "--- dockerd on {name}\n{}",
                host.engine().log_tail(LOG_LINES)
            );
        }
    }

    fn start(&self) -> Result<()> {
        let layout = &self.state.layout;
        fs::create_dir_all(layout.directory())?;
        self.state.save()?;
        let switch = self.switch();
        let (name, address) = (switch.name(), layout.switch_address());
        switch.create()?;
        ip(&[
            format!("-n {name} link add switch type bridge"),
            format!("-n {name} addr add {address}/24 dev switch"),
            format!("-n {name} link set switch up"),
        ])?;
        for host in &self.hosts {
            host.create()?;
        }
        // The first test cluster builds the images; the others wait for it.
        let preparation = locks::preparation()?;
        let filled = self.registry.fill_from_cache()?;
        let preparation = (!filled).then_some(preparation);
        thread::scope(|scope| {
            let registry = scope.spawn(|| self.registry.start());
            let engines: Vec<_> = self
                .hosts
                .iter()
                .map(|host| scope.spawn(|| host.start_engine()))
                .collect();
            engines
                .into_iter()
                .chain([registry])
                .try_for_each(|starting| starting.join().expect("starting does not panic"))
        })?;
        if !filled {
            let engine = self.hosts[0].engine();
            images::build(engine, self.registry.address(), &self.registry.storage())?;
        }
        drop(preparation);
        Ok(())
    }
}

impl Drop for Bed {
    fn drop(&mut self) {
        if self.lock.is_none() || self.state.kept {
            return;
        }
        if thread::panicking() {
            self.fail();
            if self.state.kept {
                return;
            }
        }
        if let Err(error) = destroy(self.name()) {
            eprintln!(
                "failed to remove test cluster {} completely: {error:#}",
                self.name()
            );
        }
        self.hosts.iter().for_each(Host::reap);
        self.registry.reap();
        self.acme.reap();
    }
}

impl BedBuilder {
    /// Sets the name (lower-case letters and digits). A kept cluster of that name is replaced.
    #[must_use]
    pub fn name(mut self, name: &str) -> Self {
        name.clone_into(&mut self.name);
        self
    }

    /// Sets the number of hosts.
    #[must_use]
    pub fn hosts(mut self, hosts: usize) -> Self {
        self.hosts = hosts;
        self
    }

    /// Sets the first three octets of the hosts' /24. Avoid JACO's pools (10.244, 10.245) and the
    /// engine's (172.17).
    #[must_use]
    pub fn subnet(mut self, subnet: [u8; 3]) -> Self {
        self.subnet = subnet;
        self
    }

    /// Selects a Docker Engine version, such as `28`, overriding `$JACO_ENGINE`. Falls back to the
    /// installed engine if that version is not available.
    #[must_use]
    pub fn engine(mut self, version: &str) -> Self {
        self.engine = Some(version.to_owned());
        self
    }

    /// Adds an argument to every engine, such as `--live-restore`.
    #[must_use]
    pub fn engine_flag(mut self, flag: &str) -> Self {
        self.engine_flags.push(flag.to_owned());
        self
    }

    /// Starts every `jacod` with this environment variable.
    #[must_use]
    pub fn environment(mut self, name: &str, value: &str) -> Self {
        self.environment.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Uses the `jaco` and `jacod` in this folder.
    #[must_use]
    pub fn binaries(mut self, folder: &Path) -> Self {
        self.binaries = Some(folder.to_owned());
        self
    }

    /// Allows other shared test clusters at the same time. Not suitable for measurements.
    #[must_use]
    pub fn shared(mut self) -> Self {
        self.is_shared = true;
        self
    }

    /// Locks the machine, installs missing packages, removes stale clusters, and starts the switch,
    /// the registry and the engines. Does not start `jacod`.
    pub fn build(self) -> Result<Bed> {
        let layout = Layout::new(&self.name, self.subnet, self.hosts)?;
        if !nix::unistd::geteuid().is_root() {
            bail!("a test cluster needs root to create network namespaces and run engines");
        }
        let locks = Locks::take(&layout.name, self.is_shared)?;
        let preparation = locks::preparation()?;
        install("bed")?;
        cgroup::ensure_mounted()?;
        cleanup::destroy_leftovers()?;
        drop(preparation);

        // This can download an engine, for which other clusters need not wait.
        let engine = self.engine.as_deref().and_then(engine_or_installed);
        destroy(&layout.name)?;
        let state = State {
            layout,
            engine,
            engine_flags: self.engine_flags,
            environment: self.environment,
            binaries: self.binaries,
            kept: false,
        };
        let bed = Bed::describe(state, Some(locks));
        bed.start()
            .with_context(|| format!("cannot start test cluster {}", bed.name()))?;
        Ok(bed)
    }
}

/// Returns the folder of an engine version, or prints a warning and returns `None` if it is not
/// available.
fn engine_or_installed(version: &str) -> Option<PathBuf> {
    let programs = engine::unpacked(version);
    let complain = |error: &_| {
        eprintln!("Docker Engine {version} is not available; using the installed one: {error:#}");
    };
    programs.inspect_err(complain).ok()
}

/// Installs a group of Debian packages from `packaging/install-deps.sh`.
pub fn install(group: &str) -> Result<()> {
    let output = Command::new("sh")
        .args(["-c", INSTALL, "install-deps.sh", group])
        .output()
        .context("cannot run sh")?;
    ensure!(
        output.status.success(),
        "cannot install packages: {}",
        stderr_of(&output)
    );
    Ok(())
}
