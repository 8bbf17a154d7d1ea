//! `make bench NAME=floating`: the gap that a client outside the cluster sees when its host dies,
//! compared with keepalived's defaults.
//!
//! Each has its own address on the same host, in front of the same ingress and replicas, so one
//! disconnection measures both. The gap is the longest time between two successful requests.

use std::net::{Ipv4Addr, TcpStream};
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use jaco_benches::clusters::{CONVERGENCE_TIMEOUT, jaco_leader, others, wait_for_jaco};
use jaco_benches::peer::{install, setting};
use jaco_benches::{Row, median};
use jaco_testkit::bed::http::{Request, send};
use jaco_testkit::bed::{Bed, Host, poll_ok};
use jaco_testkit::project::Project;
use serde_json::json;

const OURS: Ipv4Addr = Ipv4Addr::new(10, 99, 0, 100);
const PEER: Ipv4Addr = Ipv4Addr::new(10, 99, 0, 101);
const DOMAIN: &str = "web.example.com";
const REQUEST_INTERVAL: Duration = Duration::from_millis(10);
const REQUEST_TIMEOUT: Duration = Duration::from_millis(100);
const WATCH_TIME: Duration = Duration::from_secs(8);

pub(crate) fn main() -> Result<()> {
    install(&["keepalived"])?;
    let rounds = setting("JACO_BENCH_ROUNDS", 10);
    let bed = Bed::builder().name("bfloat").hosts(3).build()?;
    deploy(&bed)?;

    for (name, leads) in [
        ("failover_address", false),
        ("failover_address_leader", true),
    ] {
        let mut ours = Vec::new();
        let mut peers = Vec::new();
        for round in 0..rounds {
            // Spread the losses evenly over the second between keepalived's advertisements.
            let phase = Duration::from_secs_f64((round as f64 + 0.5) / rounds as f64);
            let [gap, peer_gap] = lose(&bed, place(&bed, leads)?, phase)?;
            eprintln!(
                "{name}, round {}: {gap:.2} s, keepalived {peer_gap:.2} s",
                round + 1
            );
            ours.push(gap);
            peers.push(peer_gap);
        }

        let worst = ours.iter().copied().fold(0.0, f64::max);
        Row::new(name, median(&mut ours), "s")
            .with_peer("keepalived", median(&mut peers))
            .worst(worst)
            .print();
    }

    let failed = (0..rounds).map(|_| drain(&bed)).sum::<Result<usize>>()?;
    Row::new("drain_refused", failed as f64, "connections").print();
    Ok(())
}

fn deploy(bed: &Bed) -> Result<()> {
    for host in bed.hosts() {
        host.write_config(&[("floating_addresses", json!([{"address": OURS}]))])?;
    }
    bed.form_cluster()?;

    let web = json!({"image": bed.image("web:1"), "deploy": {"mode": "global"}});
    let route = format!("{{domain: {DOMAIN}, service: web, port: 80, tls: off}}");
    let project = Project::new("bench-floating")?;
    project
        .write("compose.yaml", &format!("services: {{web: {web}}}\n"))?
        .write(
            "jaco.yaml",
            &format!("deployment: web\nroutes: [{route}]\n"),
        )?;
    bed.host(1)
        .jaco_text(&["apply", &project.path("jaco.yaml"), "--wait"])
        .map(drop)
}

/// Waits until exactly one host has the address.
fn holder(bed: &Bed, address: Ipv4Addr) -> Result<&Host> {
    poll_ok(
        CONVERGENCE_TIMEOUT,
        &format!("one host has {address}"),
        || {
            let mut holders = Vec::new();
            for host in bed.hosts() {
                let shown = host.run(Command::new("ip").args([
                    "addr",
                    "show",
                    "to",
                    &address.to_string(),
                ]))?;
                holders.extend((!shown.stdout.is_empty()).then_some(host));
            }
            ensure!(holders.len() == 1, "{} have it", holders.len());
            Ok(holders[0])
        },
    )
}

/// Moves JACO's address to the leader or to a follower, and returns that host.
fn place(bed: &Bed, leads: bool) -> Result<&Host> {
    wait_for_jaco(bed)?;
    let leader = jaco_leader(bed, &Vec::from_iter(bed.hosts()))?;
    let unwanted = if leads {
        others(bed, leader)
    } else {
        vec![leader]
    };

    for action in ["drain", "undrain"] {
        for host in &unwanted {
            leader.jaco_text(&["node", action, &host.name()])?;
        }
    }
    poll_ok(CONVERGENCE_TIMEOUT, "each host runs a replica", || {
        let replicas = leader.jaco_text(&["ps", "web"])?;
        ensure!(replicas.matches("RUNNING").count() == 3, "{replicas}");
        Ok(())
    })?;

    let host = holder(bed, OURS)?;
    ensure!(
        (host.index() == leader.index()) == leads,
        "the address is on the wrong host"
    );
    Ok(host)
}

