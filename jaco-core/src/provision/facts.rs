//! The facts collected from a host, and the requirements for becoming a node.

use std::net::Ipv4Addr;

use serde_json::Value;

use super::package::Package;
use crate::cluster::addresses::Pool;
use crate::cluster::mesh_pool::MeshPool;
use crate::error::Error;
use crate::health::view::cluster::ClusterStatus;
use crate::network::advertise::{Interface, InterfaceKind, choose_with};
use crate::network::mesh;
use crate::node::health::host::{ON_NFTABLES, USE_IPTABLES};
use crate::release::{Version, architecture};
use crate::time::Timestamp;

/// The oldest supported version of Docker Engine.
const OLDEST_ENGINE: (u32, u32) = (20, 10);
/// The oldest kernel of a distribution that is still maintained.
const OLDEST_KERNEL: (u32, u32) = (4, 18);
/// Minimum free disk space in bytes, for the daemon, its state and the first images.
const MIN_FREE_DISK: u64 = 2_000_000_000;
/// The ports that a node listens on.
const PORTS: [(&str, u16); 5] = [
    ("tcp", 80),
    ("tcp", 443),
    ("tcp", 7000),
    ("tcp", 7001),
    MESH_PORT,
];
const MESH_PORT: (&str, u16) = ("udp", 51820);

/// The default address pools, unless `jacod.yaml` overrides them.
const IPAM_POOL: &str = "10.244.0.0/16";
const MESH_POOL: &str = "10.245.0.0/24";

/// The facts collected from one host.
#[derive(Clone, Debug, Default)]
pub struct Facts {
    /// The time on the host's own clock.
    pub time: Timestamp,
    pub hostname: String,
    /// The architecture, as reported by `uname -m`.
    pub machine: String,
    /// The kernel release, as reported by `uname -r`.
    pub kernel: String,
    pub has_systemd: bool,
    pub has_apt: bool,
    /// Programs that JACO needs and the host lacks.
    pub missing: Vec<String>,
    /// The missing cgroup controllers, out of `cpu`, `memory` and `pids`.
    pub no_cgroups: Vec<String>,
    /// The reason why nftables cannot be used, if any.
    pub no_nftables: Option<String>,
    /// The version of Docker Engine, or an empty string if it is not responding.
    pub engine: Option<String>,
    /// Docker's firewall backend, which only newer versions report.
    pub engine_firewall: Option<String>,
    /// An active firewall, such as `ufw`, in which JACO's ports are not open yet.
    pub closed_firewall: Option<String>,
    /// The protocol, port and program of each socket that accepts external connections.
    pub listeners: Vec<(String, u16, String)>,
    /// The free disk space in bytes where the state and images will be stored.
    pub free: Option<u64>,
    pub interfaces: Vec<Interface>,
    /// The `advertise_addr` in the host's configuration, if set.
    pub advertised: Option<String>,
    /// True if any part of a JACO installation is present.
    pub has_traces: bool,
    /// The version of JACO, if it is fully installed.
    pub jaco: Option<String>,
    /// The cluster status reported by the host's daemon.
    pub status: Option<ClusterStatus>,
}

impl Facts {
    /// Parses `key=value` lines. Unknown keys are ignored, and missing ones keep their defaults.
    pub fn parse(text: &str) -> Self {
        let mut facts = Self::default();
        for (key, value) in text.lines().filter_map(|line| line.split_once('=')) {
            let value = value.trim();
            let some = || (!value.is_empty()).then(|| value.to_owned());
            match key {
                "time" => facts.time = seconds(value).unwrap_or_default(),
                "hostname" => value.clone_into(&mut facts.hostname),
                "machine" => value.clone_into(&mut facts.machine),
                "kernel" => value.clone_into(&mut facts.kernel),
                "systemd" => facts.has_systemd = true,
                "apt" => facts.has_apt = true,
                "missing" => facts.missing.push(value.to_owned()),
                "no_cgroup" => facts.no_cgroups.push(value.to_owned()),
                "no_nftables" => facts.no_nftables = Some(value.to_owned()),
                "engine" => facts.engine = Some(value.to_owned()),
                "engine_firewall" => facts.engine_firewall = some(),
                "closed_firewall" => facts.closed_firewall = some(),
                "listener" => facts.listeners.extend(listener(value)),
                "free_kib" => facts.free = value.parse().ok().map(|kib: u64| kib * 1_024),
                "interfaces" => facts.interfaces = interfaces(value),
                "advertised" => facts.advertised = some(),
                "traces" => facts.has_traces = true,
                "jaco" => facts.jaco = some(),
                "status" => facts.status = serde_json::from_str(value).ok(),
                _ => {}
            }
        }
        facts
    }

