//! `make soak NAME=hostile-clients`: unauthenticated clients and a container try to exhaust one
//! node with thousands of idle, slow and spoofed connections.
//!
//! During each attack, a legitimate client writes to the cluster and sends requests to that node.
//! One row per attack shows the daemons' memory, the write latency and the number of failed
//! requests.

mod attacks;

use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use jaco_benches::clusters::{CONVERGENCE_TIMEOUT, wait_for_jaco};
use jaco_benches::peer::install;
use jaco_benches::web;
use jaco_testkit::bed::{Bed, Host, Namespace, cluster_status, memory_of, poll_until};
use jaco_testkit::project::Project;
use serde_json::json;

use attacks::{Attack, DATAGRAMS, SECURE, STREAM};

/// The domain of the web service without TLS.
const PLAIN: &str = "plain.test";
/// The address of the test's own upstream resolver.
const RESOLVER: Ipv4Addr = Ipv4Addr::new(10, 99, 0, 253);
/// The maximum memory growth of a daemon, in MB.
const GROWTH: f64 = 150.0;

pub(crate) fn main() -> Result<()> {
    install(&web::PACKAGES)?;
    let bed = Bed::builder().name("sstrange").hosts(3).build()?;
    let project = Project::new("soak-hostile")?;
    prepare(&bed, &project)?;
    let victim = bed.host(1);
    let [attacker, neighbour] = containers(victim)?;
    let container = inside(victim, &attacker)?;
    let mut witness = Witness::new(&bed, neighbour)?;
    witness.look()?;
    let switch = bed.switch();
    let outside = Attack {
        from: &switch,
        to: victim.address(),
    };
    let inside = Attack {
        from: &container.0,
        to: container.1,
    };
    let (mut failures, mut grown) = (0, 0.0_f64);
    let attacks: [(&str, &(dyn Fn() -> Result<usize> + Sync)); 6] = [
        ("silent_connections", &|| outside.silence(2_000)),
        ("mib_of_63_mib_bodies_taken", &|| outside.bodies(100)),
        ("handshakes_left", &|| outside.handshakes(10_000)),
        ("streams_unread", &|| outside.unread_streams(4, 256)),
        ("forged_sources", &|| outside.forged_sources(5_000)),
        ("stuck_questions", &|| inside.stuck_queries(600)),
    ];
    for (name, attack) in attacks {
        let seen = witness.during(attack).context(name)?;
        failures += seen.failures;
        grown = grown.max(seen.grown);
        println!("soak hostile_clients {name}={seen}");
    }
    let elections = witness.elections()?;
    println!("soak hostile_clients failures={failures} grown_mb={grown:.0} elections={elections}");
    ensure!(
        failures == 0 && elections == 0,
        "a request failed or the leader changed"
    );
    ensure!(grown < GROWTH, "a daemon has grown by {grown:.0} MB");
    Ok(())
}

/// Sets up a cluster with a certificate, a TCP and a UDP port, and a resolver that ignores some
/// queries.
fn prepare(bed: &Bed, project: &Project) -> Result<()> {
    let acme = bed.acme();
    acme.start(&[])?;
    let resolver = answer_most_names(&bed.switch(), acme.dns_address().parse()?)?;
    for host in bed.hosts() {
        host.write_config(&[
            ("acme_ca", json!(acme.directory_url())),
            ("acme_ca_root", json!(acme.root_file())),
            ("dns", json!({"forwarders": [resolver.to_string()]})),
        ])?;
    }
    let addresses: Vec<Ipv4Addr> = bed.hosts().iter().map(Host::address).collect();
    for domain in [SECURE, PLAIN] {
        acme.set_addresses(domain, &addresses)?;
    }
    bed.form_cluster()?;
    wait_for_jaco(bed)?;
    web::build(bed, "web:1", "fast:1")?;
    let route = |domain: &str, tls: &str| {
        format!("  - {{domain: {domain}, service: web, port: 80, tls: {tls}}}\n")
    };
    let routes = route(PLAIN, "off") + &route(SECURE, "auto");
    let image = bed.image("fast:1");
    project
        .write(
            "jaco.yaml",
            &format!(
                "deployment: web\nroutes:\n{routes}services:\n  - {{name: web, replicas: 6}}\n"
            ),
        )?
        .write(
            "compose.yaml",
            &format!(
                "services:\n  web:\n    image: {image}\n    \
                 ports: ['{STREAM}:80', '{DATAGRAMS}:{DATAGRAMS}/udp']\n"
            ),
        )?;
    let first = bed.host(1);
    first.jaco_text(&["apply", &project.path("jaco.yaml"), "--wait"])?;
    let large = "dd if=/dev/zero of=/www/large bs=1048576 count=32";
    for host in bed.hosts() {
        for name in containers(host)? {
            host.docker_text(&["exec", &name, "sh", "-c", large])?;
        }
    }
    poll_until(CONVERGENCE_TIMEOUT, "the certificate is served", || {
        fetched(bed.host(2), first, SECURE).is_ok()
    })
}

