//! One host of a test cluster.

use std::collections::BTreeSet;
use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use anyhow::{Context, Result, ensure};
use nix::mount::{MsFlags, mount};
use serde_json::Value;

use super::daemon::{Daemon, MEMORY};
use super::engine::Engine;
use super::http::{self, Request, Response};
use super::images;
use super::layout::{Layout, OWNER};
use super::namespace::{Namespace, ip, stderr_of};
use super::state::State;

/// A network namespace with an engine and a `jacod`. All methods take `&self`, so several threads
/// can share a host.
#[derive(Debug)]
pub struct Host {
    layout: Layout,
    index: usize,
    directory: PathBuf,
    namespace: Namespace,
    engine: Engine,
    daemon: Daemon,
}

impl Host {
    pub(super) fn new(state: &State, index: usize) -> Self {
        let layout = &state.layout;
        let directory = layout.directory().join(index.to_string());
        let engine = Engine::new(state, index, &directory);
        Self {
            daemon: Daemon::new(state, index, &directory, &engine.socket()),
            namespace: Namespace::named(layout.host_namespace(index)),
            layout: layout.clone(),
            index,
            directory,
            engine,
        }
    }

    /// Creates the namespace and connects it to the switch.
    pub(super) fn create(&self) -> Result<()> {
        let memory = self.directory.join(MEMORY);
        fs::create_dir_all(&memory)?;
        let (kind, flags) = (Some("tmpfs"), MsFlags::empty());
        mount(kind, &memory, kind, flags, Some("mode=0750"))
            .with_context(|| format!("cannot mount {}", memory.display()))?;
        self.namespace.create()?;
        let (host, switch) = (self.namespace.name(), self.layout.switch_namespace());
        let (port, address) = (self.port(), self.address());
        ip(&[
            format!("link add {port} netns {switch} type veth peer name eth0 netns {host}"),
            format!("-n {switch} link set {port} master switch up"),
            format!("-n {host} addr add {address}/24 dev eth0"),
            format!("-n {host} link set eth0 up"),
        ])?;
        self.namespace.sysctl("net/ipv4/ip_forward", "1")
    }

    /// Returns the name of the host's test cluster.
    pub(super) fn bed(&self) -> &str {
        &self.layout.name
    }

    /// Returns the host's number, starting at 1.
    pub fn index(&self) -> usize {
        self.index
    }

    /// Returns the node name, `node-<index>`.
    pub fn name(&self) -> String {
        format!("node-{}", self.index)
    }

    /// Returns the host's address on the switch.
    pub fn address(&self) -> Ipv4Addr {
        self.layout.host_address(self.index)
    }

    /// Returns the directory with the host's files.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Returns the host's network namespace.
    pub fn namespace(&self) -> &Namespace {
        &self.namespace
    }

    /// Returns the host's Docker Engine.
    pub fn engine(&self) -> &Engine {
        &self.engine
    }

    /// Returns the host's `jacod`.
    pub fn daemon(&self) -> &Daemon {
        &self.daemon
    }

    /// Sets the memory above which the kernel kills the running daemon. Returns its process id.
    pub fn limit_daemon_memory(&self, bytes: u64) -> Result<i32> {
        let pid = self.daemon.pid().context("the daemon is not running")?;
        // The host's group is removed with the test cluster.
        super::cgroup::limit_memory(self.namespace().name(), pid, bytes)?;
        Ok(pid)
    }

    /// Runs code inside the namespace; see [`Namespace::enter`].
    pub fn enter<T: Send>(&self, work: impl FnOnce() -> T + Send) -> Result<T> {
        self.namespace.enter(work)
    }

    /// Runs a command in the host's namespace and environment, and collects its output.
    pub fn run(&self, command: &mut Command) -> Result<Output> {
        self.namespace.output(command.envs(self.environment()))
    }

    /// Returns the environment that puts `jaco` and `docker` in `PATH` and connects them to this
    /// host.
    pub fn environment(&self) -> Vec<(&'static str, String)> {
        let binaries = self
            .daemon
            .binary("jaco")
            .ok()
            .and_then(|path| path.parent().map(Path::to_owned));
        let path = match binaries {
            Some(folder) => format!("{}:{}", folder.display(), self.engine.path()),
            None => self.engine.path(),
        };
        vec![
            ("JACO_SOCKET", self.daemon.socket().display().to_string()),
            (
                "DOCKER_HOST",
                format!("unix://{}", self.engine.socket().display()),
            ),
            (
                "DOCKER_CONFIG",
                self.engine.client_settings().display().to_string(),
            ),
            (
                "XDG_CACHE_HOME",
                self.engine
                    .client_settings()
                    .join("cache")
                    .display()
                    .to_string(),
            ),
            ("PATH", path),
            (OWNER, self.layout.name.clone()),
        ]
    }

    /// Starts a stopped or killed engine and waits until it responds.
    pub fn start_engine(&self) -> Result<()> {
        self.engine.start()
    }

    /// Stops the engine and its containers.
    pub fn stop_engine(&self) -> Result<()> {
        self.engine.stop()
    }

    /// Kills the engine with SIGKILL.
    pub fn kill_engine(&self) -> Result<()> {
        self.engine.kill()
    }

    /// Runs `docker` against this host's engine.
    pub fn docker(&self, arguments: &[&str]) -> Result<Output> {
        self.engine.docker(arguments)
    }

