//! `make bench NAME=slow-links`: applies, false alarms and elections on three hosts with a long
//! round trip and packet loss between them. A round trip of 0 is the reference, and has no loss.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::Result;
use jaco_benches::clusters::{CONVERGENCE_TIMEOUT, alarms, jaco_leader, others, wait_for_jaco};
use jaco_benches::median;
use jaco_benches::peer::setting;
use jaco_testkit::bed::{Bed, Host, poll_ok};
use jaco_testkit::project::Project;

const LOSS_PERCENT: f64 = 1.0;
const LEADER_KILLS: usize = 3;
/// Time between two applies, in which only heartbeats cross the links.
const IDLE: Duration = Duration::from_secs(3);

pub(crate) fn main(round_trips: &[u64]) -> Result<()> {
    let duration = Duration::from_secs(setting("JACO_BENCH_SECONDS", 60) as u64);
    round_trips
        .iter()
        .try_for_each(|millis| measure(Duration::from_millis(*millis), duration))
}

fn measure(round_trip: Duration, duration: Duration) -> Result<()> {
    let bed = Bed::builder().name("bslow").hosts(3).build()?;
    if !round_trip.is_zero() {
        bed.slow_down(round_trip, LOSS_PERCENT)?;
    }
    bed.form_cluster()?;
    wait_for_jaco(&bed)?;

    let project = Project::new("bench-slow-links")?;
    let settings = "deployment: slow\nservices: [{name: idle, replicas: 3}]\n";
    project.write("jaco.yaml", settings)?;
    // The first apply pulls the image.
    apply(&bed, &project, 0)?;

    let [elections_before, unreachable_before] = alarms(&bed)?;
    let started_at = Instant::now();
    let mut applies = Vec::new();
    let mut failed = 0;
    while started_at.elapsed() < duration {
        match apply(&bed, &project, applies.len() + failed + 1) {
            Ok(seconds) => applies.push(seconds),
            Err(error) => {
                eprintln!("failed to apply: {error:#}");
                failed += 1;
            }
        }
        thread::sleep(IDLE);
    }
    let [elections, unreachable] = alarms(&bed)?;

    let kills = (0..LEADER_KILLS).map(|_| replace_leader(&bed));
    let mut replacements = kills.collect::<Result<Vec<f64>>>()?;

    println!(
        "slow links round_trip={}ms applies={} failed={failed} apply={:.2}s elections={} \
         unreachable={} new_leader={:.2}s",
        round_trip.as_millis(),
        applies.len(),
        median(&mut applies),
        elections - elections_before,
        unreachable - unreachable_before,
        median(&mut replacements),
    );
    Ok(())
}

/// Replaces the three replicas from a follower. Returns the seconds until they run.
fn apply(bed: &Bed, project: &Project, round: usize) -> Result<f64> {
    let image = bed.image("sleep:1");
    let compose = format!(
        "services:\n  idle:\n    image: {image}\n    environment: [ROUND={round}]\n    \
         stop_grace_period: 0s\n    healthcheck: {{test: [CMD, sleep, '0'], interval: 1s}}\n    \
         deploy: {{update_config: {{parallelism: 0, monitor: 0s}}}}\n"
    );
    project.write("compose.yaml", &compose)?;
    let follower = others(bed, leader(bed)?)[0];

    let started_at = Instant::now();
    follower.jaco_text(&["apply", &project.path("jaco.yaml"), "--wait"])?;
    Ok(started_at.elapsed().as_secs_f64())
}

/// Kills the leader's daemon. Returns the seconds until another node accepts a write.
fn replace_leader(bed: &Bed) -> Result<f64> {
    let leader = leader(bed)?;
    let follower = others(bed, leader)[0];

    let started_at = Instant::now();
    leader.kill_daemon()?;
    poll_ok(CONVERGENCE_TIMEOUT, "a write is accepted", || {
        follower.jaco_text(&["node", "issue-join-token"])
    })?;
    let seconds = started_at.elapsed().as_secs_f64();

    leader.start_daemon()?;
    thread::sleep(IDLE);
    wait_for_jaco(bed)?;
    Ok(seconds)
}

fn leader(bed: &Bed) -> Result<&Host> {
    let all: Vec<&Host> = bed.hosts().iter().collect();
    jaco_leader(bed, &all)
}