/// Starts a resolver that forwards all queries except those for names that start with `stuck`.
fn answer_most_names(switch: &Namespace, upstream: SocketAddr) -> Result<Ipv4Addr> {
    let address = format!("{RESOLVER}/24");
    let added =
        switch.output(Command::new("ip").args(["addr", "add", &address, "dev", "switch"]))?;
    ensure!(
        added.status.success(),
        "failed to add a second address to the switch"
    );
    let (asked, asks) = switch.enter(|| -> std::io::Result<_> {
        Ok((
            UdpSocket::bind((RESOLVER, 53))?,
            UdpSocket::bind("0.0.0.0:0")?,
        ))
    })??;
    asks.connect(upstream)?;
    asks.set_read_timeout(Some(Duration::from_secs(1)))?;
    thread::spawn(move || {
        let (mut question, mut answer) = ([0; 1_500], [0; 1_500]);
        while let Ok((length, peer)) = asked.recv_from(&mut question) {
            let name = question[13..length.max(18)].to_ascii_lowercase();
            if name.starts_with(b"stuck") || asks.send(&question[..length]).is_err() {
                continue;
            }
            if let Ok(length) = asks.recv(&mut answer) {
                let _ = asked.send_to(&answer[..length], peer);
            }
        }
    });
    Ok(RESOLVER)
}

/// Returns the names of a host's two containers.
fn containers(host: &Host) -> Result<[String; 2]> {
    let filter = "label=jaco.deployment=web";
    let names = host.docker_text(&["ps", "--filter", filter, "--format", "{{.Names}}"])?;
    let names: Vec<String> = names.lines().map(str::to_owned).collect();
    let two = names.try_into();
    two.map_err(|names| anyhow::anyhow!("{} has {names:?}", host.name()))
}

/// Returns the network namespace and the gateway of a container.
fn inside(host: &Host, name: &str) -> Result<(Namespace, Ipv4Addr)> {
    let format = "{{.State.Pid}} {{range .NetworkSettings.Networks}}{{.Gateway}}{{end}}";
    let shown = host.docker_text(&["inspect", "--format", format, name])?;
    let (pid, gateway) = shown.trim().split_once(' ').context("no network")?;
    let namespace = Namespace::named(format!("/proc/{pid}/ns/net"));
    Ok((namespace, gateway.parse()?))
}

/// Fetches the root page of a domain from another host.
fn fetched(from: &Host, at: &Host, domain: &str) -> Result<()> {
    let (scheme, port) = match domain {
        SECURE => ("https", 443),
        _ => ("http", 80),
    };
    let resolved = format!("{domain}:{port}:{}", at.address());
    visited(
        from,
        &["--resolve", &resolved, &format!("{scheme}://{domain}/")],
    )
}

fn visited(from: &Host, words: &[&str]) -> Result<()> {
    let mut command = Command::new("curl");
    command.args([
        "--silent",
        "--show-error",
        "--fail",
        "--insecure",
        "--max-time",
        "5",
    ]);
    let output = from.run(command.args(words))?;
    let printed = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{words:?}: {printed}");
    Ok(())
}

/// A legitimate client that keeps using the cluster during an attack.
struct Witness<'a> {
    bed: &'a Bed,
    /// A deployment without replicas that is applied repeatedly.
    project: Project,
    written: usize,
    /// A container on the same network as the attacking one.
    neighbour: String,
    /// The memory of each daemon before the attacks, in MB.
    before: Vec<f64>,
    term: String,
}