    /// Runs [`Self::docker`], fails on a non-zero status, and returns the trimmed output.
    pub fn docker_text(&self, arguments: &[&str]) -> Result<String> {
        self.engine.docker_text(arguments)
    }

    /// Loads an image (`web:1`) into the engine without the registry.
    pub fn load_image(&self, name: &str) -> Result<()> {
        images::load(&self.engine, &self.layout.registry(), name)
    }

    /// Writes `jacod.yaml`; see [`Daemon::write_config`].
    pub fn write_config(&self, extra: &[(&str, Value)]) -> Result<()> {
        self.daemon.write_config(extra)
    }

    /// Resolves a name to IPv4 addresses from inside a container of this host.
    pub fn addresses_of(&self, container: &str, name: &str) -> Result<BTreeSet<Ipv4Addr>> {
        let output = self.docker(&["exec", container, "nslookup", "-type=a", name])?;
        let text = String::from_utf8_lossy(&output.stdout);
        let lines = text
            .lines()
            .filter_map(|line| line.strip_prefix("Address: "));
        Ok(lines
            .filter_map(|address| address.trim().parse().ok())
            .collect())
    }

    /// Starts `jacod`; writes a configuration first if there is none.
    pub fn start_daemon(&self) -> Result<()> {
        self.daemon.start()
    }

    /// Sends SIGTERM to `jacod` and waits for it to exit.
    pub fn stop_daemon(&self) -> Result<()> {
        self.daemon.stop()
    }

    /// Kills `jacod` with SIGKILL.
    pub fn kill_daemon(&self) -> Result<()> {
        self.daemon.kill()
    }

    /// Runs `jaco` on this host.
    pub fn jaco(&self, arguments: &[&str]) -> Result<Output> {
        self.run(Command::new(self.daemon.binary("jaco")?).args(arguments))
    }

    /// Runs [`Self::jaco`], fails on a non-zero status, and returns the trimmed output.
    pub fn jaco_text(&self, arguments: &[&str]) -> Result<String> {
        let output = self.jaco(arguments)?;
        let stdout = String::from_utf8_lossy(&output.stdout).trim().to_owned();
        ensure!(
            output.status.success(),
            "jaco {arguments:?} on {}: {}\n{stdout}{}",
            self.name(),
            output.status,
            stderr_of(&output)
        );
        Ok(stdout)
    }

    /// Runs `jaco` with `-o json`, fails on a non-zero status, and parses the output.
    pub fn jaco_json(&self, arguments: &[&str]) -> Result<Value> {
        let text = self.jaco_text(&[arguments, &["-o", "json"]].concat())?;
        serde_json::from_str(&text).with_context(|| format!("jaco {arguments:?}: not JSON: {text}"))
    }

    /// Sends a GET request from this host to `address` (`10.99.0.2:80`), with `host` as the `Host`
    /// header.
    pub fn http_get(&self, host: &str, address: &str, path: &str) -> Result<Response> {
        self.http(address, &Request::get(host, path))
    }

    /// Sends a request from inside this host.
    pub fn http(&self, address: &str, request: &Request) -> Result<Response> {
        self.namespace.enter(|| http::send(address, request))?
    }

    /// Drops incoming packets except replies and those to the open ports, as ufw does.
    pub fn drop_incoming(&self, open: &[(&str, u16)]) -> Result<()> {
        let mut rules = vec![
            "-P INPUT DROP".to_owned(),
            "-P FORWARD DROP".to_owned(),
            "-A INPUT -i lo -j ACCEPT".to_owned(),
            "-A INPUT -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT".to_owned(),
            "-A INPUT -p icmp -j ACCEPT".to_owned(),
        ];
        let accept = |(protocol, port)| format!("-A INPUT -p {protocol} --dport {port} -j ACCEPT");
        rules.extend(open.iter().copied().map(accept));
        for rule in rules {
            let mut iptables = Command::new("iptables");
            let output = self.run(iptables.arg("--wait").args(rule.split(' ')))?;
            ensure!(
                output.status.success(),
                "iptables {rule}: {}",
                stderr_of(&output)
            );
        }
        Ok(())
    }

    /// Disconnects the host, and kills its daemon, its containers and its engine.
    pub fn power_off(&self) -> Result<()> {
        self.link_down()?;
        self.kill_daemon()?;

        // This fails for a container that has just ended, and if there is none.
        let containers = self.docker_text(&["ps", "--quiet"])?;
        self.docker(&Vec::from_iter(
            ["kill"].into_iter().chain(containers.lines()),
        ))?;
        self.kill_engine()
    }

    /// Starts the host again after [`Self::power_off`].
    pub fn power_on(&self) -> Result<()> {
        self.link_up()?;
        self.start_engine()?;
        self.start_daemon()
    }

    /// Disconnects the host: its link has no carrier until [`Self::link_up`].
    pub fn link_down(&self) -> Result<()> {
        self.set_link("down")
    }

    /// Reconnects the host to the switch.
    pub fn link_up(&self) -> Result<()> {
        self.set_link("up")
    }

    /// Returns the name of this host's switch port.
    pub(super) fn port(&self) -> String {
        format!("port{}", self.index)
    }

    /// Reaps exited child processes when the test cluster is removed.
    pub(super) fn reap(&self) {
        self.engine.reap();
        self.daemon.reap();
    }

    fn set_link(&self, state: &str) -> Result<()> {
        let switch = self.layout.switch_namespace();
        ip(&[format!("-n {switch} link set {} {state}", self.port())])
    }
}
