//! `make bench NAME=ingress`: JACO's ingress compared with nginx, HAProxy and Caddy.
//!
//! Every proxy has one worker and the same backend, an nginx that responds from memory. A load
//! generator drives each in turn for a few seconds per round, so that noise on the machine affects
//! all of them. All write an access log, and JACO also counts requests, as `jacod` does by
//! default. JACO logs to a journal, as under systemd. It also runs as `jaco-json`, which logs to
//! standard error, and as `jaco-quiet`, without a log and counts.
//!
//! `JACO_BENCH_LOADS=http,tcp` selects loads, and `JACO_BENCH_PEERS=nginx,baseline` peers.
//! `JACO_BENCH_BASELINE` is the path of another build of
//! this program, whose ingress then runs too.

use std::fmt::Write as _;
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use anyhow::{Context, Result};
use jaco_benches::front::load::{Load, run};
use jaco_benches::front::sample::Sample;
use jaco_benches::front::{
    self, Front, Ours, backend, caddy, compression, haproxy, instructions, nginx, one_worker,
    start_here,
};
use jaco_benches::peer::{install, setting};
use jaco_benches::{Row, median};
use jaco_core::ports::IngressProxy;
use tempfile::TempDir;
use tokio::signal::unix::{SignalKind, signal};

/// The loads to measure, each with its connection counts.
const PLAN: [(Load, &[usize]); 6] = [
    (Load::Http, &[1, 64, 1000]),
    (Load::Https, &[1, 64, 1000]),
    (Load::Handshakes, &[1, 64, 1000]),
    (Load::Resumptions, &[1, 64]),
    (Load::Http2, &[1, 64]),
    (Load::Tcp, &[1, 64, 1000]),
];
/// The number of additional hosts in the memory benchmark, each with a certificate.
const HOSTS: usize = 1_000;
/// The number of routes in the table whose update time is measured.
const TABLE: usize = 10_000;

pub(crate) fn main() -> Result<()> {
    install(&front::PACKAGES)?;
    install(&["wrk", "nghttp2-client"])?;
    let rounds = setting("JACO_BENCH_ROUNDS", 5).max(1);
    let seconds = setting("JACO_BENCH_SECONDS", 2).max(1);
    let only = std::env::var("JACO_BENCH_LOADS").unwrap_or_default();
    let files = TempDir::with_prefix("jaco-bench-ingress-")?;
    let runtime = one_worker()?;
    runtime.spawn(clean_up_on_signal(files.path().to_owned()));
    let (_backend, port) = backend(files.path())?;
    let mut fronts = fronts(files.path(), port)?;
    if let Ok(peers) = std::env::var("JACO_BENCH_PEERS") {
        fronts.retain(|it| it.name == "jaco" || peers.split(',').any(|name| name == it.name));
    }
    for (load, counts) in PLAN {
        if !only.is_empty() && !only.split(',').any(|name| name == load.name()) {
            continue;
        }
        for &connections in counts {
            let figures = measure(&fronts, load, connections, rounds, seconds)?;
            print_table(load, connections, &figures);
            print_rows(load, connections, &figures);
        }
    }
    drop(fronts);
    if only.is_empty() || only.contains("compression") {
        compression::run(files.path(), rounds, seconds)?;
    }
    if only.is_empty() || only.contains("instructions") {
        instructions::run(files.path(), port)?;
    }
    if only.is_empty() || only.contains("memory") {
        memory(files.path(), port)?;
    }
    if only.is_empty() || only.contains("swap") {
        let _entered = runtime.enter();
        swap(port, rounds)?;
    }
    Ok(())
}

/// Removes the temporary files on a signal, which runs no destructors. The kernel kills the peers
/// when this process exits.
async fn clean_up_on_signal(files: PathBuf) {
    if let Ok(mut terminate) = signal(SignalKind::terminate()) {
        tokio::select! {
            _ = tokio::signal::ctrl_c() => {}
            _ = terminate.recv() => {}
        }
        let _ = std::fs::remove_dir_all(files);
        std::process::exit(1);
    }
}

/// Starts all proxies, JACO's first.
fn fronts(files: &Path, backend: u16) -> Result<Vec<Front>> {
    let logged = |journal: Option<PathBuf>| -> Result<Ours> {
        Ok(Ours {
            logged: true,
            journal,
            metered: true,
            ..Ours::new(backend)?
        })
    };

    let mut fronts = vec![
        logged(Some(start_journal(files)?))?.start("jaco", files)?,
        logged(None)?.start("jaco-json", files)?,
        Ours::new(backend)?.start("jaco-quiet", files)?,
        nginx(files, backend, 0)?,
        haproxy(files, backend)?,
        caddy(files, backend)?,
    ];
    if let Some(program) = std::env::var_os("JACO_BENCH_BASELINE") {
        fronts.push(logged(None)?.start_from(program.as_ref(), "baseline", files)?);
    }
    Ok(fronts)
}

/// Starts a thread that receives journal entries and discards them. Returns its socket.
fn start_journal(files: &Path) -> Result<PathBuf> {
    let path = files.join("journal");
    let socket = UnixDatagram::bind(&path)?;

    let mut entry = vec![0; 64 << 10];
    std::thread::spawn(move || while socket.recv(&mut entry).is_ok() {});
    Ok(path)
}

/// The measurements of one proxy, by round.
struct Figures {
    name: &'static str,
    rounds: [Vec<f64>; ROWS.len()],
}