    /// Returns the address at which other nodes should reach this host, or `None` if its interfaces
    /// are unknown.
    ///
    /// # Errors
    ///
    /// `config_invalid` if there is no suitable address, or the choice is ambiguous.
    pub fn address(&self, takes_public: bool) -> Result<Option<String>, Error> {
        let pools = Pool::parse(IPAM_POOL).zip(MeshPool::parse(MESH_POOL));
        match (&self.advertised, pools) {
            (Some(named), _) => Ok(Some(named.clone())),
            (None, Some((ipam, mesh))) if !self.interfaces.is_empty() => {
                let chosen = choose_with(&self.interfaces, ipam, mesh, takes_public);
                chosen.map(|address: Ipv4Addr| Some(address.to_string()))
            }
            _ => Ok(None),
        }
    }

    /// Returns the name of the release file to install on this host.
    pub fn package_file(&self, version: Version) -> String {
        let architecture = architecture(&self.machine);
        if self.has_apt {
            format!("jaco_{version}_{architecture}.deb")
        } else {
            format!("jaco-v{version}-linux-{architecture}.tar.gz")
        }
    }

    /// Reports each problem that prevents the host from becoming a node, with advice.
    pub(super) fn report_missing_requirements(
        &self,
        package: Option<&Package>,
        takes_public: bool,
        report: &mut impl FnMut(String, &str),
    ) {
        if !self.has_systemd {
            report(
                "it does not run systemd".to_owned(),
                "use a distribution that does",
            );
        }
        if version(&self.kernel).is_some_and(|own| own < OLDEST_KERNEL) {
            let (major, minor) = OLDEST_KERNEL;
            let advice = format!("install {major}.{minor} or later");
            report(format!("kernel {} is too old", self.kernel), &advice);
        }
        for what in &self.no_cgroups {
            let problem = format!("the kernel lacks the {what} cgroup controller");
            let advice =
                format!("add cgroup_enable={what} to the kernel's command line, and reboot");
            report(problem, &advice);
        }
        if let Some(reason) = &self.no_nftables {
            let problem = format!("the kernel does not support nftables: {reason}");
            report(
                problem,
                "load the module nf_tables, or install a kernel that has it",
            );
        }
        match &self.jaco {
            Some(version) if self.status.is_none() => {
                let problem = format!("{version} is installed, but its daemon is not responding");
                report(problem, "check `journalctl --unit jaco`");
            }
            Some(_) => {}
            None => self.report_package_problems(package, report),
        }
        match self.engine.as_deref() {
            Some("") => report(
                "Docker is not responding".to_owned(),
                "check `systemctl status docker`",
            ),
            Some(own) if version(own).is_some_and(|own| own < OLDEST_ENGINE) => {
                report(format!("Docker {own} is too old"), "install 20.10 or later");
            }
            None if !self.has_apt => report(
                "Docker Engine is not installed".to_owned(),
                "install 20.10 or later from your distribution",
            ),
            Some(_) | None => {}
        }
        if self.engine_firewall.as_deref() == Some("nftables") {
            report(ON_NFTABLES.to_owned(), USE_IPTABLES);
        }
        let has_mesh = self.interfaces.iter().any(|it| it.name == mesh::INTERFACE);
        for (protocol, port) in PORTS {
            // The kernel holds this port for the mesh interface of an earlier membership.
            if has_mesh && (protocol, port) == MESH_PORT {
                continue;
            }

            // Ignore jacod, which may already be running and waiting to join.
            let taken = self
                .listeners
                .iter()
                .filter(|(.., program)| program != "jacod");
            let mut taken = taken.filter(|(own, number, _)| own == protocol && *number == port);
            if let Some((.., program)) = taken.next() {
                let (program, advice) = match &**program {
                    // The ingress opens these with its first route, after the old proxy has moved.
                    "docker-proxy" if matches!(port, 80 | 443) => continue,
                    "docker-proxy" => ("a container", "stop it, or publish another port"),
                    other => (other, "stop it, or move it to another port"),
                };
                report(format!("{program} uses {protocol} port {port}"), advice);
            }
        }
        if let Some(free) = self.free.filter(|free| *free < MIN_FREE_DISK) {
            let problem = format!("only {} MB of disk space is free", free / 1_000_000);
            report(problem, "free up 2 GB under /var/lib");
        }
        if let Err(error) = self.address(takes_public) {
            let problem = error.details.get("reason").unwrap_or(&error.message);
            let advice = match self.address(true) {
                Ok(_) => "pass --public to let the nodes reach each other over the internet",
                Err(_) => "set `advertise_addr: <address>` in /etc/jaco/jacod.yaml on the host",
            };
            report(problem.clone(), advice);
        }
    }

