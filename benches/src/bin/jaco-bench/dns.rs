//! `make bench NAME=dns`: JACO's DNS responder compared with dnsmasq, with one worker each and the
//! same names.
//!
//! dnsperf queries each server in turn for a few seconds per round: at full speed for throughput,
//! and at a fixed rate for latency. Both servers run in their own process, listen on loopback and
//! exit with this process.

use std::fmt::Write as _;
use std::io::{Read as _, Seek as _};
use std::net::{Ipv4Addr, SocketAddrV4};
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_adapters::dns::{DnsSettings, HickoryDns};
use jaco_adapters::metrics::Metrics;
use jaco_benches::peer::{Running, free_port, install, setting, start};
use jaco_benches::{Row, median};
use jaco_core::cluster::addresses::Pool;
use jaco_core::discovery::{Zones, zones};
use jaco_core::id::{NodeName, ServiceName};
use jaco_core::ports::DnsResponder;
use jaco_testkit::builders::{Cluster, deployment, service};
use tempfile::TempDir;

const PACKAGES: [&str; 2] = ["dnsmasq-base", "dnsperf"];
/// The subcommand that runs this program as the responder.
pub(crate) const SERVE: &str = "serve-dns";
/// The whole pool is within the loopback range.
const POOL: &str = "127.77.0.0/16";
const GATEWAY: Ipv4Addr = Ipv4Addr::new(127, 77, 0, 1);
/// The source address of queries, which belongs to a replica.
const CLIENT: &str = "127.77.0.2";
const SERVICES: usize = 200;
/// A tmpfs for dnsperf's per-query output.
const MEMORY: &str = "/dev/shm";
/// Queries per second during the latency measurement; neither server is saturated at this rate.
const STEADY: &str = "20000";

pub(crate) fn main() -> Result<()> {
    install(&PACKAGES)?;
    let rounds = setting("JACO_BENCH_ROUNDS", 7).max(5);
    let seconds = setting("JACO_BENCH_SECONDS", 5).max(1).to_string();
    let files = TempDir::with_prefix("jaco-bench-dns-")?;
    let cluster = cluster();
    let questions = questions(files.path(), &cluster)?;
    let (_processes, servers) = servers(files.path(), &cluster)?;
    let mut samples = [Vec::new(), Vec::new()];
    for round in 0..=rounds {
        // Alternate which server goes first.
        for turn in 0..servers.len() {
            let at = (round + turn) % servers.len();
            let sample = measure(&servers[at], &questions, &seconds)?;
            // The first round is a warm-up and is discarded.
            if round > 0 {
                samples[at].push(sample);
            }
        }
    }
    print(&servers, &samples);
    Ok(())
}

/// Builds a one-node cluster whose services have one replica each.
fn cluster() -> Cluster {
    let mut cluster = Cluster::of(1);
    let pool = Pool::parse(POOL);
    if let (Some(formed), Some(pool)) = (&mut cluster.state.cluster, pool) {
        formed.ipam_pool = pool;
    }
    let mut spec = deployment("shop", []);
    let template = deployment("shop", [("web", service(1, "a"))]);
    spec.networks = template.networks;
    for number in 0..SERVICES {
        let name = ServiceName::new(format!("s{number}"));
        spec.services.insert(name, service(1, "a"));
    }
    cluster.deploy(spec).expect("the network has room");
    cluster.settle();
    cluster
}

fn published(cluster: &Cluster) -> Zones {
    zones(&cluster.state, &NodeName::new("n1"))
}

pub(crate) fn serve(port: u16) -> Result<()> {
    let responder = HickoryDns::start(DnsSettings {
        meter: Arc::new(Metrics::new()),
        port,
        upstreams: Vec::new(),
        timeout: Duration::from_secs(2),
    })?;
    responder.publish(Arc::new(published(&cluster())));
    ensure!(responder.failed_listeners().is_empty(), "cannot listen");
    loop {
        std::thread::park();
    }
}

/// Writes the query file, with the short and the fully qualified form of every name.
fn questions(files: &Path, cluster: &Cluster) -> Result<String> {
    let mut text = String::new();
    for replica in cluster.state.replicas() {
        let service = &replica.service;
        writeln!(text, "{service} A\n{service}.shop.jaco.internal A")?;
    }
    write(files, "questions", &text)
}

fn write(files: &Path, name: &str, text: &str) -> Result<String> {
    let path = files.join(name);
    std::fs::write(&path, text)?;
    Ok(path.to_string_lossy().into_owned())
}

struct Server {
    name: &'static str,
    address: SocketAddrV4,
}