/// Disconnects a host, and returns the gaps of JACO and of keepalived in seconds.
fn lose(bed: &Bed, lost: &Host, phase: Duration) -> Result<[f64; 2]> {
    let mut peers = vec![Keepalived::start(lost)?];
    holder(bed, PEER)?;
    let advertised_at = Instant::now();
    for host in others(bed, lost) {
        peers.push(Keepalived::start(host)?);
    }
    thread::sleep((Duration::from_secs(2) + phase).saturating_sub(advertised_at.elapsed()));

    thread::scope(|scope| {
        let clients = [OURS, PEER]
            .map(|address| scope.spawn(move || bed.switch().enter(|| longest_gap(address))?));
        thread::sleep(Duration::from_secs(1));
        for address in [OURS, PEER] {
            ensure!(
                holder(bed, address)?.index() == lost.index(),
                "{address} has moved early"
            );
        }

        lost.link_down()?;
        let [ours, peer] = clients.map(|client| client.join().expect("a client does not panic"));
        lost.link_up()?;
        Ok([ours?, peer?])
    })
}

fn longest_gap(address: Ipv4Addr) -> Result<f64> {
    let request = Request::get(DOMAIN, "/").timeout(REQUEST_TIMEOUT);
    let began_at = Instant::now();
    let mut answered_at = began_at;
    let mut longest = Duration::ZERO;

    while answered_at < began_at + WATCH_TIME {
        if send((address, 80), &request).is_ok_and(|response| response.status == 200) {
            longest = longest.max(answered_at.elapsed());
            answered_at = Instant::now();
        }
        ensure!(
            answered_at.elapsed() < CONVERGENCE_TIMEOUT,
            "{address} does not answer"
        );
        thread::sleep(REQUEST_INTERVAL);
    }
    Ok(longest.as_secs_f64())
}

/// Drains the holder, and returns the number of new connections that failed.
fn drain(bed: &Bed) -> Result<usize> {
    wait_for_jaco(bed)?;
    let host = holder(bed, OURS)?;

    thread::scope(|scope| {
        let drained = scope.spawn(|| {
            host.jaco_text(&["node", "drain", &host.name()])?;
            ensure!(
                holder(bed, OURS)?.index() != host.index(),
                "the address has stayed"
            );
            host.jaco_text(&["node", "undrain", &host.name()])
        });
        let failures = bed.switch().enter(|| {
            let mut failures = Vec::new();
            while !drained.is_finished() {
                // Shorter than the retransmission of a SYN, so that a lost one counts.
                let connected =
                    TcpStream::connect_timeout(&(OURS, 80).into(), Duration::from_millis(900));
                failures.push(connected.is_err());
                thread::sleep(REQUEST_INTERVAL);
            }
            failures
        })?;
        drained.join().expect("a drain does not panic")?;

        let failed = failures.iter().filter(|failed| **failed).count();
        eprintln!("drain: {failed} of {} connections failed", failures.len());
        Ok(failed)
    })
}

/// keepalived on one host, with the default priority and interval. It stops when it is dropped.
struct Keepalived(Child);

impl Keepalived {
    fn start(host: &Host) -> Result<Self> {
        let file = |name: &str| host.directory().join(name);
        let settings = format!(
            "vrrp_instance bench {{\ninterface eth0\nvirtual_router_id 1\n\
             virtual_ipaddress {{\n{PEER}\n}}\n}}\n"
        );
        std::fs::write(file("keepalived.conf"), settings)?;

        let mut command = Command::new("keepalived");
        command
            .args(["--dont-fork", "--vrrp", "--no-syslog"])
            .stderr(Stdio::null());
        command.arg("--use-file").arg(file("keepalived.conf"));
        command.arg("--pid").arg(file("keepalived.pid"));
        command.arg("--vrrp_pid").arg(file("vrrp.pid"));
        Ok(Self(host.enter(|| command.spawn())??))
    }
}

impl Drop for Keepalived {
    fn drop(&mut self) {
        // After SIGKILL, it would leave its address behind.
        let _ = Command::new("kill").arg(self.0.id().to_string()).status();
        let _ = self.0.wait();
    }
}