    /// Reports each problem that prevents installing `package` on the host.
    fn report_package_problems(
        &self,
        package: Option<&Package>,
        report: &mut impl FnMut(String, &str),
    ) {
        let Some(package) = package else {
            return;
        };
        let machine = package.machine.as_ref();
        if let Some(machine) = machine.filter(|machine| **machine != self.machine) {
            let problem = format!(
                "the host is {}, but the package is for {machine}",
                self.machine
            );
            report(problem, "pass another one with --package");
        }
        if package.is_debian && !self.has_apt {
            let problem = "it does not support Debian packages".to_owned();
            report(problem, "pass the .tar.gz with --package");
        }
        if !self.has_apt && !self.missing.is_empty() {
            let problem = format!("it lacks {}", self.missing.join(", "));
            report(problem, "install nftables, iptables and iproute2");
        }
    }
}

/// Parses the major and minor number of a version.
fn version(text: &str) -> Option<(u32, u32)> {
    let mut numbers = text.split(|c: char| !c.is_ascii_digit());
    Some((numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?))
}

/// Parses seconds since the epoch. The fraction is optional, since some hosts omit it.
fn seconds(text: &str) -> Option<Timestamp> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let millis = fraction.get(..3).and_then(|it| it.parse().ok());
    let whole: u64 = whole.parse().ok()?;
    Some(Timestamp(whole * 1_000 + millis.unwrap_or(0)))
}

/// Parses a line of `ss -Hlntup`.
fn listener(line: &str) -> Option<(String, u16, String)> {
    let words: Vec<&str> = line.split_whitespace().collect();
    let port = words.get(4)?.rsplit_once(':')?.1.parse().ok()?;
    let program = line.split('"').nth(1).unwrap_or("another program");
    Some((words[0].to_owned(), port, program.to_owned()))
}

/// Parses the output of `ip -j -d address`.
fn interfaces(json: &str) -> Vec<Interface> {
    let links: Vec<Value> = serde_json::from_str(json).unwrap_or_default();
    let interface = |link: &Value| {
        let addresses = link["addr_info"].as_array().into_iter().flatten();
        let about = &link["linkinfo"];
        let is_port = about["info_slave_kind"] == "bridge";
        Interface {
            name: link["ifname"].as_str().unwrap_or_default().to_owned(),
            kind: InterfaceKind::of(about["info_kind"].as_str(), is_port),
            addresses: addresses
                // A floating address is deprecated.
                .filter(|address| address["deprecated"] != true)
                .filter_map(|it| it["local"].as_str()?.parse().ok())
                .collect(),
        }
    };
    links.iter().map(interface).collect()
}