impl Figures {
    fn median(&self, at: usize) -> f64 {
        median(&mut self.rounds[at].clone())
    }

    /// Returns the median of the per-round ratios to another proxy.
    fn by_round(&self, other: &Self, at: usize) -> f64 {
        let pairs = self.rounds[at].iter().zip(&other.rounds[at]);
        median(
            &mut pairs
                .map(|(ours, theirs)| ours / theirs)
                .collect::<Vec<_>>(),
        )
    }
}

const ROWS: [(&str, &str); 5] = [
    ("rps", "requests/s"),
    ("p50", "us"),
    ("p99", "us"),
    ("cpu", "us/request"),
    ("user", "us/request"),
];

fn measure(
    fronts: &[Front],
    load: Load,
    connections: usize,
    rounds: usize,
    seconds: usize,
) -> Result<Vec<Figures>> {
    let fronts: Vec<&Front> = fronts.iter().filter(|f| load.url(f).is_some()).collect();
    let mut samples: Vec<Vec<Sample>> = fronts.iter().map(|_| Vec::new()).collect();
    for round in 0..=rounds {
        // Rotate which proxy goes first.
        for turn in 0..fronts.len() {
            let at = (round + turn) % fronts.len();
            let long = if round == 0 { 1 } else { seconds };
            let sample = run(fronts[at], load, connections, long)?;
            // The first round is a warm-up and is discarded.
            if round > 0 {
                samples[at].push(sample);
            }
        }
    }
    let figures = fronts.iter().zip(samples).map(|(front, samples)| Figures {
        name: front.name,
        rounds: [
            samples.iter().map(|sample| sample.rate).collect(),
            samples.iter().map(|sample| sample.p50).collect(),
            samples.iter().map(|sample| sample.p99).collect(),
            samples.iter().map(|sample| sample.cpu).collect(),
            samples.iter().map(|sample| sample.user).collect(),
        ],
    });
    Ok(figures.collect())
}

fn print_table(load: Load, connections: usize, figures: &[Figures]) {
    let mut table = format!("{}, connections: {connections}\n", load.name());
    let _ = writeln!(
        table,
        "  {:<10} {:>12} {:>10} {:>10} {:>10}",
        "", "requests/s", "p50 us", "p99 us", "cpu us"
    );
    for front in figures {
        let [rate, p50, p99, cpu] = [0, 1, 2, 3].map(|at| front.median(at));
        let name = front.name;
        let _ = writeln!(
            table,
            "  {name:<10} {rate:>12.0} {p50:>10.0} {p99:>10.0} {cpu:>10.1}"
        );
    }
    println!("{table}");
}

fn print_rows(load: Load, connections: usize, figures: &[Figures]) {
    let Some((ours, peers)) = figures.split_first() else {
        return;
    };
    for (at, (name, unit)) in ROWS.into_iter().enumerate() {
        let name = format!("ingress_{}_{name}_c{connections}", load.name());
        let row = Row::new(&name, ours.median(at), unit);
        let with_peer = |row: Row, peer: &Figures| {
            row.with_peer_by_round(peer.name, peer.median(at), ours.by_round(peer, at))
        };
        // Some load generators do not report latency.
        if ours.median(at) > 0.0 {
            peers.iter().fold(row, with_peer).print();
        }
    }
    println!();
}

/// Measures the memory of many hosts with certificates, compared with nginx.
fn memory(files: &Path, backend: u16) -> Result<()> {
    let many = Ours {
        others: HOSTS,
        ..Ours::new(backend)?
    };
    let ours = many.start("jaco-many", files)?;
    let peer = nginx(files, backend, HOSTS)?;
    for front in [&ours, &peer] {
        run(front, Load::Https, 64, 1)?;
    }
    let mebibytes = |bytes: u64| bytes as f64 / f64::from(1 << 20);
    Row::new(
        "ingress_memory_1000_certs",
        mebibytes(ours.resident()?),
        "MiB",
    )
    .with_peer("nginx", mebibytes(peer.resident()?))
    .print();
    Ok(())
}

/// Measures how long a change to one of many routes takes to come into effect.
fn swap(backend: u16, rounds: usize) -> Result<()> {
    let ours = Ours::new(backend)?;
    let mut table = Ours::table(&ours)?;
    let (host, routes) = table.domains.pop_first().context("no route")?;
    table.certificates.remove(&host);
    table.ports.clear();
    for number in 0..TABLE {
        let mut routes = routes.clone();
        for route in &mut routes {
            let mut upstreams = route.upstreams.to_vec();
            // Each route gets its own upstream.
            let address = std::net::Ipv4Addr::from_bits(0x0a00_0000 + number as u32);
            upstreams[0].address.set_ip(address);
            route.upstreams = upstreams.into();
        }
        table
            .domains
            .insert(format!("host-{number}.test").as_str().into(), routes);
    }
    let ingress = start_here(&ours)?;
    let tables: Vec<_> = (0..=rounds.max(10))
        .map(|round| {
            let mut table = table.clone();
            if let Some(mut last) = table.domains.last_entry() {
                last.get_mut()[0].strip_path = round % 2 == 0;
            }
            Arc::new(table)
        })
        .collect();
    let mut times = Vec::new();
    for table in tables {
        let begun = Instant::now();
        ingress.publish(table);
        times.push(begun.elapsed().as_secs_f64() * 1e3);
    }
    let first = times.remove(0);
    Row::new("ingress_swap_10000_routes", median(&mut times), "ms")
        .with_peer("first", first)
        .print();
    Ok(())
}