fn servers(files: &Path, cluster: &Cluster) -> Result<(Vec<Running>, [Server; 2])> {
    let ours = SocketAddrV4::new(GATEWAY, free_port()?);
    let peer = SocketAddrV4::new(Ipv4Addr::LOCALHOST, free_port()?);
    let mut hosts = String::new();
    for replica in cluster.state.replicas() {
        let (service, address) = (&replica.service, replica.address());
        let address = address.context("a replica has an address")?;
        writeln!(hosts, "{address} {service} {service}.shop.jaco.internal")?;
    }
    let hosts = format!("--addn-hosts={}", write(files, "hosts", &hosts)?);
    let port = format!("--port={}", peer.port());
    let peer_arguments = [
        "--keep-in-foreground",
        "--conf-file=/dev/null",
        "--user=root",
        "--pid-file=",
        "--listen-address=127.0.0.1",
        "--bind-interfaces",
        "--no-resolv",
        "--no-hosts",
        "--local-ttl=5",
        &hosts,
        &port,
    ];
    let program = std::env::current_exe()?;
    let own_arguments = [SERVE, &ours.port().to_string()];
    let processes = vec![
        start(&program.to_string_lossy(), &own_arguments, ours, &[])?,
        start("dnsmasq", &peer_arguments, peer, &[])?,
    ];
    let named = [("jaco", ours), ("dnsmasq", peer)];
    Ok((
        processes,
        named.map(|(name, address)| Server { name, address }),
    ))
}

/// The measurements of one server in one round.
struct Sample {
    /// Queries per second at full speed.
    rate: f64,
    /// Latency at a fixed rate, in microseconds.
    p99: f64,
}

fn measure(server: &Server, questions: &str, seconds: &str) -> Result<Sample> {
    let fast = dnsperf(server, questions, &["-l", seconds])?;
    let steady = dnsperf(server, questions, &["-l", seconds, "-Q", STEADY, "-v"])?;
    Ok(Sample {
        rate: figure(&fast, "Queries per second:")?,
        p99: p99(&steady)?,
    })
}

fn dnsperf(server: &Server, questions: &str, more: &[&str]) -> Result<String> {
    // Use a file: a full pipe would block dnsperf and inflate its latencies.
    let mut lines = tempfile::tempfile_in(MEMORY)?;
    let status = Command::new("dnsperf")
        .args(["-s", &server.address.ip().to_string()])
        .args(["-p", &server.address.port().to_string()])
        .args(["-d", questions, "-a", CLIENT, "-c", "4", "-q", "100"])
        .args(more)
        .stdout(lines.try_clone()?)
        .status()?;
    let mut text = String::new();
    lines.rewind()?;
    lines.read_to_string(&mut text)?;
    let name = server.name;
    ensure!(status.success(), "dnsperf failed on {name}: {text}");
    let lost = figure(&text, "Queries lost:")?;
    let all_known = text.contains("NOERROR") && !text.contains("NXDOMAIN");
    ensure!(
        lost == 0.0 && all_known,
        "{name} did not answer all queries: {text}"
    );
    Ok(text)
}

/// Returns the number after a label in dnsperf's summary.
fn figure(text: &str, label: &str) -> Result<f64> {
    let line = text
        .lines()
        .find_map(|line| line.trim().strip_prefix(label));
    let word = line.and_then(|line| line.split_whitespace().next());
    let word = word.with_context(|| format!("dnsperf did not print {label}"))?;
    Ok(word.parse()?)
}

/// Computes the 99th percentile from per-query lines such as `> NOERROR s1 A 0.000123`.
fn p99(text: &str) -> Result<f64> {
    let lines = text.lines().filter(|line| line.starts_with("> "));
    let latencies = lines.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok());
    let mut latencies: Vec<f64> = latencies.collect();
    latencies.sort_by(f64::total_cmp);
    let at = latencies.len() * 99 / 100;
    let seconds = latencies.get(at).context("dnsperf sent no queries")?;
    Ok(seconds * 1e6)
}

fn print(servers: &[Server; 2], samples: &[Vec<Sample>; 2]) {
    let middle = |of: fn(&Sample) -> f64| {
        let medians = samples.each_ref().map(|samples| {
            let mut figures: Vec<f64> = samples.iter().map(of).collect();
            median(&mut figures)
        });
        (medians[0], medians[1])
    };
    let rate = middle(|sample| sample.rate);
    let p99 = middle(|sample| sample.p99);
    println!("{:<10} {:>12} {:>10}", "", "questions/s", "p99 us");
    for (server, (rate, p99)) in servers.iter().zip([(rate.0, p99.0), (rate.1, p99.1)]) {
        println!("{:<10} {rate:>12.0} {p99:>10.0}", server.name);
    }
    let peer = servers[1].name;
    for (name, (ours, theirs), unit) in [("rate", rate, "questions/s"), ("p99", p99, "us")] {
        let row = Row::new(&format!("dns_{name}"), ours, unit);
        row.with_peer(peer, theirs).print();
    }
}
