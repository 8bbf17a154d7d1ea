//! `make bench NAME=pause`: the longest pause of a PostgreSQL that has a standby copy and is under
//! pgbench, on a file system without reflinks and on one with them. For the default copy, it also
//! prints the rate of pgbench as a share of its rate without a copy.
//!
//! A loop in the database's container writes the time every 10 ms. The longest gap is the pause.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_benches::Row;
use jaco_benches::peer::{install, setting};
use jaco_testkit::bed::{Bed, Host, VolumeDisk, poll_ok};
use jaco_testkit::postgres::{DATA, pgbench, push_image, query};
use jaco_testkit::project::Project;
use serde_json::Value;

pub(crate) const PORT: u16 = 5432;
/// The scale of pgbench for a database of about 1 GB.
pub(crate) const SCALE_PER_GIGABYTE: usize = 66;
/// The default interval of a standby copy, and some time to take it.
const DEFAULT_COPY_SECONDS: usize = 360;
const TIMEOUT: Duration = Duration::from_secs(900);
const HEARTBEAT: &str = "while usleep 10000; do read now rest </proc/uptime; echo $$now; done";

pub(crate) fn main() -> Result<()> {
    install(&["xfsprogs"])?;
    ["ext4", "xfs"].into_iter().try_for_each(measure)
}

fn measure(file_system: &str) -> Result<()> {
    let bed = Bed::builder().name("bpause").hosts(2).build()?;
    let disks = bed
        .hosts()
        .iter()
        .map(|host| VolumeDisk::mount(host, file_system));
    let _disks = disks.collect::<Result<Vec<_>>>()?;
    bed.form_cluster()?;

    let host = bed.host(1);
    let project = Project::new("bpause")?;
    deploy_database(&bed, &project)?;
    let rate_without = rate(host, DEFAULT_COPY_SECONDS)?;

    apply(host, &project, "volumes: {db: {standby: 5s, pause: 60s}}\n")?;
    let (_, pause) = rate_and_pause(&bed, setting("JACO_BENCH_SECONDS", 120))?;
    Row::new(&format!("pause_{file_system}"), pause, "s").print();

    apply(host, &project, "")?;
    let (rate_with, pause) = rate_and_pause(&bed, DEFAULT_COPY_SECONDS)?;
    let share = 100.0 * rate_with / rate_without;
    Row::new(&format!("default_pause_{file_system}"), pause, "s").print();
    Row::new(&format!("default_rate_{file_system}"), share, "%").print();
    Ok(())
}

/// Runs pgbench, and returns its transactions per second.
pub(crate) fn rate(host: &Host, seconds: usize) -> Result<f64> {
    rate_on(host, PORT, seconds)
}

/// Does the same for the database on another port.
pub(crate) fn rate_on(host: &Host, port: u16, seconds: usize) -> Result<f64> {
    query(host, port, "CHECKPOINT")?;
    let report = pgbench(
        host,
        port,
        &["--client", "4", "--time", &seconds.to_string()],
    )?;

    let (_, rate) = report
        .split_once("tps = ")
        .context("pgbench has printed no rate")?;
    Ok(rate.split(' ').next().unwrap_or_default().parse()?)
}

/// Returns the rate of pgbench and the longest pause. Fails unless a copy succeeds.
fn rate_and_pause(bed: &Bed, seconds: usize) -> Result<(f64, f64)> {
    let host = bed.host(1);
    let last_copy = standby_after(host, &Value::Null)?;
    let beats = heartbeat_file(bed)?;
    let beats_before = fs::read_to_string(&beats)?.lines().count();

    let rate = rate(host, seconds)?;
    standby_after(host, &last_copy)?;

    let beats = fs::read_to_string(&beats)?;
    let times: Vec<f64> = beats
        .lines()
        .skip(beats_before)
        .flat_map(str::parse)
        .collect();
    let gaps = times.windows(2).map(|pair| pair[1] - pair[0]);
    Ok((rate, gaps.fold(0.0, f64::max)))
}

fn deploy_database(bed: &Bed, project: &Project) -> Result<()> {
    let image = push_image(bed, project)?;
    let compose = format!(
        "services:\n  db:\n    image: {image}\n    ports: ['{PORT}:{PORT}']\n    \
         command: [sh, -c, '{HEARTBEAT} >/tmp/beats & exec /start']\n    \
         volumes: ['db:{DATA}']\nvolumes: {{db: {{}}}}\n"
    );
    project.write("compose.yaml", &compose)?;

    let host = bed.host(1);
    apply(host, project, "standby: off\n")?;
    poll_ok(TIMEOUT, "the database answers", || {
        query(host, PORT, "SELECT 1")
    })?;

    let scale = (setting("JACO_BENCH_GIGABYTES", 2) * SCALE_PER_GIGABYTE).to_string();
    pgbench(
        host,
        PORT,
        &["--initialize", "--init-steps", "dtgvp", "--scale", &scale],
    )
    .map(drop)
}

pub(crate) fn apply(host: &Host, project: &Project, settings: &str) -> Result<()> {
    project.write("jaco.yaml", &format!("deployment: shop\n{settings}"))?;
    host.jaco_text(&["apply", &project.path("jaco.yaml"), "--wait"])
        .map(drop)
}

/// Waits until the time of the standby copy differs from `previous`, and returns it.
fn standby_after(host: &Host, previous: &Value) -> Result<Value> {
    poll_ok(TIMEOUT, "the standby copy is updated", || {
        let mut row = host.jaco_json(&["volume", "status"])?["volumes"][0].take();
        ensure!(row["standby_at"] != *previous, "{row}");
        Ok(row["standby_at"].take())
    })
}

/// Returns the path through which this machine sees the heartbeats of the database's container.
fn heartbeat_file(bed: &Bed) -> Result<PathBuf> {
    for host in bed.hosts() {
        for container in host.docker_text(&["ps", "--quiet"])?.lines() {
            // A helper container may be gone by now.
            let pid = host.docker_text(&["inspect", "--format", "{{.State.Pid}}", container]);
            let path = PathBuf::from(format!("/proc/{}/root/tmp/beats", pid.unwrap_or_default()));
            if path.exists() {
                return Ok(path);
            }
        }
    }
    anyhow::bail!("the database's container does not run")
}
