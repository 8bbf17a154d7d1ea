//! What a host says of itself, and whether that is enough for a node.

use std::net::Ipv4Addr;

use serde_json::Value;

use super::package::Package;
use crate::cluster::addresses::Pool;
use crate::cluster::mesh_pool::MeshPool;
use crate::error::Error;
use crate::node::advertise::{Interface, InterfaceKind, choose_with};
use crate::node::host::{ON_NFTABLES, USE_IPTABLES};
use crate::release::{Version, architecture};
use crate::time::Timestamp;
use crate::view::cluster::ClusterStatus;

/// The oldest engine that JACO works with.
const OLDEST_ENGINE: (u32, u32) = (20, 10);
/// The oldest kernel of a distribution that is still maintained.
const OLDEST_KERNEL: (u32, u32) = (4, 18);
/// Bytes for the daemon, its state and the first images.
const ROOM: u64 = 2_000_000_000;
/// What a node listens on.
const PORTS: [(&str, u16); 5] = [
    ("tcp", 80),
    ("tcp", 443),
    ("tcp", 7000),
    ("tcp", 7001),
    ("udp", 51820),
];

/// The networks that JACO has for itself unless `jacod.yaml` says otherwise.
const IPAM_POOL: &str = "10.244.0.0/16";
const MESH_POOL: &str = "10.245.0.0/24";

/// One host.
#[derive(Clone, Debug, Default)]
pub struct Facts {
    /// By its own clock.
    pub time: Timestamp,
    pub hostname: String,
    /// The architecture, as `uname -m` calls it.
    pub machine: String,
    /// Its release.
    pub kernel: String,
    pub has_systemd: bool,
    pub has_apt: bool,
    /// Programs that JACO runs and the host lacks.
    pub missing: Vec<String>,
    /// What the kernel does not limit for containers: `cpu`, `memory`, `pids`.
    pub no_cgroups: Vec<String>,
    /// Why the kernel's packet filter cannot be used.
    pub no_nftables: Option<String>,
    /// The version of Docker Engine; empty if it does not answer.
    pub engine: Option<String>,
    /// Docker's firewall backend; newer engines report it.
    pub engine_firewall: Option<String>,
    /// An active firewall, such as `ufw`, in which JACO's ports are not open yet.
    pub closed_firewall: Option<String>,
    /// Protocol, port and program of each socket that waits for strangers.
    pub listeners: Vec<(String, u16, String)>,
    /// Bytes, where the state and the images will be.
    pub free: Option<u64>,
    pub interfaces: Vec<Interface>,
    /// What its settings name as the address that others dial.
    pub advertised: Option<String>,
    /// Whether anything of JACO is there.
    pub has_traces: bool,
    /// The version of JACO, if it is installed as a whole.
    pub jaco: Option<String>,
    /// What its daemon says of the cluster.
    pub status: Option<ClusterStatus>,
}

impl Facts {
    /// Reads lines of `key=value`. Unknown keys are skipped, so that a host that tells less is
    /// judged by what it tells.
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

    /// The address by which other nodes are to reach this one; none if the host did not tell its
    /// interfaces.
    ///
    /// # Errors
    /// `config_invalid` if there is none, or none that stands out.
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

    /// Returns the name of the file of a release that this host installs.
    pub fn package_file(&self, version: Version) -> String {
        let architecture = architecture(&self.machine);
        if self.has_apt {
            format!("jaco_{version}_{architecture}.deb")
        } else {
            format!("jaco-v{version}-linux-{architecture}.tar.gz")
        }
    }

