//! Command latency and daemon memory in a cluster with many replicas.
//!
//! Prints the duration of `jaco --help`, a completion and `jaco status`; the memory of an idle
//! daemon, without deployments and with 100 deployments of ten replicas; and the time from a
//! daemon's start until its ingress serves a page. `JACO_BENCH_REPLICAS=30` runs 30 replicas
//! instead of 1,000.

use std::process::Command;
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use jaco_benches::clusters::{wait_for_containers, wait_for_jaco};
use jaco_benches::peer::setting;
use jaco_benches::{Row, median};
use jaco_testkit::bed::{Bed, Host, http, memory_of, poll_until};
use jaco_testkit::project::Project;

/// The number of replicas per deployment.
const EACH: usize = 10;
/// The number of runs per command; the first is discarded.
const ROUNDS: usize = 21;
/// Idle time before the daemons' memory is measured.
const REST: Duration = Duration::from_secs(60);
/// Starting a thousand containers is slow.
const TIMEOUT: Duration = Duration::from_secs(1_800);
const DOMAIN: &str = "page.test";

pub(super) fn main() -> Result<()> {
    let replicas = setting("JACO_BENCH_REPLICAS", 1_000);
    let bed = Bed::builder().name("bscale").hosts(3).build()?;
    bed.form_cluster()?;
    wait_for_jaco(&bed)?;
    let host = bed.host(1);
    run("help", host, &["--help"], &[])?;
    sleep(REST);
    memory("memory_idle", &bed)?;
    deploy(&bed, replicas / EACH)?;
    sleep(REST);
    run("status", host, &["status"], &[])?;
    run("status_json", host, &["status", "-o", "json"], &[])?;
    let asks = [("JACO_COMPLETE", "bash"), ("_CLAP_COMPLETE_INDEX", "1")];
    run("complete_command", host, &["--", "jaco", "st"], &asks)?;
    let asks = [("JACO_COMPLETE", "bash"), ("_CLAP_COMPLETE_INDEX", "2")];
    run(
        "complete_name",
        host,
        &["--", "jaco", "status", "d1"],
        &asks,
    )?;
    sleep(REST);
    memory("memory_full", &bed)?;
    restart(host)
}

/// Prints the duration of a command.
fn run(row: &str, host: &Host, words: &[&str], environment: &[(&str, &str)]) -> Result<()> {
    let program = host.daemon().binary("jaco")?;
    let mut took = Vec::new();
    host.enter(|| -> Result<()> {
        for round in 0..ROUNDS {
            let mut command = Command::new(&program);
            command.args(words).envs(host.environment());
            command.envs(environment.iter().copied());
            let begin = Instant::now();
            let output = command.output()?;
            if round > 0 {
                took.push(begin.elapsed().as_secs_f64() * 1e3);
            }
            ensure!(
                output.status.success() && !output.stdout.is_empty(),
                "jaco {words:?}"
            );
        }
        Ok(())
    })??;
    let worst = took.iter().copied().fold(0.0, f64::max);
    Row::new(row, median(&mut took), "ms").worst(worst).print();
    Ok(())
}

/// Prints the median and the maximum resident memory of the daemons: all of it, and the part that
/// is not mapped from files, which the kernel cannot reclaim.
fn memory(row: &str, bed: &Bed) -> Result<()> {
    for (suffix, field) in [("", "VmRSS"), ("_anonymous", "RssAnon")] {
        let held = bed.hosts().iter().map(|host| -> Result<f64> {
            let pid = host.daemon().pid().context("a daemon has exited")?;
            Ok(memory_of(pid, field)? as f64 / f64::from(1 << 20))
        });
        let mut held = held.collect::<Result<Vec<_>>>()?;
        let worst = held.iter().copied().fold(0.0, f64::max);
        let row = Row::new(&format!("{row}{suffix}"), median(&mut held), "MiB");
        row.worst(worst).print();
    }
    Ok(())
}

/// Creates `count` deployments, one of which serves a page.
fn deploy(bed: &Bed, count: usize) -> Result<()> {
    let project = Project::new("bench-scale")?;
    let page = format!("routes:\n  - {{domain: {DOMAIN}, service: page, port: 80, tls: off}}\n");
    let one = |number: usize, image: &str, keys: &str, routes: &str| -> Result<()> {
        let service = if routes.is_empty() { "idle" } else { "page" };
        let settings = format!("services: [{{name: {service}, replicas: {EACH}}}]\n");
        let jaco = format!("deployment: d{number}\n{routes}{settings}");
        let image = bed.image(image);
        let compose = format!("services:\n  {service}: {{image: '{image}'{keys}}}\n");
        project
            .write("jaco.yaml", &jaco)?
            .write("compose.yaml", &compose)?;
        let path = project.path("jaco.yaml");
        bed.host(1).jaco_text(&["apply", &path, "--no-wait"])?;
        Ok(())
    };
    one(1, "web:1", "", &page)?;
    for number in 2..=count {
        one(number, "sleep:1", ", network_mode: none", "")?;
    }
    let hosts: Vec<&Host> = bed.hosts().iter().collect();
    let begin = Instant::now();
    while wait_for_containers(&hosts, "jaco.deployment", count * EACH).is_err() {
        ensure!(begin.elapsed() < TIMEOUT, "not all replicas run");
    }
    Ok(())
}

/// Restarts a daemon and prints its downtime for HTTP clients and for commands.
fn restart(host: &Host) -> Result<()> {
    let address = format!("{}:80", host.address());
    let (mut page, mut command) = (Vec::new(), Vec::new());
    for _ in 0..5 {
        host.stop_daemon()?;
        let begin = Instant::now();
        let (served, answered) = thread::scope(|scope| -> Result<_> {
            let served = scope.spawn(|| {
                poll_until(TIMEOUT, "the page is served", || {
                    let page = http::Request::get(DOMAIN, "/");
                    host.http(&address, &page).is_ok_and(|it| it.status == 200)
                })?;
                anyhow::Ok(begin.elapsed())
            });
            host.start_daemon()?;
            poll_until(TIMEOUT, "the daemon answers", || {
                host.jaco_text(&["status", "d1"]).is_ok()
            })?;
            let answered = begin.elapsed();
            let served = served.join().ok().context("a panic")??;
            Ok((served, answered))
        })?;
        page.push(served.as_secs_f64());
        command.push(answered.as_secs_f64());
    }
    for (row, mut took) in [("restart_to_page", page), ("restart_to_status", command)] {
        let worst = took.iter().copied().fold(0.0, f64::max);
        Row::new(row, median(&mut took), "s").worst(worst).print();
    }
    Ok(())
}