/// The measurements during one attack.
#[derive(Default)]
struct Seen {
    /// The size of the attack, such as the number of connections.
    made: usize,
    writes: Vec<f64>,
    visits: usize,
    failures: usize,
    /// The largest growth of any daemon since before the first attack, in MB.
    grown: f64,
}

impl std::fmt::Display for Seen {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let slowest = self.writes.iter().copied().fold(0.0, f64::max);
        let middle = jaco_benches::median(&mut self.writes.clone());
        write!(
            f,
            "{} failures={} visits={} write_ms={middle:.0} worst_write_ms={slowest:.0} \
             grown_mb={:.0}",
            self.made, self.failures, self.visits, self.grown
        )
    }
}

impl<'a> Witness<'a> {
    fn new(bed: &'a Bed, neighbour: String) -> Result<Self> {
        let project = Project::new("soak-hostile-writes")?;
        let idle = "deployment: writes\nservices: [{name: idle, replicas: 0}]\n";
        project.write("jaco.yaml", idle)?;
        let mut witness = Self {
            bed,
            project,
            written: 0,
            neighbour,
            before: Vec::new(),
            term: cluster_status(bed.host(1))?["raft_term"].to_string(),
        };
        witness.before = witness.held()?;
        Ok(witness)
    }

    /// Probes the cluster repeatedly during an attack, and once after it.
    fn during(&mut self, attack: &(dyn Fn() -> Result<usize> + Sync)) -> Result<Seen> {
        let done = AtomicBool::new(false);
        let mut seen = Seen::default();
        let made = thread::scope(|scope| {
            let attacking = scope.spawn(|| {
                let made = attack();
                done.store(true, Ordering::Relaxed);
                made
            });
            let mut is_last = false;
            while !is_last {
                is_last = done.load(Ordering::Relaxed);
                match self.look() {
                    Ok((write, grown)) => {
                        seen.writes.push(write);
                        seen.grown = seen.grown.max(grown);
                    }
                    Err(error) => {
                        eprintln!("{error:#}");
                        seen.failures += 1;
                    }
                }
                seen.visits += 1;
            }
            attacking.join()
        });
        seen.made = made.map_err(|_| anyhow::anyhow!("the attack panicked"))??;
        Ok(seen)
    }

    /// Writes to the cluster and sends each kind of request. Returns the write latency in ms and
    /// the largest growth of a daemon in MB.
    fn look(&mut self) -> Result<(f64, f64)> {
        let (victim, client) = (self.bed.host(1), self.bed.host(2));
        self.written += 1;
        let (image, number) = (self.bed.image("sleep:1"), self.written);
        let compose =
            format!("services: {{idle: {{image: '{image}', environment: {{N: '{number}'}}}}}}\n");
        self.project.write("compose.yaml", &compose)?;
        let path = self.project.path("jaco.yaml");
        let begin = Instant::now();
        victim.jaco_text(&["apply", &path, "--no-wait"])?;
        let write = begin.elapsed().as_secs_f64() * 1e3;
        victim.docker_text(&["exec", &self.neighbour, "nslookup", PLAIN])?;
        fetched(client, victim, PLAIN)?;
        fetched(client, victim, SECURE)?;
        visited(client, &[&format!("http://{}:{STREAM}/", victim.address())])?;
        let pairs = self.held()?.into_iter().zip(&self.before);
        let grown = pairs.map(|(now, before)| now - before).fold(0.0, f64::max);
        Ok((write, grown))
    }

    fn held(&self) -> Result<Vec<f64>> {
        let hosts = self.bed.hosts().iter();
        let held = hosts.map(|host| -> Result<f64> {
            let pid = host.daemon().pid().context("a daemon has exited")?;
            Ok(memory_of(pid, "VmRSS")? as f64 / f64::from(1 << 20))
        });
        held.collect()
    }

    fn elections(&self) -> Result<usize> {
        let term = cluster_status(self.bed.host(1))?["raft_term"].to_string();
        Ok(usize::from(term != self.term))
    }
}