    /// Tells what keeps the host from becoming a node, each with what to do.
    pub(super) fn lacks(
        &self,
        package: Option<&Package>,
        takes_public: bool,
        tell: &mut impl FnMut(String, &str),
    ) {
        if !self.has_systemd {
            tell(
                "it does not run systemd".to_owned(),
                "use a distribution that does",
            );
        }
        if version(&self.kernel).is_some_and(|own| own < OLDEST_KERNEL) {
            let (major, minor) = OLDEST_KERNEL;
            let advice = format!("install {major}.{minor} or later");
            tell(format!("its kernel, {}, is too old", self.kernel), &advice);
        }
        for what in &self.no_cgroups {
            let problem = format!("its kernel does not limit what containers use of {what}");
            let advice =
                format!("add cgroup_enable={what} to the kernel's command line, and reboot");
            tell(problem, &advice);
        }
        if let Some(reason) = &self.no_nftables {
            let problem = format!("its kernel does not filter with nftables: {reason}");
            tell(
                problem,
                "load the module nf_tables, or install a kernel that has it",
            );
        }
        match &self.jaco {
            Some(version) if self.status.is_none() => {
                let problem = format!("{version} is installed, but its daemon does not answer");
                tell(problem, "look at `journalctl --unit jaco`");
            }
            Some(_) => {}
            None => self.lacks_for(package, tell),
        }
        match self.engine.as_deref() {
            Some("") => tell(
                "Docker does not answer".to_owned(),
                "look at `systemctl status docker`",
            ),
            Some(own) if version(own).is_some_and(|own| own < OLDEST_ENGINE) => {
                tell(format!("Docker {own} is too old"), "install 20.10 or later");
            }
            None if !self.has_apt => tell(
                "it has no Docker Engine".to_owned(),
                "install 20.10 or later from your distribution",
            ),
            Some(_) | None => {}
        }
        if self.engine_firewall.as_deref() == Some("nftables") {
            tell(ON_NFTABLES.to_owned(), USE_IPTABLES);
        }
        for (protocol, port) in PORTS {
            // A daemon that waits to become a member is there already.
            let taken = self
                .listeners
                .iter()
                .filter(|(.., program)| program != "jacod");
            let mut taken = taken.filter(|(own, number, _)| own == protocol && *number == port);
            if let Some((.., program)) = taken.next() {
                let (program, advice) = match &**program {
                    "docker-proxy" => ("a container", "stop it, or publish another port"),
                    other => (other, "stop it, or have it use another port"),
                };
                tell(format!("{program} uses {protocol} port {port}"), advice);
            }
        }
        if let Some(free) = self.free.filter(|free| *free < ROOM) {
            let problem = format!("its disk has {} MB left", free / 1_000_000);
            tell(problem, "free 2 GB below /var/lib");
        }
        if let Err(error) = self.address(takes_public) {
            let problem = error.message.split("; ").next().unwrap_or_default();
            let advice = match self.address(true) {
                Ok(_) => "add --public if the nodes are to reach each other over the internet",
                Err(_) => "write `advertise_addr: <address>` to /etc/jaco/jacod.yaml there",
            };
            tell(problem.to_owned(), advice);
        }
    }

    /// The same for the package that it is to get.
    fn lacks_for(&self, package: Option<&Package>, tell: &mut impl FnMut(String, &str)) {
        let Some(package) = package else {
            return;
        };
        let machine = package.machine.as_ref();
        if let Some(machine) = machine.filter(|machine| **machine != self.machine) {
            let problem = format!("it is {}, and the package is for {machine}", self.machine);
            tell(problem, "name another one with --package");
        }
        if package.is_debian && !self.has_apt {
            let problem = "it does not take Debian packages".to_owned();
            tell(problem, "name the .tar.gz with --package");
        }
        if !self.has_apt && !self.missing.is_empty() {
            let problem = format!("it lacks {}", self.missing.join(", "));
            tell(problem, "install nftables, iptables and iproute2");
        }
    }
}

/// The first two numbers of a version.
fn version(text: &str) -> Option<(u32, u32)> {
    let mut numbers = text.split(|c: char| !c.is_ascii_digit());
    Some((numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?))
}

/// Seconds since the epoch with a fraction, which some hosts do not tell.
fn seconds(text: &str) -> Option<Timestamp> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let millis = fraction.get(..3).and_then(|it| it.parse().ok());
    let whole: u64 = whole.parse().ok()?;
    Some(Timestamp(whole * 1_000 + millis.unwrap_or(0)))
}

/// Reads a line of `ss -Hlntup`.
fn listener(line: &str) -> Option<(String, u16, String)> {
    let words: Vec<&str> = line.split_whitespace().collect();
    let port = words.get(4)?.rsplit_once(':')?.1.parse().ok()?;
    let program = line.split('"').nth(1).unwrap_or("another program");
    Some((words[0].to_owned(), port, program.to_owned()))
}

/// Reads what `ip -j -d address` says.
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
                .filter_map(|it| it["local"].as_str()?.parse().ok())
                .collect(),
        }
    };
    links.iter().map(interface).collect()
}
